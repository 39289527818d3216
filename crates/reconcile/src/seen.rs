//! The numbers that a replica has seen, and their digest.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Buf;

use crate::codec::{Malformed, Reader, get_number, get_word, put_number, put_word};

/// The most writers that a replica knows.
pub const MAX_WRITERS: usize = 1 << 21;
/// The highest number of a write.
pub(crate) const MAX_NUMBER: u64 = 1 << 44;
/// The most writes of all writers. Own writes beyond it cannot make the count overflow.
pub(crate) const MAX_COUNT: u64 = 1 << 63;
const FAMILY: u64 = u64::MAX << 40;

/// A random number for one sequence of writes.
///
/// A node chooses new ones in each run. No number is then used twice, even if the disk loses writes
/// or an operator restores a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Writer(pub(crate) u64);

/// Identifies a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Id {
    /// The writer.
    pub writer: Writer,
    /// The position among its writes, from 1. The number 0 stands for no write.
    pub number: u64,
}

impl Writer {
    /// Returns the write with this number.
    #[must_use]
    pub const fn at(self, number: u64) -> Id {
        Id { writer: self, number }
    }

    /// Returns the bits that it shares with each writer that repeats its messages after a repair.
    pub(crate) const fn family(self) -> u64 {
        self.0 & FAMILY
    }

    /// Returns another writer of the same family.
    pub(crate) const fn relative(self, random: u64) -> Self {
        Self(self.family() | (random & !FAMILY))
    }
}

impl Id {
    pub(crate) const MIN: Self = Writer(0).at(0);

    /// Appends the writer as a word, and the number.
    pub fn encode(self, out: &mut Vec<u8>) {
        put_word(self.writer.0, out);
        put_number(self.number, out);
    }

    /// Reads an id.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Self::get(&mut reader.0)
    }

    /// Reads an id from bytes that may be in pieces.
    pub fn get(bytes: &mut (impl Buf + ?Sized)) -> Result<Self, Malformed> {
        Writer(get_word(bytes)?).at(0).plus(get_number(bytes)?)
    }

    /// Returns a later write of the same writer.
    pub(crate) fn plus(self, steps: u64) -> Result<Self, Malformed> {
        let number = self.number.saturating_add(steps);
        if number <= MAX_NUMBER { Ok(self.writer.at(number)) } else { Err(Malformed) }
    }

    pub(crate) const fn hash(self) -> u64 {
        if self.number == 0 { 0 } else { mix(mix(self.writer.0).wrapping_add(self.number)) }
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{}", self.writer.0, self.number)
    }
}

/// Scrambles a number with SplitMix64. Digests depend on it, so it never changes.
#[must_use]
pub const fn mix(number: u64) -> u64 {
    let mut mixed = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// The writes that a replica has seen: for each writer, the interval from 1 to a last number.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    writers: BTreeMap<Writer, Head>,
    /// The last write of each writer, by the count at which it was seen.
    recent: BTreeMap<u64, Id>,
    count: u64,
    hash: u64,
}

#[derive(Clone, Copy, Debug)]
struct Head {
    last: u64,
    /// The key in [`Seen::recent`].
    count: u64,
}

impl Seen {
    /// Returns the number of writes. It rises with every change.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// Returns the number of writers.
    #[must_use]
    pub fn writers(&self) -> usize {
        self.writers.len()
    }

    /// Returns the last write of a writer.
    #[must_use]
    pub fn last(&self, writer: Writer) -> Id {
        writer.at(self.writers.get(&writer).map_or(0, |head| head.last))
    }

    /// Returns `true` if the write was seen.
    #[must_use]
    pub fn contains(&self, id: Id) -> bool {
        id <= self.last(id.writer)
    }

    /// Adds a write, and all earlier ones of its writer.
    pub fn extend_to(&mut self, id: Id) {
        let before = self.last(id.writer);
        if id <= before {
            return;
        }
        self.count += id.number - before.number;
        self.hash ^= before.hash() ^ id.hash();
        let head = Head { last: id.number, count: self.count };
        if let Some(old) = self.writers.insert(id.writer, head) {
            self.recent.remove(&old.count);
        }
        self.recent.insert(self.count, id);
    }

    /// Returns the last write of each writer that has changed since this count, oldest first. Each
    /// comes with the count at which it was seen.
    pub fn since(&self, count: u64) -> impl Iterator<Item = (u64, Id)> {
        self.recent.range(count + 1..).map(|(&count, &id)| (count, id))
    }

