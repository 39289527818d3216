//! Suspicions end on time, and dead or left members are reaped when `reap_time` has passed, not
//! earlier. Otherwise crashed members would stay in the view, or vanish before an operator sees
//! them.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use mingle_proto::{Cause, Change, Config, Counter, Instant, Lateness};
use mingle_wire::{Incarnation, Message, State};

use super::formulas::Bounds;
use super::names::{NameId, Names};
use super::results::{Checker, Results};
use super::shadows::Handled;
use super::verdicts::Case;

/// The deadlines of all nodes.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    hosts: Vec<Host>,
    /// Accusations received in this step.
    accusations: Vec<Accusation>,
    /// The number of steps of all nodes.
    steps: u64,
}

#[derive(Debug, Default)]
struct Host {
    /// The time at which each dead or left member is due to be reaped.
    down: BTreeMap<NameId, Instant>,
    suspicions: BTreeMap<NameId, Suspicion>,
    /// The earliest of these deadlines. `None` if there is no deadline, or if it must be computed
    /// again.
    first: Option<(Instant, NameId)>,
    /// The node's count of repeated accusations after its last step.
    repeated: u64,
    /// The node's health score after its last step.
    health: u32,
    /// The time of each member's last refutation that took more than a probe interval.
    late_refutations: BTreeMap<NameId, Instant>,
    /// The last time at which the node was late by over a tenth of a probe interval.
    last_delay: Option<Instant>,
    /// The time until which load may postpone verdicts.
    loaded_until: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Accusation {
    about: NameId,
    incarnation: Incarnation,
    by: NameId,
}

/// A suspicion, as far as it can be observed from outside.
#[derive(Debug)]
struct Suspicion {
    /// The step in which the suspicion began.
    step: u64,
    since: Instant,
    incarnation: Incarnation,
    bounds: Bounds,
    /// The accusers named in packets, the first one first. The node's own accusations are not
    /// visible.
    accusers: Vec<NameId>,
    /// `true` if the observer was the first accuser. While it is the only one, it may repeat its
    /// accusation once.
    is_own: bool,
    is_repeated: bool,
    /// `true` if the observer has rested since, so that only its last ping shows when the end is.
    has_rested: bool,
    /// The extra time that the suspect gets because the observer was late.
    extension: Duration,
    /// The time that the suspect has to answer a ping before the suspicion expires.
    ping_timeout: Duration,
    /// The time at which that ping was sent.
    pinged: Option<Instant>,
    /// The earliest expiry after the suspect answered a ping.
    spared_until: Instant,
    /// The latest expiry.
    ends: Instant,
}

/// Suspicion timeouts are rounded down to milliseconds, as in memberlist's
/// `remainingSuspicionTime`.
const ROUNDING: Duration = Duration::from_millis(1);

impl Deadlines {
    pub(super) fn started(&mut self, host: u32) {
        let host = host as usize;
        if self.hosts.len() <= host {
            self.hosts.resize_with(host + 1, Host::default);
        }
        self.hosts[host] = Host::default();
    }

    /// Begins a step.
    pub(super) fn before(&mut self) {
        self.steps += 1;
        self.accusations.clear();
    }

    /// Records the accusations among received messages.
    pub(super) fn received(&mut self, names: &mut Names, host: u32, message: &Message<'_>) {
        let Message::Suspect(claim) = message else { return };
        if self.hosts.get(host as usize).is_some_and(|host| !host.suspicions.is_empty()) {
            let (about, by) = (names.id(claim.node), names.id(claim.from));
            self.accusations.push(Accusation { about, incarnation: claim.incarnation, by });
        }
    }

    pub(super) fn member_changed(
        &mut self,
        results: &mut Results,
        names: &mut Names,
        config: &Config,
        case: Case<'_>,
    ) {
        let Case { about, change, member, shown, .. } = case;
        let Some(host) = self.hosts.get_mut(case.host as usize) else { return };
        if about == case.me {
            return;
        }
        if change == Change::Reaped {
            let no_room = host.down.len() > config.max_gone as usize
                || case.known >= config.max_members as usize;
            let first = host.down.values().min().copied();
            let deadline = host.down.remove(&about);
            let early = no_room && deadline == first;
            results.check(
                Checker::Deadlines,
                deadline.is_some_and(|at| early || shown >= at),
                || {
                    let name = member.name();
                    format!(
                        "{name} was reaped at {shown:?}, but its deadline is {deadline:?}; \
                     a full table may reap only the member with the first deadline, {first:?}"
                    )
                },
            );
        } else if member.state.is_live() {
            host.down.remove(&about);
        } else {
            host.down.entry(about).or_insert(shown + config.reap_time);
        }
        if member.state != State::Suspect {
            let ran = host.suspicions.remove(&about).map(|it| shown.since(it.since));
            if member.state == State::Alive && ran > Some(config.probe_interval) {
                host.late_refutations.insert(about, shown);
            }
        } else if matches!(change, Change::Suspected | Change::Renewed) {
            let suspicion = Suspicion::new(names, config, case, self.steps);
            host.suspicions.insert(about, suspicion);
        }
        host.changed(about);
    }

