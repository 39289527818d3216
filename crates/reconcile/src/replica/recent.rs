//! This run's writes since the last message of a peer.
//!
//! A machine that is reverted to a snapshot learns that from the next message. Only the writes
//! since the message before can have reused numbers.

use std::collections::BTreeMap;

use super::Replica;
use crate::{Digest, Id, Writer, delta};

#[derive(Clone, Debug, Default)]
pub(super) struct Recent {
    /// For each writer, the write before the recent ones, and the checksums of the first of those.
    writers: BTreeMap<Writer, (Id, Vec<Option<u64>>)>,
}

/// A node without peers must not remember all its writes.
const MAX_CHECKSUMS: usize = 256;

impl Recent {
    pub(super) fn add(&mut self, id: Id) {
        let before = id.writer.at(id.number - 1);
        let (_, checksums) = self.writers.entry(id.writer).or_insert((before, Vec::new()));
        if checksums.len() < MAX_CHECKSUMS {
            checksums.push(None);
        }
    }

    /// Notes the checksum of the item that a write has created, or 0 for a removal.
    pub(super) fn describe(&mut self, id: Id, checksum: u64) {
        if let Some(place) = self.place(id)
            && let Some(slot) = self.writers.get_mut(&id.writer).and_then(|it| it.1.get_mut(place))
        {
            *slot = Some(checksum);
        }
    }

    pub(super) fn checksum(&self, id: Id) -> Option<u64> {
        *self.writers.get(&id.writer)?.1.get(self.place(id)?)?
    }

    pub(super) fn contains(&self, id: Id) -> bool {
        self.place(id).is_some()
    }

    fn place(&self, id: Id) -> Option<usize> {
        let (before, _) = self.writers.get(&id.writer)?;
        id.number.checked_sub(before.number + 1)?.try_into().ok()
    }

    /// Returns the write before the recent ones, for each writer that has some.
    pub(super) fn bases(&self) -> impl Iterator<Item = Id> {
        self.writers.values().map(|&(before, _)| before)
    }
}

impl Replica {
    /// Returns `true` if this run has written since [`Replica::trust_recent_writes`].
    #[must_use]
    pub fn has_recent_writes(&self) -> bool {
        !self.recent.writers.is_empty()
    }

    /// Declares that the writes so far have not reused a number, because a peer's clock still agrees.
    pub fn trust_recent_writes(&mut self) {
        self.recent.writers.clear();
    }

    /// Returns a digest without the recent writes. Its answer shows what a peer has under their numbers.
    #[must_use]
    pub fn trusted_digest(&self) -> Digest {
        self.seen.earlier_digest(self.recent.bases())
    }

    /// Returns `true` if a delta begins with writes whose numbers this replica has seen.
    #[must_use]
    pub fn overlaps(&self, delta: &[u8]) -> bool {
        delta::base(delta).is_ok_and(|base| base < self.seen.last(base.writer))
    }
}