    /// Returns a digest that lists all writers.
    #[must_use]
    pub fn whole_digest(&self) -> Digest {
        self.digest(usize::MAX)
    }

    /// Returns the whole digest of a replica that has these writers only up to the given writes.
    pub(crate) fn earlier_digest(&self, earlier: impl Iterator<Item = Id>) -> Digest {
        let mut digest = self.whole_digest();
        for id in earlier {
            let last = self.last(id.writer);
            digest.count -= last.number - id.number;
            digest.hash ^= last.hash() ^ id.hash();
            digest.listed.insert(id.writer, id.number);
        }
        digest
    }

    /// Returns a digest that lists the `most` writers that changed last.
    #[must_use]
    pub fn digest(&self, most: usize) -> Digest {
        self.digest_of(self.latest().take(most).map(|id| id.writer))
    }

    /// Returns a digest with up to `most` writers, from which the sender of `theirs` can probably
    /// compute the difference.
    #[must_use]
    pub fn digest_for(&self, theirs: &Digest, most: usize) -> Digest {
        if self.rest(theirs) == theirs.rest() {
            self.digest_of(self.differing(theirs).take(most))
        } else {
            self.full_digest_for(theirs, most)
        }
    }

    /// Returns a digest with `most` writers: those of `theirs` that differ, and those that changed last.
    #[must_use]
    pub fn full_digest_for(&self, theirs: &Digest, most: usize) -> Digest {
        let candidates = self.differing(theirs).chain(self.latest().map(|id| id.writer));
        let mut listed = BTreeSet::new();
        self.digest_of(candidates.filter(|&it| listed.insert(it)).take(most))
    }

    fn latest(&self) -> impl Iterator<Item = Id> {
        self.recent.values().rev().copied()
    }

    fn differing(&self, theirs: &Digest) -> impl Iterator<Item = Writer> {
        theirs.heads().filter(|&id| id != self.last(id.writer)).map(|id| id.writer)
    }

    fn digest_of(&self, writers: impl Iterator<Item = Writer>) -> Digest {
        let listed = writers.map(|writer| (writer, self.last(writer).number)).collect();
        Digest { count: self.count, hash: self.hash, listed }
    }

    /// Returns `true` if the digest's sender has seen the same writes.
    #[must_use]
    pub const fn agrees_with(&self, theirs: &Digest) -> bool {
        self.hash == theirs.hash
    }

    /// Returns `true` if the digest shows that its sender has a write that is missing here. If two
    /// replicas differ, that is true for at least one of them.
    #[must_use]
    pub fn is_behind(&self, theirs: &Digest) -> bool {
        !self.agrees_with(theirs)
            && (theirs.count >= self.count || theirs.heads().any(|id| !self.contains(id)))
    }

    /// Returns the last write that the digest's sender has, for each writer of which it lacks some.
    /// Returns `None` if the digest does not list enough writers for that.
    #[must_use]
    pub fn lacking(&self, theirs: &Digest) -> Option<Vec<Id>> {
        let mut lacking = Vec::from_iter(theirs.heads());
        let (mut ours, rest) = (self.rest(theirs), theirs.rest());
        // The sender cannot list the writers of which it has never heard. They are among the latest here.
        let mut unlisted = self.latest().filter(|id| !theirs.listed.contains_key(&id.writer));
        while ours.count > rest.count {
            let last = unlisted.next()?;
            ours = ours.without(last);
            lacking.push(last.writer.at(0));
        }
        if ours != rest {
            return None;
        }
        lacking.retain(|&id| id < self.last(id.writer));
        // In this order, a node's earlier run comes before its later one.
        lacking.sort_by_cached_key(|id| self.writers[&id.writer].count);
        Some(lacking)
    }

    /// Sums up the writes of the writers that a digest does not list.
    fn rest(&self, theirs: &Digest) -> Sum {
        let listed = theirs.heads().map(|id| self.last(id.writer));
        listed.fold(Sum { count: self.count, hash: self.hash }, Sum::without)
    }
}

/// The count and the hash of the writes of some writers.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Sum {
    count: u64,
    hash: u64,
}

impl Sum {
    const fn without(self, last: Id) -> Self {
        Self { count: self.count.saturating_sub(last.number), hash: self.hash ^ last.hash() }
    }
}

