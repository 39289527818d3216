//! Remembers which log entries other voters have, so that a leader notices when one loses them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use mingle::sync::lock;
use openraft::{LogId, Vote};

#[derive(Clone, Default)]
pub(super) struct Receipts(Arc<Mutex<BTreeMap<u64, Receipt>>>);

#[derive(Default)]
struct Receipt {
    /// The leader to which the voter has confirmed `last`. A later leader may delete that entry.
    leader: Vote<u64>,
    last: Option<LogId<u64>>,
    /// An entry that no leader deletes.
    committed: Option<LogId<u64>>,
    /// The confirmed part of a snapshot that is on its way.
    snapshot_bytes: u64,
    /// `true` while it fetches the log in order to become a voter.
    is_learner: bool,
}

impl Receipts {
    /// Notes that a voter has the log of a leader up to `last`, when `committed` was committed.
    pub(super) fn note(
        &self,
        voter: u64,
        leader: Vote<u64>,
        last: Option<LogId<u64>>,
        committed: Option<LogId<u64>>,
    ) {
        let mut all = lock(&self.0);
        let receipt = all.entry(voter).or_default();
        receipt.committed = receipt.committed.max(last.min(committed));
        if (leader, last) > (receipt.leader, receipt.last) {
            (receipt.leader, receipt.last) = (leader, last);
        }
    }

    /// Returns the last entry that a voter has confirmed to this leader.
    pub(super) fn confirmed(&self, voter: u64, leader: Vote<u64>) -> Option<LogId<u64>> {
        lock(&self.0).get(&voter).filter(|receipt| receipt.leader == leader)?.last
    }

    /// Returns the last entry that this leader knows to be in the log of a voter.
    pub(super) fn owed(&self, voter: u64, leader: Vote<u64>) -> Option<LogId<u64>> {
        let committed = lock(&self.0).get(&voter)?.committed;
        committed.max(self.confirmed(voter, leader))
    }

    pub(super) fn set_learner(&self, voter: u64, is_learner: bool) {
        lock(&self.0).entry(voter).or_default().is_learner = is_learner;
    }

    pub(super) fn is_learner(&self, voter: u64) -> bool {
        lock(&self.0).get(&voter).is_some_and(|receipt| receipt.is_learner)
    }

    pub(super) fn note_snapshot(&self, voter: u64, bytes: u64) {
        lock(&self.0).entry(voter).or_default().snapshot_bytes = bytes;
    }

    pub(super) fn snapshot_bytes(&self, voter: u64) -> u64 {
        lock(&self.0).get(&voter).map_or(0, |receipt| receipt.snapshot_bytes)
    }

    /// Forgets voters that were removed.
    pub(super) fn retain(&self, is_member: impl Fn(u64) -> bool) {
        lock(&self.0).retain(|&voter, _| is_member(voter));
    }
}

#[cfg(test)]
mod tests {
    use openraft::LeaderId;

    use super::*;

    #[test]
    fn a_later_leader_expects_only_committed_entries() {
        let entry = |index| Some(LogId::new(LeaderId::new(1, 7), index));
        let (first, later) = (Vote::new_committed(1, 7), Vote::new_committed(3, 7));
        let receipts = Receipts::default();
        receipts.note(8, first, entry(5), entry(4));
        receipts.note(8, first, entry(2), entry(4));
        receipts.note(9, first, entry(2), entry(4));
        assert_eq!([first, later].map(|leader| receipts.owed(8, leader)), [entry(5), entry(4)]);
        assert_eq!(receipts.owed(9, later), entry(2));
        assert_eq!([first, later].map(|leader| receipts.confirmed(8, leader)), [entry(5), None]);
    }
}
