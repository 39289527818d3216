//! Each member has three observers, so that a crash is noticed soon and confirmed at once.
//!
//! The observers of a member are the next three mingle nodes after it on a ring of hashed names. The
//! first one probes it all the time. A node that gets no answer from a member tells its observers,
//! and they check it without waiting for their turn.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_wire::native::{Doubt, Native};
use mingle_wire::{Incarnation, Message, State, Suspect, memberlist};
use serde::{Deserialize, Serialize};

use super::Node;
use super::writing::Intent;
use crate::members::{MemberKey, Walk};
use crate::suspicion::Suspicion;
use crate::{Counter, Via};

/// The number of observers of each member.
const OBSERVERS: usize = 3;
/// The most members that a node observes. With few mingle nodes among many others there are more,
/// and random probes cover the rest.
const MAX_OBSERVED: usize = 32;
/// One probe out of this many goes to a random member. These probes find members whose observers
/// are gone, and measure the round trips to all. Every second one checks a degraded link, if there
/// is any: in a large cluster, chance alone would take hours to find that it works again.
const CYCLE: u32 = 5;

/// The members that this node observes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Observing {
    /// The nearest first. The first `watched` of them have this node as their first observer.
    members: Vec<MemberKey>,
    watched: usize,
    /// The distance on the ring up to which a change of the cluster changes this list. `None` if it
    /// has to be made again.
    range: Option<u32>,
    /// The number of probe ticks so far.
    ticks: u32,
    /// The number of probes of watched members so far.
    probes: usize,
    /// `true` if the next probe goes to another member.
    is_other_due: bool,
    /// The number of other probes so far.
    others: usize,
}

impl Observing {
    pub(super) fn members(&self) -> &[MemberKey] {
        &self.members
    }
}

impl Node {
    pub(super) fn has_observers(&self) -> bool {
        self.config.has_observers()
    }

    /// Counts a probe tick, and returns the time until the next one. The probes of watched members
    /// are evenly spaced, and the one of a random member comes between two of them.
    pub(super) fn next_probe_pause(&mut self) -> Duration {
        let interval = self.config.probe_interval;
        if !self.has_observers() {
            return interval;
        }
        self.observing.ticks = (self.observing.ticks + 1) % CYCLE;
        self.observing.is_other_due |= self.observing.ticks == 0;
        let between_watched = interval * CYCLE / (CYCLE - 1);
        let is_beside_random = self.observing.ticks == 0 || self.observing.ticks == CYCLE - 1;
        if is_beside_random { between_watched / 2 } else { between_watched }
    }

    /// Returns the member to probe now.
    pub(super) fn next_to_probe(&mut self) -> Option<MemberKey> {
        if self.has_observers() && !std::mem::take(&mut self.observing.is_other_due) {
            self.find_observed();
            let Observing { members, watched, probes, .. } = &mut self.observing;
            if *watched > 0 {
                *probes = (*probes + 1) % *watched;
                return members.get(*probes).copied();
            }
        }
        let next = self.next_degraded().or_else(|| self.next_neighbour());
        next.or_else(|| self.members.next_to_probe(&mut self.rng))
    }

    fn next_degraded(&mut self) -> Option<MemberKey> {
        if !self.has_observers() {
            return None;
        }
        self.observing.others = self.observing.others.wrapping_add(1);
        let degraded = self.links.iter().filter(|(_, link)| link.is_degraded());
        let turn = self.observing.others / 2 % degraded.clone().count().max(1);
        let is_due = self.observing.others.is_multiple_of(2);
        degraded.map(|(&key, _)| key).nth(turn).filter(|_| is_due)
    }

    /// Finds the members before this node on the ring, if the cluster has changed there.
    pub(super) fn find_observed(&mut self) {
        if self.observing.range.is_some() {
            return;
        }
        let before = self.predecessors(MAX_OBSERVED + 1);
        let slot = |index: usize| self.members.get(before[index]);
        let mut ends = (0..before.len()).filter(|&index| slot(index).can_observe()).map(|i| i + 1);
        let watched = ends.next().unwrap_or(before.len());
        let observed = ends.nth(OBSERVERS - 2).unwrap_or(before.len());
        let observed = observed.min(MAX_OBSERVED);
        let distance = |index| self.members.local().place().wrapping_sub(slot(index).place());
        // Without a member behind the list, every change matters.
        let range = if observed < before.len() { distance(observed - 1) } else { u32::MAX };
        let watched = watched.min(observed);
        if watched > self.observing.watched.max(1) {
            // The nearer ones are suspects, and nobody else probes the member that they watched.
            self.observing.probes = watched - 2;
        }
        self.observing.members = before[..observed].to_vec();
        self.observing.watched = watched;
        self.observing.range = Some(range);
        self.keep_paths_to_observed();
    }

