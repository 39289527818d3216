//! Postpones verdicts while members need seconds to refute their accusations.
//!
//! Every node times a suspicion, and the first verdict spreads to all. A node's own health score is
//! therefore no protection: even in an overloaded cluster, some node is always on time. Late
//! refutations reveal the overload to all of them. A node that has just started has seen none, but
//! notices its own delays.

use std::collections::BTreeMap;

use mingle_wire::Incarnation;
use serde::{Deserialize, Serialize};

use super::Node;
use crate::members::MemberKey;
use crate::{Instant, Lateness};

/// A late refutation counts for this many times the shortest suspicion.
const MEMORY: u32 = 3;
/// The approximate number of nodes that ping a suspect before each reprieve.
const PINGERS: usize = 16;
/// A slow member raises its incarnation in a few single steps. A restarted one takes it from the
/// clock, and was silent because it was down.
const MOST_STEPS: u32 = 8;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Reprieves {
    /// The last two members that refuted late, the latest first. One alone may be flapping.
    late: [Option<(MemberKey, Instant)>; 2],
    /// The number of reprieves in each running suspicion.
    granted: BTreeMap<MemberKey, u32>,
}

impl Reprieves {
    pub(super) fn forget(&mut self, key: MemberKey) {
        self.granted.remove(&key);
    }
}

impl Node {
    /// Notes that a member has announced itself, before that ends its suspicion.
    pub(super) fn note_refutation(&mut self, key: MemberKey, claimed: Incarnation) {
        let Some(suspicion) = self.suspicions.get(&key) else { return };
        let steps = claimed.get().saturating_sub(self.members.get(key).incarnation.get());
        if self.now.since(suspicion.started) > self.config.probe_interval && steps <= MOST_STEPS {
            let [latest, earlier] = self.reprieves.late;
            let other = latest.filter(|&(member, _)| member != key).or(earlier);
            self.reprieves.late = [Some((key, self.now)), other];
        }
    }

    /// Returns whether several members have recently been silent for a while, although they were alive.
    pub(super) fn has_slow_members(&self) -> bool {
        let memory = || self.suspicion_bounds().min.saturating_mul(MEMORY);
        self.reprieves.late[1].is_some_and(|(_, at)| self.now.since(at) <= memory())
            && self.has_observers()
            && self.config.rules.lateness == Lateness::DoubtsItself
    }

    fn is_lenient(&self) -> bool {
        // Among many nodes, a few always miss the stronger signs of an overload. One short delay is
        // enough here, because it only matters if no other node is on time either.
        let leaves_it_to_others = self.was_late() && self.members.live() > PINGERS;
        (leaves_it_to_others || self.has_slow_members() || self.is_starved())
            && self.config.pause_tolerance.is_none()
    }

    /// Returns whether a suspicion should run again instead of its last ping. The pings of a whole
    /// cluster would fill a slow member's queue faster than it can respond.
    pub(super) fn grant_reprieve_without_ping(&mut self, key: MemberKey) -> bool {
        self.is_lenient()
            && !self.was_refused(key)
            && self.members.live() > PINGERS
            && self.rng.index(self.members.live()) >= PINGERS
            && self.grant_reprieve(key)
    }

    /// Returns whether an expired suspicion should run for its minimum again.
    pub(super) fn grant_reprieve(&mut self, key: MemberKey) -> bool {
        if !self.is_lenient() {
            return false;
        }
        // A confirmed suspicion may become as long as an unconfirmed one.
        let granted = self.reprieves.granted.entry(key).or_default();
        *granted += 1;
        *granted < self.config.suspicion_max_timeout_mult
    }
}
