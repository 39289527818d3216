//! Finds out whether the host of a suspect reacts to connections. The host of a paused or slow process
//! still accepts them, and a dead machine does not.

use std::collections::{BTreeMap, BTreeSet};

use mingle_wire::{Incarnation, Opinion, Versions};
use serde::{Deserialize, Serialize};

use super::Node;
use super::exchanges::Purpose;
use super::opinions::DIALECT;
use crate::detector::{Host, silence_tolerance};
use crate::members::MemberKey;

/// The observed suspects whose hosts may be dead. One sign of life ends an entry for the rest of its
/// suspicion.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Silences(BTreeMap<MemberKey, Silence>);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Silence {
    step: Step,
    /// The other observers that could not connect either.
    by: BTreeSet<MemberKey>,
    /// Only the checkpoints of mingle 0.5 and earlier use this.
    others: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Step {
    #[default]
    Connecting,
    /// The first connection got no reaction.
    Waiting,
    /// A check has connected again. Only the checkpoints of mingle 0.5 and earlier use `ping`.
    Repeating { has_failed: bool, ping: bool },
}

impl Node {
    /// Connects to a member that has just become a suspect, if this node observes it.
    pub(super) fn examine_silence(&mut self, key: MemberKey) {
        if self.has_observers() && !self.is_resting() && self.has_tried_path(key) {
            self.silences.0.insert(key, Silence::default());
            self.try_port(key, Purpose::Path { to: key });
        }
    }

    /// Returns whether the observers of this member can agree on a short suspicion. Older nodes refute
    /// more slowly and do not report connections, so all members must be new.
    fn may_agree_on_silence(&self, key: MemberKey) -> bool {
        let is_new = |versions: Versions| versions.dialect() >= Some(DIALECT);
        silence_tolerance(&self.config).is_some()
            && self.was_open(key)
            && self.members.stated().all().all(is_new)
    }

    /// Handles a connection to an observed member that got no reaction.
    pub(super) fn on_no_connection(&mut self, key: MemberKey) {
        // This node may have begun to observe the member during its suspicion.
        if self.suspicions.contains_key(&key) && !self.was_open(key) {
            self.silences.0.entry(key).or_default();
        }
        let Some(silence) = self.silences.0.get_mut(&key) else { return };
        match &mut silence.step {
            Step::Connecting => {
                silence.step = Step::Waiting;
                if self.may_agree_on_silence(key) {
                    self.report_silence(key);
                }
            }
            Step::Waiting => {}
            Step::Repeating { has_failed, .. } => *has_failed = true,
        }
        self.schedule_suspicion(key);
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
            self.schedule_suspicion(key);
        }
    }

    /// Connects once more before the verdict.
    pub(super) fn try_silent_host_again(&mut self, key: MemberKey) {
        if let Some(silence) =
            self.silences.0.get_mut(&key).filter(|it| it.step != Step::Connecting)
        {
            silence.step = Step::Repeating { has_failed: false, ping: false };
            self.try_port(key, Purpose::Path { to: key });
        }
    }

    /// Returns the evidence if a suspect's host is silent, and whether the last check has confirmed it.
    pub(super) fn silence_of(&self, key: MemberKey) -> Option<(Host, bool)> {
        let Silence { step, by, .. } =
            self.silences.0.get(&key).filter(|it| it.step != Step::Connecting)?;
        let is_agreed =
            self.may_agree_on_silence(key) && by.len() >= self.count_other_observers(key);
        let is_confirmed = matches!(step, Step::Repeating { has_failed: true, .. });
        Some((Host::Silent { is_agreed }, is_confirmed))
    }

    pub(super) fn forget_silence(&mut self, key: MemberKey) {
        self.silences.0.remove(&key);
    }
}

/// The most observers whose reports are kept. A member has three, but they can change.
const MOST_REPORTS: usize = 8;
