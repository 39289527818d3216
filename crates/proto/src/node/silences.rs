//! The machine of a paused process still accepts connections, and a dead machine does not. So a
//! suspect to which none of its observers can connect gets a short and constant time, unless so many
//! members are silent that the fault is in the network.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use mingle_wire::{Incarnation, Opinion};
use serde::{Deserialize, Serialize};

use super::Node;
use super::closed_ports::MOST_OTHERS;
use super::exchanges::Purpose;
use super::inquiries::Question;
use super::opinions::{DIALECT, is_outage};
use super::writing::Intent;
use crate::Counter;
use crate::members::MemberKey;
use crate::timers::Timer;

/// The observed suspects whose machines may be dead. An entry begins only with its suspicion, so
/// one sign of life gives that suspicion its usual length for good.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Silences(BTreeMap<MemberKey, Silence>);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Silence {
    step: Step,
    /// The other observers that could not connect either.
    by: BTreeSet<MemberKey>,
    /// The number of other members that were tried and did not react either.
    others: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Step {
    #[default]
    Connecting,
    /// The first connection got no reaction.
    Waiting,
    /// A last connection and a last ping are under way. The fields say which of them has failed.
    Repeating { connection: bool, ping: bool },
}

impl Node {
    /// Returns the length of a suspicion of a dead machine, or `None` if it is the usual one.
    pub(super) fn silence_tolerance(&self) -> Option<Duration> {
        let usual = self.config.probe_interval * 5 / 2;
        let default = self.config.pause_tolerance.is_none().then_some(usual);
        let tolerance = self.config.silence_tolerance.or(default);
        tolerance.filter(|tolerance| !tolerance.is_zero() && self.has_observers())
    }

    /// Connects to a member that has just become a suspect, if this node observes it. Older nodes
    /// refute more slowly and do not report connections, so all members must be new.
    pub(super) fn examine_silence(&mut self, key: MemberKey) {
        let Some(tolerance) = self.silence_tolerance() else { return };
        let is_new = |versions: mingle_wire::Versions| versions.dialect() >= Some(DIALECT);
        if !self.was_open(key) || self.is_resting() || !self.members.stated().all().all(is_new) {
            return;
        }
        self.silences.0.insert(key, Silence::default());
        self.try_port(key, Purpose::Path { to: key });
        // The first connection and those to other members take one timeout each.
        let timeout = self.config.probe_timeout;
        let wait = tolerance.saturating_sub(timeout).max(timeout * 2);
        self.timers.set(Timer::Silence(key), self.now + wait);
    }

    /// Handles a connection to an observed member that got no reaction.
    pub(super) fn on_no_connection(&mut self, key: MemberKey) {
        let Some(silence) = self.silences.0.get_mut(&key) else { return };
        match &mut silence.step {
            Step::Connecting => {
                silence.step = Step::Waiting;
                self.report_silence(key);
                self.compare_ports(key);
            }
            Step::Waiting => {}
            Step::Repeating { connection, .. } => {
                *connection = true;
                self.judge_silence(key);
            }
        }
    }

    fn report_silence(&mut self, key: MemberKey) {
        let slot = self.members.get(key);
        let (incarnation, node) = (slot.incarnation, slot.profile.clone());
        let from = self.members.local().profile.clone();
        let report = Opinion::NoConnection { incarnation, node: node.name(), from: from.name() };
        for observer in self.other_observers(key) {
            let to = self.members.get(observer).profile.address().socket_addr();
            self.send_opinion(to, report);
        }
    }

    /// Notes that another observer could not connect.
    pub(super) fn on_silence_report(&mut self, incarnation: Incarnation, node: &str, from: &str) {
        let Some((key, by)) = self.members.find(node).zip(self.members.find(from)) else { return };
        if self.members.get(key).incarnation == incarnation
            && let Some(silence) = self.silences.0.get_mut(&key)
            && silence.by.len() < MOST_REPORTS
        {
            silence.by.insert(by);
        }
    }

    /// Notes that another member, which was tried because of this one, did not react either.
    pub(super) fn on_other_silent(&mut self, about: MemberKey) {
        if let Some(silence) = self.silences.0.get_mut(&about) {
            silence.others += 1;
        }
    }

    /// Tries a connection and a ping once more, one timeout before the verdict.
    pub(super) fn on_silence_timeout(&mut self, key: MemberKey) {
        let is_waiting = self.silences.0.get(&key).is_some_and(|it| it.step == Step::Waiting);
        let may_be_dead = is_waiting && !self.is_network_silent(key);
        let Some(seq) = may_be_dead.then(|| self.inquire(key, Question::Silent)).flatten() else {
            return self.forget_silence(key);
        };
        if let Some(silence) = self.silences.0.get_mut(&key) {
            silence.step = Step::Repeating { connection: false, ping: false };
        }
        let accused_at = Some(self.members.get(key).incarnation);
        self.intents.push_back(Intent::Inquiry { to: key, seq, accused_at });
        self.try_port(key, Purpose::Path { to: key });
    }

    /// Handles the last ping, which got no answer.
    pub(super) fn on_silent_ping(&mut self, key: MemberKey) {
        if let Some(Silence { step: Step::Repeating { ping, .. }, .. }) =
            self.silences.0.get_mut(&key)
        {
            *ping = true;
            self.judge_silence(key);
        }
    }

    fn judge_silence(&mut self, key: MemberKey) {
        let is_over = |it: &&Silence| it.step == Step::Repeating { connection: true, ping: true };
        let Some(silence) = self.silences.0.get(&key).filter(is_over) else { return };
        let by = silence.by.clone();
        let all_agree = self.other_observers(key).iter().all(|other| by.contains(other));
        if all_agree && !self.is_network_silent(key) && !self.is_resting() && !self.is_starved() {
            self.counters.count(Counter::MachinesSilent);
            self.declare_dead(key);
        } else {
            self.forget_silence(key);
        }
    }

    /// Returns whether too many members are silent. The larger side of a split knows that from
    /// gossip. On the smaller one most gossip is lost, but most of the tried members are silent.
    fn is_network_silent(&self, key: MemberKey) -> bool {
        let others = self.silences.0.get(&key).map_or(0, |silence| silence.others);
        let silent = self.suspicions.len().max(1 + others as usize);
        others >= MOST_OTHERS || is_outage(silent, self.members.live())
    }

    /// Leaves the suspicion of this member its usual length.
    pub(super) fn forget_silence(&mut self, key: MemberKey) {
        if self.silences.0.remove(&key).is_some() {
            self.timers.cancel(Timer::Silence(key));
        }
    }
}

/// The most observers whose reports are kept. A member has three, but they can change.
const MOST_REPORTS: usize = 8;
