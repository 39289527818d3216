//! A note beside the file of a voter, which shows whether that file has gone back in time.
//!
//! The note is written after each commit and is not synced, so it costs almost nothing. A loss of
//! power can leave it behind the file, but never ahead.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use mingle::host::files::{File, Open};
use openraft::{LeaderId, LogId, Vote};

use super::format::{decode, encode};

/// The latest promise of a voter: the leader that it has voted for, and the length of the log that
/// it has from that leader. It never decreases, because only a later leader can delete entries.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    serde::Serialize,
    serde::Deserialize,
)]
pub(super) struct Promise(LeaderId<u64>, u64);

impl Promise {
    /// A promise that no file keeps.
    const BROKEN: Self = Self(LeaderId { term: u64::MAX, node_id: 0 }, 0);

    pub(super) const fn of_vote(vote: &Vote<u64>) -> Self {
        Self(vote.leader_id, 0)
    }

    pub(super) const fn of_entry(entry: &LogId<u64>) -> Self {
        Self(entry.leader_id, entry.index.saturating_add(1))
    }
}

pub(super) struct Mark {
    file: Arc<File>,
    voter: u64,
    promise: Promise,
}

impl Mark {
    /// Opens the mark of the voter with this id. One of another voter, or a damaged one, is empty.
    pub(super) fn open(beside: &Path, voter: u64) -> io::Result<Self> {
        let file = File::open(&beside.with_extension("mark"), Open::Update)?;
        let mut bytes = Vec::new();
        (&file).read_to_end(&mut bytes)?;
        let promise = match decode::<[(u64, Promise); 2]>(&bytes) {
            Ok([first, copy]) if first == copy && first.0 == voter => first.1,
            Ok(_) | Err(_) => Promise::default(),
        };
        Ok(Self { file: Arc::new(file), voter, promise })
    }

    pub(super) const fn promise(&self) -> Promise {
        self.promise
    }

    pub(super) fn raise(&mut self, promise: Promise) -> io::Result<()> {
        self.promise = self.promise.max(promise);
        self.file.rewind()?;
        (&*self.file).write_all(&encode(&[(self.voter, self.promise); 2]))
    }

    /// Writes the mark again, and returns its file, which then has something to sync.
    pub(super) fn touch(&mut self) -> io::Result<Arc<File>> {
        self.raise(self.promise).map(|()| Arc::clone(&self.file))
    }

    /// Records that the voter's file must never be used again.
    pub(super) fn condemn(&mut self) -> io::Result<()> {
        self.raise(Promise::BROKEN)?;
        self.file.sync_all()
    }
}