    /// Returns at most this many live members before this node on the ring, nearest first.
    pub(super) fn predecessors(&mut self, most: usize) -> Vec<MemberKey> {
        self.members.walk(Walk::Predecessors, MemberKey::LOCAL).take(most).collect()
    }

    /// Notes that a member has come, gone or changed.
    pub(super) fn note_ring_change(&mut self, key: MemberKey) {
        let Some(range) = self.observing.range else { return };
        let here = self.members.local().place();
        if here.wrapping_sub(self.members.get(key).place()) <= range {
            self.observing.range = None;
        }
    }

    /// Returns the number of other observers of a member that this node observes.
    pub(super) fn count_other_observers(&self, of: MemberKey) -> usize {
        let others =
            self.members.entries().filter(|&(key, _)| key != of && key != MemberKey::LOCAL);
        others.filter(|(_, slot)| slot.can_observe()).take(OBSERVERS - 1).count()
    }

    /// Returns the observers of a member, apart from this node.
    pub(super) fn other_observers(&mut self, of: MemberKey) -> Vec<MemberKey> {
        let observers = self.members.walk(Walk::Observers, of).take(OBSERVERS);
        observers.filter(|&key| key != MemberKey::LOCAL).collect()
    }

    /// Asks the observers of a member that did not answer to check it too. While none of them has
    /// confirmed the suspicion, each failed probe asks them again.
    pub(super) fn share_doubt(&mut self, about: MemberKey, incarnation: Incarnation) {
        let is_confirmed = |suspicion: &Suspicion| suspicion.accusers().len() > OBSERVERS - 1;
        if !self.has_observers() || self.suspicions.get(&about).is_none_or(is_confirmed) {
            return;
        }
        let observers = self.other_observers(about);
        self.send_doubt(about, incarnation, &observers);
    }

    /// Sends the observers of a suspect its announcement, and then the doubt. A process can crash
    /// before they have heard of it, and they cannot confirm a doubt about an unknown name.
    pub(super) fn introduce_suspect(&mut self, key: MemberKey) {
        let observers = self.other_observers(key);
        let slot = self.members.get(key);
        for &observer in &observers {
            let observer = &self.members.get(observer).profile;
            if self.marks_recipient(observer.versions()) {
                let mut claim = Vec::new();
                Message::Alive(slot.profile.alive(slot.profile_incarnation)).encode(&mut claim);
                memberlist::mark_recipient(&mut claim, observer.name());
                let to = observer.address().socket_addr();
                self.intents.push_back(Intent::Correction { to, claim });
            }
        }
        self.send_doubt(key, slot.incarnation, &observers);
    }

    /// Sends this node's accusation of a member directly to some others.
    pub(super) fn send_doubt(
        &mut self,
        about: MemberKey,
        incarnation: Incarnation,
        to: &[MemberKey],
    ) {
        let port_closed = self.was_refused(about);
        let (node, from) =
            (self.members.get(about).profile.clone(), self.members.local().profile.clone());
        let doubt = Doubt { incarnation, port_closed, node: node.name(), from: from.name() };
        for &observer in to {
            let slot = self.members.get(observer);
            if slot.can_observe() {
                self.send_native(slot.profile.address().socket_addr(), Native::Doubt(doubt));
            }
        }
    }

    /// Handles the doubt of another node. It counts as an accusation, and this node checks the
    /// member too, unless it has already accused it.
    pub(super) fn on_doubt(&mut self, from: SocketAddr, doubt: &Doubt<'_>) {
        self.counters.count(Counter::SuspectsReceived);
        let Doubt { incarnation, port_closed, node, from: accuser } = *doubt;
        let via = Via::Packet(from);
        self.on_suspect(&Suspect { incarnation, node, from: accuser }, via);
        let about = self.members.find(node).filter(|_| self.has_observers());
        let Some(about) = about.filter(|about| self.suspicions.contains_key(about)) else { return };
        // Another node may have our name, and does not count as a second observer.
        if port_closed && accuser != self.members.local().profile.name() {
            self.note_refused_elsewhere(about, accuser);
        }
        let local = self.members.local().profile.name();
        let has_accused = self.was_refused(about)
            || self
                .suspicions
                .get(&about)
                .is_some_and(|it| it.accusers().iter().any(|by| **by == *local));
        if !has_accused
            && let Some(seq) = self.check_hearsay(about, State::Suspect, incarnation, via)
        {
            self.inquire_on_stream(about, seq);
        }
    }
}
