use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use mingle::replication::{self, Replicator};
use mingle::{Item, Subscription};

use crate::Entry;

/// Follows the keys with a prefix: [`Store::watch`](crate::Store::watch). It is also a [`Stream`].
///
/// It reports the changes of this member's copy. Values that were replaced before this member pulled
/// them do not appear.
#[derive(Debug)]
pub struct Watch {
    replicator: Replicator,
    prefix: String,
    /// The entries at the start of `changes`, until they are read.
    snapshot: Option<Vec<Entry>>,
    changes: Subscription<replication::Change>,
}

/// One step of a [`Watch`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// All entries, ordered by key. It comes first and after each gap, and replaces all earlier steps.
    Snapshot(Vec<Entry>),
    /// A key has a new value.
    Put(Entry),
    /// A key was removed. The entry has its last value.
    Removed(Entry),
    /// The time to live of an entry is over.
    Expired(Entry),
    /// A write of this member lost to a later one that was made without knowing it.
    Lost {
        /// The entry that is discarded.
        ours: Entry,
        /// The entry that the key has instead.
        winner: Entry,
    },
    /// Changes were dropped, because more than 1024 or 16 MiB were waiting. A snapshot follows.
    Gap,
}

impl Watch {
    pub(crate) fn new(replicator: Replicator, prefix: String) -> Self {
        let mut replica = replicator.lock();
        let changes = replica.watch(&prefix);
        let snapshot = replica.list(&prefix).map(|item| Entry::new(item, replica.now())).collect();
        drop(replica);
        Self { replicator, prefix, snapshot: Some(snapshot), changes }
    }

    /// Waits for the next change. Returns `None` when the store is closed.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Change> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    fn convert(&mut self, next: Item<replication::Change>) -> Change {
        use replication::Change::{Expired, Lost, Put, Removed};
        let now = self.replicator.lock().now();
        match next {
            Item::Item(Put(item)) => Change::Put(Entry::new(&item, now)),
            Item::Item(Removed(item)) => Change::Removed(Entry::new(&item, now)),
            Item::Item(Expired(item)) => Change::Expired(Entry::new(&item, now)),
            Item::Item(Lost { ours, winner }) => {
                Change::Lost { ours: Entry::new(&ours, now), winner: Entry::new(&winner, now) }
            }
            // A new snapshot also covers a kind of change that this version does not know.
            Item::Gap { .. } | Item::Item(_) => {
                *self = Self::new(self.replicator.clone(), std::mem::take(&mut self.prefix));
                Change::Gap
            }
        }
    }
}

impl Stream for Watch {
    type Item = Change;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Change>> {
        if let Some(entries) = self.snapshot.take() {
            return Poll::Ready(Some(Change::Snapshot(entries)));
        }
        let next = ready!(Pin::new(&mut self.changes).poll_next(context));
        Poll::Ready(next.map(|next| self.convert(next)))
    }
}
