//! Corrects members whose claims about themselves, or about this node, are outdated.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use mingle_wire::{Alive, Dead, Message, State, Suspect, memberlist};
use serde::{Deserialize, Serialize};

use super::writing::Intent;
use super::{Leaving, Node};
use crate::law::Belief;
use crate::members::MemberKey;
use crate::{Beliefs, Counter, Instant, Profile, Via};

/// The minimum time between two corrections of one name.
const PAUSE: Duration = Duration::from_secs(1);

/// The maximum number of corrections in that time for all names together. Otherwise a view with
/// thousands of old claims would cause thousands of packets.
const MAX_CORRECTIONS: usize = 32;

/// The names that were corrected within the last [`PAUSE`], oldest first; at most
/// [`MAX_CORRECTIONS`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Corrections(VecDeque<(Instant, Arc<str>)>);

impl Corrections {
    fn allows(&mut self, name: &str, now: Instant) -> bool {
        while self.0.front().is_some_and(|(sent, _)| now.since(*sent) >= PAUSE) {
            self.0.pop_front();
        }
        self.0.len() < MAX_CORRECTIONS && self.0.iter().all(|(_, corrected)| **corrected != *name)
    }

    fn record(&mut self, name: &str, now: Instant) {
        self.0.push_back((now, name.into()));
    }
}

impl Node {
    /// Sends a member our belief about it if its own claim is older, so that it can refute it.
    pub(super) fn correct_member(
        &mut self,
        key: MemberKey,
        alive: &Alive<'_>,
        port: u16,
        via: Via,
    ) {
        if self.config.rules.beliefs == Beliefs::Law && is_from_subject(alive, port, via) {
            let slot = self.members.get(key);
            let (held, profile) = (slot.belief(), slot.profile.clone());
            self.send_correction(alive, port, held, Some(&profile));
        }
    }

    /// Repeats our refutation to a member that still accuses us itself, as in its last ping. Unlike
    /// an ack, that ends its suspicion, and counts however late it arrives.
    pub(super) fn correct_accuser(&mut self, accusation: &Suspect<'_>, via: Via) {
        let Some(accuser) = self.members.find(accusation.from) else { return };
        let (accuser, local) = (&self.members.get(accuser).profile, self.members.local());
        let to = accuser.address().socket_addr();
        // A packet full of accusations gets one response.
        let is_sent =
            matches!(self.intents.back(), Some(Intent::Correction { to: at, .. }) if *at == to);
        if accusation.incarnation < local.incarnation
            && via == Via::Packet(to)
            && !is_sent
            && self.marks_recipient(accuser.versions())
            && self.leaving == Leaving::No
            && !self.is_resting()
        {
            let mut claim = Vec::new();
            Message::Alive(local.profile.alive(local.incarnation)).encode(&mut claim);
            memberlist::mark_recipient(&mut claim, accuser.name());
            self.intents.push_back(Intent::Correction { to, claim });
        }
    }

    /// Sends a node the claim that we believe about it, so that it can refute it. The claim is
    /// never longer than the node's own claim, because its address is not verified. `profile` is
    /// `None` if the member is no longer in the table.
    pub(super) fn send_correction(
        &mut self,
        alive: &Alive<'_>,
        port: u16,
        held: Belief,
        profile: Option<&Profile>,
    ) {
        if !self.corrections.allows(alive.node, self.now) {
            return;
        }
        let local = self.members.local().profile.clone();
        let Belief { incarnation, state } = held;
        let (node, from) = (alive.node, local.name());
        let message = match (state, profile) {
            (State::Alive, Some(profile)) => Message::Alive(profile.alive(incarnation)),
            (State::Suspect, _) => Message::Suspect(Suspect { incarnation, node, from }),
            (State::Left, _) => Message::Dead(Dead { incarnation, node, from: node }),
            (State::Dead | State::Alive, _) => Message::Dead(Dead { incarnation, node, from }),
        };
        let to = mingle_wire::Address { port, ..alive.address }.socket_addr();
        let (mut received, mut claim) = (Vec::new(), Vec::new());
        Message::Alive(*alive).encode(&mut received);
        message.encode(&mut claim);
        if claim.len() > received.len() && state != State::Alive {
            // The names can make this too long. Without an accuser it always fits, and the
            // member refutes it just the same.
            claim.clear();
            Message::Suspect(Suspect { incarnation, node, from: "" }).encode(&mut claim);
        }
        if claim.len() <= received.len() {
            self.corrections.record(node, self.now);
            self.counters.count(Counter::Corrections);
            if self.marks_recipient(alive.versions) {
                memberlist::mark_recipient(&mut claim, node);
            }
            self.intents.push_back(Intent::Correction { to, claim });
        }
    }
}

/// Returns whether a claim comes from its own subject, as far as addresses show. Views count as
/// well, because they may be the only messages that pass between their members and us.
pub(super) fn is_from_subject(alive: &Alive<'_>, port: u16, via: Via) -> bool {
    match via {
        Via::Own => false,
        Via::Packet(from) => from == mingle_wire::Address { port, ..alive.address }.socket_addr(),
        Via::Stream(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_told_once_in_a_second_and_32_are_in_any_second() {
        let mut corrections = Corrections::default();
        let mut correct = |name: &str, millis| {
            let now = Instant::from_millis(millis);
            let may = corrections.allows(name, now);
            if may {
                corrections.record(name, now);
            }
            may
        };
        assert!(correct("a", 0) && !correct("a", 999) && correct("a", 1_000));
        let names: Vec<_> = (0..32).map(|n| n.to_string()).collect();
        assert_eq!(
            names.iter().filter(|name| correct(name, 1_500)).count(),
            31,
            "the first name still counts"
        );
        assert!(
            correct("b", 2_000) && !correct("c", 2_000),
            "only the oldest correction has expired"
        );
    }
}