    /// Handles a ping to a suspect.
    pub(super) fn pinged(&mut self, host: u32, about: NameId, shown: Instant) {
        let Some(host) = self.hosts.get_mut(host as usize) else { return };
        if let Some(suspicion) = host.suspicions.get_mut(&about) {
            suspicion.pinged = Some(shown);
            suspicion.set_end();
            host.first = None;
        }
    }

    /// Handles the answer of a suspect.
    pub(super) fn answered(&mut self, host: u32, about: NameId, shown: Instant) {
        let Some(host) = self.hosts.get_mut(host as usize) else { return };
        if let Some(suspicion) = host.suspicions.get_mut(&about) {
            suspicion.spare(shown);
            host.first = None;
        }
    }

    /// Restarts the suspicions that the node repeated in this step, and returns them. The node
    /// reports only their number, so the first ones that were due are taken.
    pub(super) fn repeated(&mut self, step: &Handled<'_>) -> Vec<(NameId, Incarnation)> {
        let Some(host) = self.hosts.get_mut(step.host as usize) else { return Vec::new() };
        let count = step.node.counters().get(Counter::SuspicionsRetold);
        let times = count - std::mem::replace(&mut host.repeated, count);
        // The score may have improved after the accusation, in the same step.
        let health = step.node.health();
        let worst = health.max(std::mem::replace(&mut host.health, health));
        let times = usize::try_from(times).unwrap_or(usize::MAX);
        if times == 0 || worst == 0 {
            return Vec::new();
        }
        host.first = None;
        let due = host.suspicions.iter_mut().filter(|(_, it)| it.may_be_repeated(step.shown));
        let mut due: Vec<_> = due.collect();
        // A suspicion whose last ping timed out during a rest has begun again, and only seems due.
        due.sort_by_key(|(_, it)| it.has_rested.then_some(Reverse(it.pinged)));
        let repeated = due.into_iter().take(times).map(|(&about, suspicion)| {
            suspicion.is_repeated = true;
            suspicion.pinged = None;
            suspicion.spare(step.shown);
            (about, suspicion.incarnation)
        });
        repeated.collect()
    }

    /// Checks that the node wakes up in time for its earliest deadline.
    pub(super) fn handled(&mut self, results: &mut Results, names: &Names, step: Handled<'_>) {
        let Some(host) = self.hosts.get_mut(step.host as usize) else { return };
        if step.doubts_itself() {
            host.grant(step.lag, step.shown, self.steps);
        }
        let config = step.node.config();
        if config.rules.lateness == Lateness::DoubtsItself && step.lag > config.probe_interval / 10
        {
            host.last_delay = Some(step.shown);
        }
        for accusation in self.accusations.drain(..) {
            host.confirm(accusation, self.steps);
        }
        if step.node.rest().is_some() {
            // A resting node leaves verdicts to others, so its suspicions begin again each time.
            for suspicion in host.suspicions.values_mut() {
                suspicion.has_rested = true;
                suspicion.spare(step.shown);
            }
            host.first = None;
        }
        host.note_load(&step);
        let due = step.node.poll_timeout();
        host.first = host.first.or_else(|| host.find_first());
        let Some((at, about)) = host.first.map(|it| host.first_under_load(it)) else { return };
        let in_time = due.is_some_and(|due| due <= at.max(step.shown));
        results.check(Checker::Deadlines, in_time, || {
            let name = names.name(about);
            match host.suspicions.get(&about) {
                Some(suspicion) => format!(
                    "the node sleeps until {due:?}, but its suspicion of {name} expires at \
                     {at:?}: {suspicion:?}"
                ),
                None => {
                    format!("the node sleeps until {due:?}, but {name} must be reaped at {at:?}")
                }
            }
        });
    }
}

impl Host {
    /// Updates the earliest deadline after those of one member have changed.
    fn changed(&mut self, about: NameId) {
        let Some((at, member)) = self.first else { return };
        let down = self.down.get(&about).copied();
        let suspected = self.suspicions.get(&about).map(|suspicion| suspicion.ends);
        let first = down.into_iter().chain(suspected).min();
        if let Some(earlier) = first.filter(|&first| first <= at) {
            self.first = Some((earlier, about));
        } else if member == about {
            self.first = None;
        }
    }

    fn find_first(&self) -> Option<(Instant, NameId)> {
        let down = self.down.iter().map(|(&about, &at)| (at, about));
        let suspected = self.suspicions.iter().map(|(&about, suspicion)| (suspicion.ends, about));
        down.chain(suspected).min()
    }

