//! Releases the locks of a node that leaves the cluster.

use mingle::shutdown::Participant;

use super::Node;

impl Participant for Node {
    fn holds_locks(&self) -> bool {
        // Without a council, no request can have been granted.
        (self.releases.has_duties() || self.releases.has_queued()) && !self.rosters.all().is_empty()
    }

    fn release_locks(&self) {
        self.departing.send_replace(true);
        self.closing.send_replace(true);
    }

    fn is_releasing(&self) -> bool {
        let is_live =
            |name: &&String| self.cluster.member(name).is_some_and(|it| it.state.is_live());
        let may_have_quorum = (self.rosters.current())
            .is_ok_and(|it| 2 * it.voters.values().filter(is_live).count() > it.voters.len());
        let has_stopped = *self.stopped.borrow();
        self.holds_locks() && !has_stopped && (may_have_quorum || self.releases.has_duties())
    }
}