/// A summary of [`Seen`]: the intervals of some writers, and a hash over all of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Digest {
    count: u64,
    hash: u64,
    listed: BTreeMap<Writer, u64>,
}

impl Digest {
    /// The most bytes that a listed writer takes.
    pub const BYTES_PER_WRITER: usize = 15;

    /// Returns the number of writes that the sender has seen.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// Returns the number of listed writers.
    #[must_use]
    pub fn writers(&self) -> usize {
        self.listed.len()
    }

    /// Appends the digest.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_number(self.count, out);
        put_word(self.hash, out);
        put_number(self.listed.len() as u64, out);
        self.heads().for_each(|id| id.encode(out));
    }

    /// Reads a digest.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (count, hash, length) = (reader.number()?, reader.word()?, reader.index()?);
        if length > MAX_WRITERS {
            return Err(Malformed);
        }
        let heads = (0..length).map(|_| Id::decode(reader).map(|id| (id.writer, id.number)));
        Ok(Self { count, hash, listed: heads.collect::<Result<_, _>>()? })
    }

    fn heads(&self) -> impl Iterator<Item = Id> {
        self.listed.iter().map(|(writer, &last)| writer.at(last))
    }

    /// Sums up the writes of the writers that are not listed.
    fn rest(&self) -> Sum {
        self.heads().fold(Sum { count: self.count, hash: self.hash }, Sum::without)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Returns the same writes as intervals and as a plain set.
    fn both(writes: &[(u64, u64)]) -> (Seen, BTreeSet<Id>) {
        let (mut seen, mut set) = (Seen::default(), BTreeSet::new());
        for &(writer, last) in writes {
            seen.extend_to(Writer(writer).at(last));
            set.extend((1..=last).map(|number| Writer(writer).at(number)));
        }
        (seen, set)
    }

    fn writes(most: usize) -> impl Strategy<Value = Vec<(u64, u64)>> {
        vec((0..12_u64, 0..9_u64), 0..most)
    }

    proptest! {
        #[test]
        fn a_digest_gives_the_difference_of_plain_sets_or_no_answer(
            common in writes(20), ours in writes(4), theirs in writes(4), most in 0..14_usize,
        ) {
            let (a, set_a) = both(&[common.clone(), ours].concat());
            let (b, set_b) = both(&[common, theirs].concat());
            prop_assert_eq!(a.count(), set_a.len() as u64);
            prop_assert!(a.lacking(&b.whole_digest()).is_some());
            for digest in [b.digest(most), b.digest_for(&a.digest(2), most), b.whole_digest()] {
                let mut bytes = Vec::new();
                digest.encode(&mut bytes);
                prop_assert_eq!(&Digest::decode(&mut Reader::new(&bytes))?, &digest);
                prop_assert!(!(a.is_behind(&digest) && set_b.is_subset(&set_a)));
                prop_assert_eq!(a.is_behind(&digest) || b.is_behind(&a.digest(0)), set_a != set_b);
                let Some(lacking) = a.lacking(&digest) else { continue };
                let after = |id: Id| {
                    (id.number + 1..=a.last(id.writer).number).map(move |n| id.writer.at(n))
                };
                let found: BTreeSet<Id> = lacking.into_iter().flat_map(after).collect();
                prop_assert_eq!(found, &set_a - &set_b);
            }
        }
    }

    #[test]
    fn one_new_write_among_many_writers_needs_a_digest_of_one() {
        let (b, _) = both(&(0..10_000).map(|writer| (writer, 3)).collect::<Vec<_>>());
        let mut a = b.clone();
        a.extend_to(Writer(77).at(4));
        let digest = b.digest_for(&a.digest(4), 64);
        assert_eq!(digest.listed.len(), 1);
        assert_eq!(a.lacking(&digest), Some(vec![Writer(77).at(3)]));
    }

    #[test]
    fn new_writers_need_no_place_in_a_digest_but_an_old_one_that_continues_does() {
        let (b, _) = both(&[(1, 3), (2, 3)]);
        let (mut a, _) = both(&[(1, 3), (2, 3), (9, 1), (8, 2)]);
        assert_eq!(a.lacking(&b.digest(0)), Some(vec![Writer(9).at(0), Writer(8).at(0)]));
        a.extend_to(Writer(1).at(4));
        assert_eq!(a.lacking(&b.digest(1)), None);
    }
}