    /// Notes how long the node may wait because it is starved, because two members have recently
    /// refuted late, or because it was recently late in a large cluster.
    fn note_load(&mut self, step: &Handled<'_>) {
        let config = step.node.config();
        if self.suspicions.is_empty() || config.rules.lateness == Lateness::Ignored {
            return;
        }
        let bounds = Bounds::of(config, step.node.member_count());
        let shortest = bounds.least(bounds.wanted) + ROUNDING;
        let mut refuted = Vec::from_iter(self.late_refutations.values().copied());
        refuted.sort_unstable();
        let of_others = refuted.iter().nth_back(1).map(|&at| at + shortest * 3);
        let late = self.last_delay.filter(|_| step.node.live_count() > 16).map(|at| at + shortest);
        self.loaded_until = self.loaded_until.max(of_others).max(late).max(step.starved_until);
    }

    /// Returns the earliest deadline, of which `first` is the one without load.
    fn first_under_load(&self, first: (Instant, NameId)) -> (Instant, NameId) {
        let Some(until) = self.loaded_until.filter(|_| !self.suspicions.is_empty()) else {
            return first;
        };
        let down = self.down.iter().map(|(&about, &at)| (at, about));
        let suspected = self.suspicions.iter().map(|(&about, it)| (it.under_load(until), about));
        down.chain(suspected).min().unwrap_or(first)
    }

    fn grant(&mut self, lag: Duration, shown: Instant, step: u64) {
        for suspicion in self.suspicions.values_mut().filter(|it| it.step < step) {
            let lag = lag.min(shown.since(suspicion.since));
            suspicion.extension = suspicion.extension.saturating_add(lag);
            suspicion.spared_until = suspicion.spared_until + lag;
            suspicion.set_end();
        }
        self.first = None;
    }

    /// Counts an accuser if the suspicion began before this step.
    fn confirm(&mut self, accusation: Accusation, step: u64) {
        let Accusation { about, incarnation, by } = accusation;
        let Some(suspicion) = self.suspicions.get_mut(&about) else { return };
        let counts = suspicion.step < step && suspicion.incarnation == incarnation;
        if counts && !suspicion.accusers.contains(&by) {
            suspicion.accusers.push(by);
            suspicion.set_end();
            self.changed(about);
        }
    }
}

impl Suspicion {
    fn new(names: &mut Names, config: &Config, case: Case<'_>, step: u64) -> Self {
        let by = match &case.evidence.cause {
            Cause::Accused { by } => names.id(by),
            _ => case.me,
        };
        let mut suspicion = Self {
            step,
            since: case.shown,
            incarnation: case.member.incarnation,
            bounds: Bounds::of(config, case.count),
            accusers: vec![by],
            is_own: by == case.me,
            is_repeated: false,
            has_rested: false,
            extension: Duration::ZERO,
            ping_timeout: config.probe_timeout,
            pinged: None,
            spared_until: Instant::ORIGIN,
            ends: case.shown,
        };
        suspicion.set_end();
        suspicion
    }

    /// Returns whether a node that doubts its health may repeat its accusation: the suspicion is
    /// over, and no other member confirmed it although some could have.
    fn may_be_repeated(&self, shown: Instant) -> bool {
        let is_alone = self.is_own && self.accusers.len() == 1 && self.bounds.wanted > 0;
        let ends = |pinged| if self.has_rested { pinged + self.ping_timeout } else { self.ends };
        let is_over = self.pinged.is_some_and(|pinged| ends(pinged) <= shown + 2 * ROUNDING);
        is_alone && is_over && !self.is_repeated
    }

    /// Returns the expiry if load lasts until this time: at the latest, as if no member had confirmed
    /// the suspicion.
    fn under_load(&self, until: Instant) -> Instant {
        let confirmed = u32::try_from(self.accusers.len() - 1).unwrap_or(u32::MAX);
        let length = self.bounds.least(confirmed.min(self.bounds.wanted));
        let is_spared = self.spared_until > Instant::ORIGIN;
        let length = if is_spared { self.bounds.least(self.bounds.wanted) } else { length };
        let latest = self.ends + self.bounds.longest().saturating_sub(length) + ROUNDING;
        (until + self.bounds.least(self.bounds.wanted) + ROUNDING).clamp(self.ends, latest)
    }

    /// Gives the suspect the shortest length once more.
    fn spare(&mut self, shown: Instant) {
        self.spared_until = shown + self.bounds.least(self.bounds.wanted);
        self.set_end();
    }

    fn set_end(&mut self) {
        let confirmed = u32::try_from(self.accusers.len() - 1).unwrap_or(u32::MAX);
        let total = self.bounds.least(confirmed.min(self.bounds.wanted));
        let answer_due = self.pinged.map(|pinged| pinged + self.ping_timeout);
        let ends = self.since + total + self.extension + ROUNDING;
        self.ends = ends.max(answer_due.unwrap_or(ends)).max(self.spared_until + ROUNDING);
    }
}
