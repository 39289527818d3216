//! The evidence of an event matches the acks and nacks that the node received. Operators read the
//! evidence to decide whether the member or its observer was at fault.
//!
//! From the same probes and answers, this file also predicts the node's [`Health`] score and the
//! [`Lags`] in its evidence.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use mingle_proto::{
    Cause, Change, Config, Counter, Evidence, ExchangeEnd, ExchangeId, Input, Instant, Member,
    Names as NameRules, Node, ProbeReport,
};
use mingle_wire::{Incarnation, Message, SeqNo, StreamMessage, memberlist};

use super::health::{Health, ProbeOutcome};
use super::inquiries::is_inquiry;
use super::lags::{Lags, WORTH_NOTING};
use super::names::{NameId, Names};
use super::results::{Checker, Results};
use super::shadows::Handled;

/// The probes of all nodes and the answers to them.
#[derive(Debug, Default)]
pub(super) struct Answers {
    hosts: Vec<Host>,
    /// The time at which each member last answered a probe, by (observer, member).
    answered: BTreeMap<(u32, NameId), Instant>,
    /// The times at which each member last answered inquiries, by (observer, member), whether or
    /// not the answers still mattered.
    inquiry_answers: BTreeMap<(u32, NameId), VecDeque<Instant>>,
    lags: Lags,
    /// The ping that is sent in this step: its number, its target, and the target's known
    /// incarnation.
    next: Option<(SeqNo, NameId, Option<Incarnation>)>,
    /// The outcome of the probe that ends in this step.
    outcome: Option<ProbeOutcome>,
    /// `true` if the input of this step is a timeout.
    is_woken: bool,
    /// `true` if the input of this step is a connection that was refused, or ended without a response.
    is_refused: bool,
    /// The number of accusations that the node refuted in this step.
    refuted: u32,
}

#[derive(Clone, Copy, Debug)]
struct Host {
    probe: Option<Probe>,
    health: Health,
    names: NameRules,
    /// The node's count of failed probes after its last step.
    failed: u64,
}

/// A running probe.
#[derive(Clone, Copy, Debug)]
struct Probe {
    seq: SeqNo,
    target: NameId,
    /// The target's known incarnation when it was pinged.
    incarnation: Option<Incarnation>,
    pinged: Instant,
    /// The time at which the probe fails unless an answer arrives.
    deadline: Instant,
    /// The largest delay of the node's timers since the ping.
    lag: Duration,
    is_answered_on_stream: bool,
    helpers: u32,
    nack_promises: u32,
    nacks: u32,
}

/// The number of answers to inquiries that are kept for each member.
const MAX_INQUIRY_ANSWERS: usize = 1000;
/// Nodes store the time of an answer in tenths of a second, rounded down.
const UNIT: Duration = Duration::from_millis(100);

impl Answers {
    pub(super) fn started(&mut self, host: u32, node: &Node) {
        self.answered.retain(|&(of, _), _| of != host);
        self.inquiry_answers.retain(|&(of, _), _| of != host);
        let host = host as usize;
        let here = Host {
            probe: None,
            health: Health::of(node),
            names: node.config().rules.names,
            failed: 0,
        };
        if self.hosts.len() <= host {
            self.hosts.resize(host + 1, here);
        }
        self.hosts[host] = here;
    }

    pub(super) fn stopped(&mut self, host: u32) {
        self.lags.stopped(host);
    }

    /// Begins a step.
    pub(super) fn before(&mut self, is_woken: bool) {
        self.is_woken = is_woken;
        self.is_refused = false;
    }

    /// Returns `true` if the input of this step is a refused connection.
    pub(super) const fn is_refused(&self) -> bool {
        self.is_refused
    }

    /// Handles a received packet. An ack or nack is always the `first` message of its packet.
    pub(super) fn packet(&mut self, host: u32, received: Instant, first: &Message<'_>) {
        let Some(here) = self.hosts.get_mut(host as usize) else { return };
        let Some(probe) = &mut here.probe else { return };
        match first {
            Message::Ack(ack) if ack.seq == probe.seq => {
                self.answered.insert((host, probe.target), received);
                here.probe = None;
                self.outcome = Some(ProbeOutcome::Answered);
            }
            // A nack that arrives before any helper was asked answers a probe of an earlier
            // process.
            Message::Nack(nack) if nack.seq == probe.seq => {
                probe.nacks = (probe.nacks + 1).min(probe.nack_promises);
            }
            _ => {}
        }
    }

    /// Records a member's answer to an inquiry.
    pub(super) fn inquiry_answered(&mut self, about: (u32, NameId), received: Instant) {
        let answers = self.inquiry_answers.entry(about).or_default();
        // A member that paused answers everything at once.
        if answers.back() == Some(&received) {
            return;
        }
        answers.push_back(received);
        if answers.len() > MAX_INQUIRY_ANSWERS {
            answers.pop_front();
        }
    }

