//! The log for openraft. It reads from memory, and syncs each change to the file first.

use std::ops::RangeBounds;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle::sync::lock;
use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{Entry, LogId, LogState, RaftLogReader, Vote};
use tokio::time::Instant;

use super::ahead::Ahead;
use super::disk::{Disk, Entries, Write};
use super::format::{Stored, TRANSIENT, Types, dialect_of, encode};
use super::pace::Pace;
use super::state::State;
use crate::messages::Header;

#[derive(Clone)]
pub(super) struct Log {
    pub(super) ahead: Ahead,
    pub(super) pace: Pace,
    voter: u64,
    disk: Disk,
    entries: Arc<Mutex<Entries>>,
    state: State,
    /// The start of the running write. openraft does nothing else until it ends.
    writing: Arc<Mutex<Option<Instant>>>,
}

/// The size at which a message to a follower gets no further entry, so that it arrives in time.
const MESSAGE_BYTES: usize = 64 << 10;

impl Log {
    pub(super) fn new(disk: &Disk, header: &Header, entries: Entries, state: &State) -> Self {
        Self {
            ahead: Ahead::default(),
            pace: Pace::default(),
            voter: header.id,
            disk: disk.clone(),
            entries: Arc::new(Mutex::new(entries)),
            state: state.clone(),
            writing: Arc::default(),
        }
    }

    /// Turns this voter's own lead into a candidacy, so that it needs an election after a restart.
    ///
    /// Its log may lack an entry that it has sent ahead, or may have gone back. In the same term, it
    /// would then write different entries under ids that the other voters have already.
    const fn without_lead(&self, vote: Vote<u64>) -> Vote<u64> {
        Vote { committed: vote.committed && vote.leader_id.node_id != self.voter, ..vote }
    }

    async fn write(&self, write: Write) -> Stored<()> {
        let began = Instant::now();
        *lock(&self.writing) = Some(began);
        let result = self.disk.write(write).await;
        *lock(&self.writing) = None;
        self.pace.note(began);
        result
    }

    pub(super) fn is_writing(&self) -> bool {
        lock(&self.writing).is_some()
    }

    /// Returns the age of the running write.
    pub(super) fn blocked_for(&self) -> Duration {
        lock(&self.writing).map_or(Duration::ZERO, |start| start.elapsed())
    }

    pub(super) fn last(&self) -> Option<LogId<u64>> {
        lock(&self.entries).last()
    }

    /// Returns the size of the entries after this one, or `None` if only the snapshot has some of them.
    pub(super) fn bytes_after(&self, last: Option<LogId<u64>>) -> Option<u64> {
        let entries = lock(&self.entries);
        let later = entries.by_index.range(last.map_or(0, |it| it.index + 1)..);
        (last >= entries.purged).then(|| later.map(|(_, entry)| encode(entry).len() as u64).sum())
    }

    /// Returns the last entry with a [`TRANSIENT`] command.
    pub(super) fn last_transient(&self) -> Option<LogId<u64>> {
        let entries = lock(&self.entries);
        entries.by_index.values().rfind(|it| dialect_of(it) == Some(TRANSIENT)).map(|it| it.log_id)
    }

    pub(super) fn is_unused(&self) -> bool {
        lock(&self.entries).is_unused()
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(
        &mut self,
        range: R,
    ) -> Stored<Vec<Entry<Types>>> {
        Ok(lock(&self.entries).by_index.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Stored<Vec<Entry<Types>>> {
        let (entries, mut bytes) = (lock(&self.entries), 0);
        let fitting = entries.by_index.range(start..end).take_while(|(_, entry)| {
            let has_room = bytes < MESSAGE_BYTES;
            bytes += encode(entry).len();
            has_room
        });
        Ok(fitting.map(|(_, entry)| entry.clone()).collect())
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Stored<LogState<Types>> {
        let last_log_id = self.last();
        Ok(LogState { last_purged_log_id: lock(&self.entries).purged, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Stored<()> {
        // mingle 0.2 may open the file next, and it takes the vote as it is.
        self.write(Write::Vote(self.without_lead(*vote))).await?;
        lock(&self.entries).vote = Some(*vote);
        Ok(())
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote<u64>>> {
        Ok(lock(&self.entries).vote.map(|vote| self.without_lead(vote)))
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<Types>) -> Stored<()>
    where
        I: IntoIterator<Item = Entry<Types>> + Send,
    {
        let new = Vec::from_iter(entries);
        self.ahead.offer(self.last(), &new);
        self.write(Write::Append(new.clone())).await?;
        lock(&self.entries).by_index.extend(new.into_iter().map(|it| (it.log_id.index, it)));
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, first: LogId<u64>) -> Stored<()> {
        self.write(Write::Truncate(first.index)).await?;
        lock(&self.entries).by_index.split_off(&first.index);
        Ok(())
    }

    async fn purge(&mut self, last: LogId<u64>) -> Stored<()> {
        // openraft purges while it still installs a snapshot. A crash in between would lose both.
        self.state.await_snapshot(last).await?;
        self.write(Write::Purge(last)).await?;
        let mut entries = lock(&self.entries);
        entries.by_index = entries.by_index.split_off(&(last.index + 1));
        entries.purged = Some(last);
        Ok(())
    }
}
