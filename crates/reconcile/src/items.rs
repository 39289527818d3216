//! The items of a replica, with indexes by number, key, alias and expiry.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Deref, RangeBounds};
use std::sync::Arc;

use mingle_proto::Instant;

use crate::{Id, Item, Writer};

#[derive(Clone, Debug, Default)]
pub(crate) struct Items {
    by_id: BTreeMap<Id, Arc<Item>>,
    by_key: BTreeMap<Arc<str>, Values>,
    /// Only messages.
    by_alias: BTreeSet<(Writer, Id)>,
    by_expiry: BTreeSet<(Instant, Id)>,
    bytes: usize,
    /// See [`Replica::content`](crate::Replica::content).
    content: u64,
    touched: Touched,
}

/// Keys that may have changed, each with the values that it had before.
type Touched = BTreeMap<Arc<str>, Values>;

/// The values of a key, ordered by stamp. Only concurrent writes leave more than one.
#[derive(Clone, Debug)]
pub(crate) enum Values {
    /// The usual case, which needs no allocation.
    One(Arc<Item>),
    Other(Box<[Arc<Item>]>),
}

impl Values {
    fn new(values: &[Arc<Item>]) -> Self {
        match values {
            [one] => Self::One(Arc::clone(one)),
            other => Self::Other(other.into()),
        }
    }
}

impl Deref for Values {
    type Target = [Arc<Item>];

    fn deref(&self) -> &[Arc<Item>] {
        match self {
            Self::One(one) => std::slice::from_ref(one),
            Self::Other(other) => other,
        }
    }
}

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

    pub(crate) const fn content(&self) -> u64 {
        self.content
    }

    pub(crate) fn range(
        &self,
        ids: impl RangeBounds<Id>,
    ) -> impl DoubleEndedIterator<Item = &Arc<Item>> {
        self.by_id.range(ids).map(|(_, item)| item)
    }

    pub(crate) fn get(&self, id: Id) -> Option<&Arc<Item>> {
        self.by_id.get(&id)
    }

    /// Returns the later items of the same writer.
    pub(crate) fn after(&self, id: Id) -> impl Iterator<Item = &Arc<Item>> {
        self.range((Bound::Excluded(id), Bound::Included(id.writer.at(u64::MAX))))
    }

    /// Returns the values of a key. The last one wins.
    pub(crate) fn values(&self, key: &str) -> &[Arc<Item>] {
        self.by_key.get(key).map_or(&[], Deref::deref)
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

    pub(crate) fn with_alias(&self, alias: Id) -> impl Iterator<Item = Id> {
        let from = self.by_alias.range((alias.writer, Id::MIN)..);
        from.take_while(move |(other, _)| *other == alias.writer).map(|&(_, id)| id)
    }

    pub(crate) fn first_to_expire(&self) -> Option<&Item> {
        self.by_expiry.first().map(|(_, id)| &*self.by_id[id])
    }

    /// Returns the checksum of the item.
    pub(crate) fn insert(&mut self, item: Arc<Item>) -> u64 {
        let checksum = self.toggle(&item);
        self.bytes += item.size();
        self.by_alias.extend(item.key.is_empty().then(|| (item.alias().writer, item.id)));
        self.by_expiry.extend(item.expires.map(|at| (at, item.id)));
        self.change(&item.key, |values| {
            let place = values.partition_point(|it| (it.stamp, it.id) < (item.stamp, item.id));
            values.insert(place, Arc::clone(&item));
        });
        self.by_id.insert(item.id, item);
        checksum
    }

    fn toggle(&mut self, item: &Item) -> u64 {
        let checksum = item.checksum();
        self.content ^= if item.expires.is_some() { checksum >> 32 } else { checksum << 32 };
        checksum
    }

    pub(crate) fn remove(&mut self, id: Id) -> Option<Arc<Item>> {
        let item = self.by_id.remove(&id)?;
        self.bytes -= item.size();
        self.toggle(&item);
        if item.key.is_empty() {
            self.by_alias.remove(&(item.alias().writer, id));
        }
        if let Some(at) = item.expires {
            self.by_expiry.remove(&(at, id));
        }
        self.change(&item.key, |values| values.retain(|other| other.id != id));
        Some(item)
    }

    fn change(&mut self, key: &Arc<str>, change: impl FnOnce(&mut Vec<Arc<Item>>)) {
        if key.is_empty() {
            return;
        }
        let entry = self.by_key.entry(Arc::clone(key));
        let mut values = match &entry {
            Entry::Occupied(old) => old.get().to_vec(),
            Entry::Vacant(_) => Vec::new(),
        };
        self.touched.entry(Arc::clone(key)).or_insert_with(|| Values::new(&values));
        change(&mut values);
        match entry {
            Entry::Occupied(old) if values.is_empty() => drop(old.remove()),
            Entry::Occupied(old) => *old.into_mut() = Values::new(&values),
            Entry::Vacant(_) if values.is_empty() => {}
            Entry::Vacant(new) => _ = new.insert(Values::new(&values)),
        }
    }

    /// Returns the keys that [`Items::take_touched`] will return.
    pub(crate) const fn touched(&self) -> &Touched {
        &self.touched
    }

    /// Returns the keys that were touched since the last call.
    pub(crate) fn take_touched(&mut self) -> Touched {
        std::mem::take(&mut self.touched)
    }
}