    /// Handles any other input. A message on a stream can be the ack of a stream ping.
    pub(super) fn input(&mut self, host: u32, input: &Input<'_>) {
        self.is_refused = match input {
            Input::ConnectionRefused { .. } => true,
            Input::ExchangeEnded { end, .. } => {
                matches!(end, ExchangeEnd::Closed | ExchangeEnd::Broken)
            }
            _ => false,
        };
        let Some(here) = self.hosts.get_mut(host as usize) else { return };
        let Some(probe) = &mut here.probe else { return };
        let Input::ExchangeMessage { exchange: ExchangeId::Ours(_), body } = *input else { return };
        let message = memberlist::decode_stream(body);
        if matches!(message, Ok(StreamMessage::Ack(ack)) if ack.seq == probe.seq) {
            probe.is_answered_on_stream = true;
        }
    }

    /// Handles a message of the node's own probe. `known` returns a member's known incarnation.
    pub(super) fn sent(
        &mut self,
        names: &mut Names,
        host: u32,
        message: &Message<'_>,
        known: impl FnOnce(NameId) -> Option<Incarnation>,
    ) {
        let Some(here) = self.hosts.get_mut(host as usize) else { return };
        match message {
            Message::Ping(ping) if is_inquiry(ping.seq) => {}
            Message::Ping(ping) => {
                let target = names.id(ping.node);
                self.next = Some((ping.seq, target, known(target)));
            }
            Message::IndirectPing(ping) => {
                if let Some(probe) = here.probe.as_mut().filter(|probe| probe.seq == ping.seq) {
                    probe.helpers += 1;
                    probe.nack_promises += u32::from(ping.nack);
                }
            }
            Message::Ack(_)
            | Message::Nack(_)
            | Message::Alive(_)
            | Message::Suspect(_)
            | Message::Dead(_)
            | Message::User(_) => {}
        }
    }

    pub(super) fn member_changed(
        &mut self,
        results: &mut Results,
        about: (u32, NameId),
        change: Change,
        member: &Member,
        (evidence, is_surveyed): (&Evidence, bool),
        shown: Instant,
    ) {
        let (answered, age) = (self.answered.get(&about).copied(), evidence.last_ack);
        // An ack on a stream counts when the probe ends, which may be in this step.
        let to_inquiries = self.inquiry_answers.get(&about).into_iter().flatten();
        let mut later = to_inquiries.filter(|&&it| Some(it) > answered);
        let fits = has_age(answered, age, shown)
            || later.any(|&later| has_age(Some(later), age, shown))
            || (self.ends_by_stream(about, shown) && has_age(Some(shown), age, shown));
        results.check(Checker::Answers, fits, || {
            let name = member.name();
            format!(
                "at {shown:?} the evidence says that {name} last answered {age:?} ago; \
                 its last answer arrived at {answered:?}"
            )
        });
        if let Cause::ProbeFailed(report) = &evidence.cause
            && !is_surveyed
        {
            self.failed(results, about, member, (report, evidence), shown);
        }
        self.lags.member_changed(results, about, change, (member, shown), evidence);
        if change == Change::Reaped {
            self.answered.remove(&about);
            self.inquiry_answers.remove(&about);
            self.forget_probe(about, shown);
        }
    }

    fn ends_by_stream(&self, (host, about): (u32, NameId), shown: Instant) -> bool {
        let probe = self.hosts.get(host as usize).and_then(|here| here.probe);
        probe.is_some_and(|probe| {
            let is_due = self.is_woken && probe.deadline <= shown;
            is_due && probe.target == about && probe.is_answered_on_stream
        })
    }

    /// Ends the probe of a reaped member. After the deadline it may already have failed in this
    /// step, so its effect on the health score is unknown.
    fn forget_probe(&mut self, (host, about): (u32, NameId), shown: Instant) {
        let Some(here) = self.hosts.get_mut(host as usize) else { return };
        if let Some(probe) = here.probe.take_if(|probe| probe.target == about)
            && probe.deadline <= shown
        {
            self.outcome = Some(ProbeOutcome::Unknown);
        }
    }

    /// Counts a refutation. A node does not worsen its health score when it refutes an announcement
    /// of its own former process, except with [`NameRules::FirstComes`].
    pub(super) fn refuted(&mut self, host: u32, cause: &Cause) {
        let names = self.hosts.get(host as usize).map(|here| here.names);
        let is_accusation = *cause != Cause::Announced || names == Some(NameRules::FirstComes);
        self.refuted += u32::from(is_accusation);
    }

