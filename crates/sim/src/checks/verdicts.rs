//! A member is declared dead only after a suspicion that was gossiped and ran its time, or after it
//! withdrew itself, and left only after it announced its leave. Otherwise a live member has no
//! chance to refute.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use mingle_proto::{Cause, Change, Config, Evidence, Instant, Lateness, Member, Node};
use mingle_wire::{Incarnation, Message, State};

use super::formulas::Bounds;
use super::names::{NameId, Names};
use super::results::{Checker, Results};

/// The claims that were sent in packets, and the running suspicions.
#[derive(Debug, Default)]
pub(super) struct Verdicts {
    /// The highest incarnation of each accusation in a packet, by (accused, accuser).
    accused: BTreeMap<(NameId, NameId), Incarnation>,
    /// The incarnations at which a member was accused in a packet.
    spread: BTreeSet<(NameId, Incarnation)>,
    /// The deaths that nodes declared or forgers claimed: (member, incarnation, declared by).
    declared: BTreeSet<(NameId, Incarnation, NameId)>,
    /// The goodbyes that members sent or forgers claimed.
    goodbyes: BTreeSet<(NameId, Incarnation)>,
    /// The running suspicions, by (observer, member).
    running: BTreeMap<(u32, NameId), Running>,
}

#[derive(Clone, Copy, Debug)]
struct Running {
    since: Instant,
    incarnation: Incarnation,
    /// The cluster size from which the observer computed the timeout.
    count: usize,
    first: NameId,
    /// The last time since then at which a machine refused a connection of the observer.
    refused: Option<Instant>,
}

/// An event about a member, and its context.
#[derive(Clone, Copy, Debug)]
pub(super) struct Case<'a> {
    pub(super) host: u32,
    pub(super) me: NameId,
    pub(super) about: NameId,
    pub(super) change: Change,
    pub(super) member: &'a Member,
    pub(super) evidence: &'a Evidence,
    pub(super) shown: Instant,
    /// The cluster size from which the observer computes its timeouts.
    pub(super) count: usize,
    /// The number of members that the observer knew before, in any state.
    pub(super) known: usize,
    /// The length that the suspicion needed because the member's machine was silent, if it was.
    pub(super) silence: Option<Duration>,
}

/// Suspicion timeouts are rounded down to milliseconds, as in memberlist's
/// `remainingSuspicionTime`.
const ROUNDING: Duration = Duration::from_millis(1);

impl Verdicts {
    pub(super) fn stopped(&mut self, host: u32) {
        self.running.retain(|&(of, _), _| of != host);
    }

    /// Notes that a machine refused a connection of this node.
    pub(super) fn refused(&mut self, host: u32, shown: Instant) {
        let of_host = self.running.iter_mut().filter(|((of, _), _)| *of == host);
        of_host.for_each(|(_, running)| running.refused = Some(shown));
    }

    /// Records an accusation that a node has sent.
    pub(super) fn sent(&mut self, names: &mut Names, message: &Message<'_>) {
        if let Message::Suspect(claim) = message {
            let (about, by) = (names.id(claim.node), names.id(claim.from));
            let held = self.accused.entry((about, by)).or_insert(claim.incarnation);
            *held = claim.incarnation.max(*held);
            self.spread.insert((about, claim.incarnation));
        }
    }

    /// Records that a node withdraws itself to rest.
    pub(super) fn withdrew(&mut self, names: &mut Names, me: NameId, incarnation: Incarnation) {
        self.declared.insert((me, incarnation, names.id(Node::WITHDRAWN)));
    }

    /// Records a forged claim. Nodes may believe it.
    pub(super) fn forged(&mut self, names: &mut Names, message: &Message<'_>) {
        self.sent(names, message);
        if let Message::Dead(claim) = message {
            let (about, by) = (names.id(claim.node), names.id(claim.from));
            if about == by {
                self.goodbyes.insert((about, claim.incarnation));
            } else {
                self.declared.insert((about, claim.incarnation, by));
            }
        }
    }

    pub(super) fn member_changed(
        &mut self,
        results: &mut Results,
        names: &mut Names,
        config: &Config,
        case: Case<'_>,
    ) {
        let key = (case.host, case.about);
        match case.change {
            Change::Failed => self.failed(results, names, config, case),
            Change::Left => self.left(results, case),
            Change::Renewed if case.member.state == State::Dead => {
                let at = case.member.incarnation;
                self.declared.insert((case.about, at, case.me));
            }
            Change::Joined
            | Change::Suspected
            | Change::Recovered
            | Change::Updated
            | Change::Renewed
            | Change::Reaped => {}
        }
        let begins = matches!(case.change, Change::Suspected | Change::Renewed);
        if case.member.state != State::Suspect {
            self.running.remove(&key);
        } else if begins {
            let first = match &case.evidence.cause {
                Cause::Accused { by } => names.id(by),
                _ => case.me,
            };
            let (since, incarnation) = (case.shown, case.member.incarnation);
            let running = Running { since, incarnation, count: case.count, first, refused: None };
            self.running.insert(key, running);
        }
    }

