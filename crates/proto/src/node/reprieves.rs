//! Postpones verdicts under load.

use super::Node;
use crate::members::MemberKey;

/// The approximate number of nodes that ping a suspect before each reprieve.
const PINGERS: usize = 16;

impl Node {
    fn is_lenient(&self) -> bool {
        let load = self.load();
        load.own.max(load.of_others) >= Some(self.now) && self.config.pause_tolerance.is_none()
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
        let granted = self.reprieves.entry(key).or_default();
        *granted += 1;
        *granted < self.config.suspicion_max_timeout_mult
    }
}