    fn failed(
        &self,
        results: &mut Results,
        about: (u32, NameId),
        member: &Member,
        (report, evidence): (&ProbeReport, &Evidence),
        shown: Instant,
    ) {
        let probe = self.hosts.get(about.0 as usize).and_then(|here| here.probe);
        let fits = probe.is_some_and(|probe| {
            probe.target == about.1
                && shown.since(probe.pinged) == report.waited
                && probe.helpers <= report.helpers
                && probe.nack_promises <= report.nacks_expected
                && report.nacks == probe.nacks.min(report.nacks_expected)
        });
        results.check(Checker::Answers, fits, || {
            let name = member.name();
            format!("the evidence of {name}'s failed probe is {report:?}; the probe was {probe:?}")
        });
        let Some(probe) = probe else { return };
        let (accused, name) = (evidence.incarnation, member.name());
        results.check(Checker::Answers, probe.incarnation == Some(accused), || {
            format!("{name} is accused at incarnation {accused}; expected that of {probe:?}")
        });
        results.check(Checker::Lags, probe.lag == evidence.lag, || {
            let (reported, was) = (evidence.lag, probe.lag);
            format!(
                "{name} failed a probe with a reported lag of {reported:?}; the lag was {was:?}"
            )
        });
    }

    /// Applies the timer delay of this step to the running probe and suspicions.
    pub(super) fn late(&mut self, host: u32, lag: Duration, shown: Instant) {
        if lag < WORTH_NOTING {
            return;
        }
        let here = self.hosts.get_mut(host as usize);
        if let Some(probe) = here.and_then(|here| here.probe.as_mut()) {
            probe.lag = probe.lag.max(lag);
        }
        self.lags.late(host, lag, shown);
    }

    pub(super) fn handled(&mut self, results: &mut Results, config: &Config, step: Handled<'_>) {
        let Handled { host, shown, node, .. } = step;
        self.late(host, step.lag, shown);
        let (mut outcome, next) = (self.outcome.take(), self.next.take());
        let refuted = std::mem::take(&mut self.refuted);
        let Some(here) = self.hosts.get_mut(host as usize) else { return };
        let failed = node.counters().get(Counter::ProbesFailed);
        if step.doubts_itself() {
            // A probe that has had a whole interval continues, and counts only the waking time.
            let awake = |probe: &Probe| shown.since(probe.pinged).saturating_sub(step.lag);
            here.probe = here.probe.take().filter(|it| awake(it) >= config.probe_interval);
            if let Some(probe) = &mut here.probe {
                probe.deadline = (probe.deadline + step.lag).max(shown + config.probe_timeout);
            }
            outcome = None;
            here.health.worse(config, 1);
        } else if self.is_refused && failed > here.failed {
            // The machine of the target refused a connection, which ends the probe without an
            // effect on the health score.
            here.probe = None;
        } else if self.is_woken
            && let Some(probe) = here.probe.take_if(|probe| probe.deadline <= shown)
        {
            outcome = Some(probe.end());
            if probe.is_answered_on_stream {
                self.answered.insert((host, probe.target), shown);
            }
        }
        if let Some(outcome) =
            outcome.filter(|&it| it != ProbeOutcome::Answered || step.starved_until.is_none())
        {
            here.health.probed(config, node, outcome);
        }
        if let Some((seq, target, incarnation)) = next {
            let wait = config.probe_interval.saturating_mul(here.health.score() + 1);
            here.probe = Some(Probe::new(seq, target, incarnation, shown, wait));
        }
        here.failed = failed;
        here.health.worse(config, refuted);
        here.health.check(results, node);
    }
}

impl Probe {
    fn new(
        seq: SeqNo,
        target: NameId,
        incarnation: Option<Incarnation>,
        pinged: Instant,
        wait: Duration,
    ) -> Self {
        Self {
            seq,
            target,
            incarnation,
            pinged,
            deadline: pinged + wait,
            lag: Duration::ZERO,
            is_answered_on_stream: false,
            helpers: 0,
            nack_promises: 0,
            nacks: 0,
        }
    }

    /// Returns the outcome at the deadline.
    fn end(self) -> ProbeOutcome {
        if self.is_answered_on_stream {
            return ProbeOutcome::Answered;
        }
        ProbeOutcome::Failed { nacks_promised: self.nack_promises, nacks: self.nacks }
    }
}

/// Returns whether an answer that arrived at `answered` has the reported `age` now.
fn has_age(answered: Option<Instant>, age: Option<Duration>, shown: Instant) -> bool {
    let (Some(answered), Some(age)) = (answered, age) else {
        return answered.is_none() && age.is_none();
    };
    let reported = Instant::from_nanos(shown.as_nanos().saturating_sub(age_nanos(age)));
    reported <= answered && answered < reported + UNIT
}

fn age_nanos(age: Duration) -> u64 {
    u64::try_from(age.as_nanos()).unwrap_or(u64::MAX)
}