    fn left(&mut self, results: &mut Results, case: Case<'_>) {
        let at = case.member.incarnation;
        if case.about == case.me {
            self.goodbyes.insert((case.about, at));
            return;
        }
        let is_claimed = self.goodbyes.contains(&(case.about, at));
        results.check(Checker::Verdicts, is_claimed, || {
            format!("{} left at incarnation {at} without announcing it", case.member.name())
        });
    }

    fn failed(
        &mut self,
        results: &mut Results,
        names: &mut Names,
        config: &Config,
        case: Case<'_>,
    ) {
        let (name, at) = (case.member.name(), case.member.incarnation);
        match &case.evidence.cause {
            Cause::SuspicionExpired { accusers, ran } => {
                let accusers: Vec<NameId> = accusers.iter().map(|name| names.id(name)).collect();
                self.expired(results, names, config, case, &accusers, *ran);
            }
            // The checkers of inquiries and of rests look at these.
            Cause::Superseded { .. } | Cause::HeardDown { .. } => {}
            Cause::Declared { by } => {
                let declared = self.declared.contains(&(case.about, at, names.id(by)));
                results.check(Checker::Verdicts, declared, || {
                    format!("{name} failed at {at} because of {by}, whose suspicion never expired")
                });
            }
            cause => {
                results.check(Checker::Verdicts, false, || {
                    format!("{name} failed because of {cause:?}, which is no verdict")
                });
            }
        }
        // The observer may repeat the verdict when the member is announced at another address.
        self.declared.insert((case.about, at, case.me));
    }

    /// Checks a death that the observer declared because its suspicion expired.
    fn expired(
        &self,
        results: &mut Results,
        names: &Names,
        config: &Config,
        case: Case<'_>,
        accusers: &[NameId],
        ran: Duration,
    ) {
        let Case { host, me, about, member, evidence, shown, .. } = case;
        let (name, at) = (member.name(), member.incarnation);
        let running = self.running.get(&(host, about)).copied();
        results.check(Checker::Verdicts, running.is_some(), || {
            format!("{name} failed without having been suspected")
        });
        let Some(running) = running else { return };

        let stood = shown.since(running.since);
        results.check(Checker::Verdicts, stood == ran && running.incarnation == at, || {
            let of = running.incarnation;
            format!(
                "{name} failed at incarnation {at} after a reported suspicion of {ran:?}; it was \
                 suspected at {of} for {stood:?}"
            )
        });
        let bounds = Bounds::of(config, running.count);
        let confirmed = u32::try_from(accusers.len()).unwrap_or(u32::MAX).saturating_sub(1);
        let usual = bounds.least(confirmed);
        // An earlier refusal proves nothing, because the process may have started again.
        let last_ping = config.probe_timeout + evidence.lag;
        let is_closed = running.refused.is_some_and(|time| shown.since(time) <= last_ping);
        let least = if is_closed { config.restart_grace.min(usual) } else { usual };
        let least = case.silence.map_or(least, |silence| silence.min(least));
        let long_enough = confirmed <= bounds.wanted && ran + ROUNDING >= least;
        results.check(Checker::Verdicts, long_enough, || {
            let (wanted, count) = (bounds.wanted, running.count);
            format!(
                "{name} failed after {ran:?} with {confirmed} of {wanted} confirmations among \
                 {count} members; expected at least {least:?}"
            )
        });
        results.check(Checker::Verdicts, accusers.first() == Some(&running.first), || {
            let first = names.name(running.first);
            format!("{name} was first accused by {first}; the evidence begins with another accuser")
        });
        for &by in accusers.iter().filter(|&&by| by != me) {
            let is_claimed = self.accused.get(&(about, by)).is_some_and(|&claimed| claimed >= at);
            results.check(Checker::Verdicts, is_claimed, || {
                let by = names.name(by);
                format!("the evidence has {by} accuse {name} at incarnation {at}, but it never did")
            });
        }
        // A node that ignores its own delays may sleep through the whole suspicion, as Go's does.
        let asleep =
            config.rules.lateness == Lateness::Ignored && evidence.lag >= config.gossip_interval;
        if !asleep {
            results.check(Checker::Verdicts, self.spread.contains(&(about, at)), || {
                format!("{name} failed at incarnation {at}, but its suspicion was never gossiped")
            });
        }
    }
}
