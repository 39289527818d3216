//! The log for openraft. It reads from memory, and syncs each change to the file first.

use std::ops::RangeBounds;
use std::sync::{Arc, Mutex};

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{Entry, LogId, LogState, RaftLogReader, StorageError, Vote};

use super::Types;
use super::disk::{Disk, Entries, Write};
use super::state::State;
use crate::node::lock;

#[derive(Clone)]
pub(super) struct Log {
    disk: Disk,
    entries: Arc<Mutex<Entries>>,
    state: State,
}

pub(super) type Stored<T> = Result<T, StorageError<u64>>;

impl Log {
    pub(super) fn new(disk: &Disk, entries: Entries, state: &State) -> Self {
        Self { disk: disk.clone(), entries: Arc::new(Mutex::new(entries)), state: state.clone() }
    }

    pub(super) fn last(&self) -> Option<LogId<u64>> {
        let entries = lock(&self.entries);
        entries.by_index.last_key_value().map(|(_, entry)| entry.log_id).or(entries.purged)
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(
        &mut self,
        range: R,
    ) -> Stored<Vec<Entry<Types>>> {
        Ok(lock(&self.entries).by_index.range(range).map(|(_, entry)| entry.clone()).collect())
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
        self.disk.write(Write::Vote(*vote)).await?;
        lock(&self.entries).vote = Some(*vote);
        Ok(())
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote<u64>>> {
        Ok(lock(&self.entries).vote)
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<Types>) -> Stored<()>
    where
        I: IntoIterator<Item = Entry<Types>> + Send,
    {
        let new = Vec::from_iter(entries);
        self.disk.write(Write::Append(new.clone())).await?;
        lock(&self.entries).by_index.extend(new.into_iter().map(|it| (it.log_id.index, it)));
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, first: LogId<u64>) -> Stored<()> {
        self.disk.write(Write::Truncate(first.index)).await?;
        lock(&self.entries).by_index.split_off(&first.index);
        Ok(())
    }

    async fn purge(&mut self, last: LogId<u64>) -> Stored<()> {
        // openraft purges while it still installs a snapshot. A crash in between would lose both.
        self.state.await_snapshot(last).await?;
        self.disk.write(Write::Purge(last)).await?;
        let mut entries = lock(&self.entries);
        entries.by_index = entries.by_index.split_off(&(last.index + 1));
        entries.purged = Some(last);
        Ok(())
    }
}
