//! Keeps the last items of a history in bounded memory.
//!
//! The agent uses it too. It may change with any version.

use std::collections::{BTreeMap, VecDeque};

/// An item of a [`Ring`], with the limits of that ring.
pub trait Kept {
    /// The most items.
    const MAX_ITEMS: usize;
    /// The most bytes of all items.
    const MAX_BYTES: usize = usize::MAX;

    /// Returns the kind. If all items have the same one, the ring has no gaps.
    fn kind(&self) -> &'static str {
        ""
    }

    /// Returns the bytes that count against the limit.
    fn bytes(&self) -> usize {
        0
    }
}

/// Makes room by dropping the oldest item of the most frequent kind, so that a flood of one kind does not
/// push out all others.
#[derive(Debug)]
pub struct Ring<T> {
    items: VecDeque<T>,
    bytes: usize,
    /// The number of items of each kind.
    counts: BTreeMap<&'static str, usize>,
}

impl<T: Kept> Ring<T> {
    /// Adds an item, and passes those to `dropped` that make room for it.
    pub fn push(&mut self, item: T, mut dropped: impl FnMut(T)) {
        self.bytes += item.bytes();
        *self.counts.entry(item.kind()).or_default() += 1;
        self.items.push_back(item);
        while self.items.len() > T::MAX_ITEMS || self.bytes > T::MAX_BYTES {
            let most = self.counts.iter().max_by_key(|&(_, count)| count).map(|(&kind, _)| kind);
            let oldest = self.items.iter().position(|item| Some(item.kind()) == most);
            dropped(self.remove(oldest.unwrap_or_default()));
        }
    }

    /// Returns the items, the oldest first.
    pub const fn items(&self) -> &VecDeque<T> {
        &self.items
    }

    pub(crate) fn remove(&mut self, index: usize) -> T {
        let item = self.items.remove(index).expect("the index was just found");
        self.bytes -= item.bytes();
        *self.counts.entry(item.kind()).or_default() -= 1;
        item
    }
}

impl<T> Default for Ring<T> {
    fn default() -> Self {
        Self { items: VecDeque::new(), bytes: 0, counts: BTreeMap::new() }
    }
}
