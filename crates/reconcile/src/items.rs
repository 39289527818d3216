//! The items of a replica, with indexes by number, key and expiry.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use mingle_proto::Instant;

use crate::{Id, Item};

#[derive(Debug, Default)]
pub(crate) struct Items {
    by_id: BTreeMap<Id, Arc<Item>>,
    /// The values of each key, ordered by stamp. Only concurrent writes leave more than one.
    by_key: BTreeMap<Arc<str>, Vec<Arc<Item>>>,
    by_expiry: BTreeSet<(Instant, Id)>,
    bytes: usize,
    touched: Touched,
}

/// Keys that may have changed, each with the value that it had before.
type Touched = BTreeMap<Arc<str>, Option<Arc<Item>>>;

impl Items {
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn keys(&self) -> usize {
        self.by_key.len()
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn range(
        &self,
        ids: impl RangeBounds<Id>,
    ) -> impl DoubleEndedIterator<Item = &Arc<Item>> {
        self.by_id.range(ids).map(|(_, item)| item)
    }

    /// Returns the later items of the same writer.
    pub(crate) fn after(&self, id: Id) -> impl Iterator<Item = &Arc<Item>> {
        self.range((Bound::Excluded(id), Bound::Included(id.writer.at(u64::MAX))))
    }

    /// Returns the values of a key. The last one wins.
    pub(crate) fn values(&self, key: &str) -> &[Arc<Item>] {
        self.by_key.get(key).map_or(&[], Vec::as_slice)
    }

    /// Returns the values of each key that has this prefix, and comes after the key `after`.
    pub(crate) fn with_prefix(
        &self,
        prefix: &str,
        after: &str,
    ) -> impl Iterator<Item = &[Arc<Item>]> {
        let start = if after < prefix { Bound::Included(prefix) } else { Bound::Excluded(after) };
        let from = self.by_key.range::<str, _>((start, Bound::Unbounded));
        from.take_while(move |(key, _)| key.starts_with(prefix)).map(|(_, values)| &values[..])
    }

    pub(crate) fn first_to_expire(&self) -> Option<&Item> {
        self.by_expiry.first().map(|(_, id)| &*self.by_id[id])
    }

    pub(crate) fn insert(&mut self, item: Item) {
        let item = Arc::new(item);
        self.bytes += item.size();
        self.by_expiry.extend(item.expires.map(|at| (at, item.id)));
        if !item.key.is_empty() {
            let values = self.by_key.entry(Arc::clone(&item.key)).or_default();
            self.touched.entry(Arc::clone(&item.key)).or_insert_with(|| values.last().cloned());
            let place = values.partition_point(|it| (it.stamp, it.id) < (item.stamp, item.id));
            values.reserve_exact(1);
            values.insert(place, Arc::clone(&item));
        }
        self.by_id.insert(item.id, item);
    }

    pub(crate) fn remove(&mut self, id: Id) {
        let Some(item) = self.by_id.remove(&id) else { return };
        self.bytes -= item.size();
        if let Some(at) = item.expires {
            self.by_expiry.remove(&(at, id));
        }
        let Some(values) = self.by_key.get_mut(&item.key) else { return };
        self.touched.entry(Arc::clone(&item.key)).or_insert_with(|| values.last().cloned());
        values.retain(|other| other.id != id);
        if values.is_empty() {
            self.by_key.remove(&item.key);
        }
    }

    /// Returns the keys that were touched since the last call.
    pub(crate) fn take_touched(&mut self) -> Touched {
        std::mem::take(&mut self.touched)
    }
}
