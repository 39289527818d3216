//! The intervals of numbers whose items were removed.

use std::collections::{BTreeMap, BTreeSet};

use crate::Id;

/// Removed numbers, as intervals that do not overlap.
///
/// A removal covers all numbers between the nearest items that remain, so it replaces the intervals
/// next to it. Their number thus depends on the items that exist, and not on those that were removed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Removed {
    /// The last number and the cause of each interval.
    by_first: BTreeMap<Id, (u64, Id)>,
    /// The cause and the first number of each interval.
    by_cause: BTreeSet<(Id, Id)>,
}

/// Consecutive numbers of one writer that have no item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Interval {
    pub(crate) first: Id,
    pub(crate) last: Id,
    /// The write that declared them removed. A replica that has seen it does not need the interval.
    pub(crate) cause: Id,
}

impl Interval {
    /// The bytes of memory that an interval takes.
    const SIZE: usize = 160;

    /// Returns the bytes that count for intervals. Each writer that is gone leaves one for ever, so that
    /// one belongs to the limit of writers instead.
    pub(crate) const fn bytes(intervals: usize, writers: usize) -> usize {
        intervals.saturating_sub(writers) * Self::SIZE
    }

    const fn of((&first, &(last, cause)): (&Id, &(u64, Id))) -> Self {
        Self { first, last: first.writer.at(last), cause }
    }
}

impl Removed {
    pub(crate) fn len(&self) -> usize {
        self.by_first.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Interval> {
        self.by_first.iter().map(Interval::of)
    }

    /// Returns the last interval that begins at this write or before it.
    fn up_to(&self, id: Id) -> Option<Interval> {
        self.by_first.range(..=id).next_back().map(Interval::of)
    }

    pub(crate) fn contains(&self, id: Id) -> bool {
        self.cause_of(id).is_some()
    }

    pub(crate) fn cause_of(&self, id: Id) -> Option<Id> {
        self.up_to(id).filter(|interval| interval.last >= id).map(|interval| interval.cause)
    }

    /// Adds an interval, and cuts it out of all others.
    pub(crate) fn insert(&mut self, new: Interval) {
        self.cut(new.first, new.last);
        self.add(new);
    }

    pub(crate) fn cut(&mut self, first: Id, last: Id) {
        let writer = first.writer;
        while let Some(old) = self.up_to(last)
            && old.last >= first
        {
            self.by_first.remove(&old.first);
            self.by_cause.remove(&(old.cause, old.first));
            if old.first < first {
                self.add(Interval { last: writer.at(first.number - 1), ..old });
            }
            if old.last > last {
                self.add(Interval { first: writer.at(last.number + 1), ..old });
            }
        }
    }

    fn add(&mut self, interval: Interval) {
        self.by_first.insert(interval.first, (interval.last.number, interval.cause));
        self.by_cause.insert((interval.cause, interval.first));
    }

    /// Returns the intervals that later writes of the same writer caused, in their order.
    pub(crate) fn caused_after(&self, id: Id) -> impl Iterator<Item = Interval> {
        let (from, to) = (id.writer.at(id.number + 1), id.writer.at(u64::MAX));
        let caused = self.by_cause.range((from, Id::MIN)..(to, Id::MIN));
        caused.map(|(_, first)| Interval::of((first, &self.by_first[first])))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::Writer;

    fn numbers(it: Interval) -> impl Iterator<Item = (Id, Id)> {
        (it.first.number..=it.last.number).map(move |number| (it.first.writer.at(number), it.cause))
    }

    proptest! {
        #[test]
        fn intervals_behave_like_a_plain_map(
            inserted in vec((0..3_u64, 1..30_u64, 0..8_u64, 1..9_u64), 0..30), after in 0..9_u64,
        ) {
            let (mut removed, mut plain) = (Removed::default(), BTreeMap::new());
            for (writer, first, more, cause) in inserted {
                let (first, last) = (Writer(writer).at(first), Writer(writer).at(first + more));
                let interval = Interval { first, last, cause: Writer(9).at(cause) };
                removed.insert(interval);
                plain.extend(numbers(interval));
            }
            let mut found: Vec<_> =
                removed.caused_after(Writer(9).at(after)).flat_map(numbers).collect();
            found.sort();
            plain.retain(|_, cause| cause.number > after);
            prop_assert_eq!(found, Vec::from_iter(plain));
        }
    }
}
