//! Lets followers sync an entry while the leader syncs it (Ongaro's dissertation, section 10.2.1).
//!
//! openraft 0.9 only sends an entry after the leader's sync, so a heartbeat takes it along earlier.
//! openraft learns of the confirmation when it asks for it, so the leader has all that is committed.

use std::time::Duration;

use mingle::host::runtime::timeout;
use openraft::{Entry, LogId, Vote};
use tokio::sync::watch;

use super::format::Types;

/// The entries of the last append to the log, from the moment at which it begins.
#[derive(Clone, Default)]
pub(super) struct Ahead(watch::Sender<Append>);

#[derive(Default)]
struct Append {
    previous: Option<LogId<u64>>,
    entries: Vec<Entry<Types>>,
}

/// The time for which a heartbeat waits for an entry. openraft sends one after each commit, so in a
/// busy council this also halves the number of messages.
const PATIENCE: Duration = Duration::from_millis(2);

impl Ahead {
    pub(super) fn offer(&self, previous: Option<LogId<u64>>, entries: &[Entry<Types>]) {
        self.0.send_replace(Append { previous, entries: entries.to_vec() });
    }

    /// Returns the entries that this leader appends directly after `last`, if it does so in a moment.
    pub(super) async fn after(
        &self,
        leader: Vote<u64>,
        last: Option<LogId<u64>>,
    ) -> Vec<Entry<Types>> {
        let mut appends = self.0.subscribe();
        let next = appends.wait_for(|append| append.previous >= last);
        let Ok(Ok(append)) = timeout(PATIENCE, next).await else { return Vec::new() };
        // A voter that was deposed meanwhile appends the entries of its successor.
        let is_own = append.entries.iter().all(|entry| entry.log_id.leader_id == leader.leader_id);
        if is_own && append.previous == last { append.entries.clone() } else { Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use openraft::{EntryPayload, LeaderId};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_heartbeat_takes_only_the_next_entry_of_its_own_leader() {
        let id = |index| LogId::new(LeaderId::new(2, 7), index);
        let ahead = Ahead::default();
        let count = async |term, last| {
            ahead.after(Vote::new_committed(term, 7), Some(id(last))).await.len()
        };
        let offer = async {
            tokio::time::sleep(PATIENCE / 2).await;
            ahead.offer(Some(id(4)), &[Entry { log_id: id(5), payload: EntryPayload::Blank }]);
        };
        assert_eq!(tokio::join!(count(2, 4), offer).0, 1);
        assert_eq!([count(2, 3).await, count(2, 5).await, count(1, 4).await], [0; 3]);
    }
}
