use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use futures_core::Stream;
use mingle::replication::{self, Replicator};
use mingle::{Item, Subscription};

use crate::Entry;

/// Follows the keys with a prefix: [`Store::watch`](crate::Store::watch) and
/// [`Store::follow`](crate::Store::follow). It is also a [`Stream`].
///
/// It reports the changes of this member's copy. Values that were replaced before this member pulled
/// them do not appear.
#[derive(Debug)]
pub struct Watch {
    replicator: Replicator,
    prefix: String,
    start: Start,
    changes: Subscription<replication::Change>,
}

/// The way in which a watch reports the entries that exist. It has `None` when that is done.
#[derive(Debug)]
enum Start {
    /// The entries at the start of the changes.
    Snapshot(Option<Vec<Entry>>),
    /// The last key that was reported.
    Listing(Option<Arc<str>>),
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
    /// Changes were dropped, because more than 1024 or 16 MiB were waiting. All entries follow.
    Gap,
    /// The steps since the start or the last gap add up to all present entries. Only
    /// [`Store::follow`](crate::Store::follow) reports this.
    Ready,
}

impl Watch {
    pub(crate) fn with_snapshot(replicator: Replicator, prefix: String) -> Self {
        let mut replica = replicator.lock();
        let changes = replica.watch(&prefix);
        let snapshot = replica.list(&prefix).map(|item| Entry::new(item, replica.now())).collect();
        drop(replica);
        Self { replicator, prefix, start: Start::Snapshot(Some(snapshot)), changes }
    }

    pub(crate) fn with_listing(replicator: Replicator, prefix: String) -> Self {
        let changes = replicator.lock().follow(&prefix);
        Self { replicator, prefix, start: Start::Listing(Some("".into())), changes }
    }

    /// Waits for the next change. Returns `None` when the store is closed.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Change> {
        std::future::poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }

    /// Returns the next step of a listing that has reported the keys up to `last`.
    fn list(&mut self, last: &str) -> Change {
        // While the store is locked, no change can slip in between the queue and the next entry.
        let mut replica = self.replicator.lock();
        replica.publish_changes();
        let context = &mut Context::from_waker(Waker::noop());
        while let Poll::Ready(Some(next)) = Pin::new(&mut self.changes).poll_next(context) {
            let is_covered = matches!(&next, Item::Item(change)
                if *change.item().key > *last && !matches!(change, replication::Change::Lost { .. }));
            if !is_covered {
                drop(replica);
                return self.convert(next);
            }
        }
        let next = replica.list_after(&self.prefix, last).next();
        self.start = Start::Listing(next.map(|item| Arc::clone(&item.key)));
        next.map_or(Change::Ready, |item| Change::Put(Entry::new(item, replica.now())))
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
                let begin = match self.start {
                    Start::Snapshot(_) => Self::with_snapshot,
                    Start::Listing(_) => Self::with_listing,
                };
                *self = begin(self.replicator.clone(), std::mem::take(&mut self.prefix));
                Change::Gap
            }
        }
    }
}

impl Stream for Watch {
    type Item = Change;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Change>> {
        let first = match &mut self.start {
            Start::Snapshot(entries) => entries.take().map(Change::Snapshot),
            Start::Listing(last) => last.clone().map(|last| self.list(&last)),
        };
        if first.is_some() {
            return Poll::Ready(first);
        }
        let next = ready!(Pin::new(&mut self.changes).poll_next(context));
        Poll::Ready(next.map(|next| self.convert(next)))
    }
}
