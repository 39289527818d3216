//! The encoding of the writes that a replica lacks.
//!
//! A delta has one part for each writer:
//!
//! 1. The last write that the receiver has, and the number of further ones.
//! 2. The node and the topic, if the receiver has no write of this writer.
//! 3. The items, and a 0. Each has its number, stamp, milliseconds left plus 1 (0 for no expiry),
//!    key and value. Number and stamp are differences from the item before.
//! 4. The intervals that these writes removed, and a 0. Each has the difference from the cause before
//!    plus 1, the index of its writer, its first number, and the count of further numbers. The
//!    writer itself follows its index the first time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mingle_proto::Instant;

use crate::clock::millis;
use crate::codec::{Malformed, Reader, put_bytes, put_number, put_word};
use crate::removed::Interval;
use crate::{Id, Item, MAX_WRITERS, Origin, Replica, Stamp, Writer};

/// The reason why a delta was refused. The replica is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MergeError {
    /// The delta is invalid, or was made for a replica that has seen more.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The delta has far more bytes than the limit allows, or too many writers.
    #[error("a peer has far more data than the limit allows; give all peers the same limit")]
    TooLarge,
}

/// The contents of a delta that are new to a replica.
#[derive(Default)]
pub(crate) struct Delta {
    pub(crate) heads: Vec<(Id, Arc<Origin>)>,
    pub(crate) items: Vec<Item>,
    pub(crate) removed: Vec<Interval>,
}

/// Encodes all writes after those in `lacking`. Stops early if they take more than `room` bytes.
pub(crate) fn encode(replica: &Replica, lacking: &[Id], room: usize) -> Option<Vec<u8>> {
    let (mut bytes, mut writers) = (Vec::new(), BTreeMap::new());
    let out = &mut bytes;
    let fits = |length: usize| (length <= room).then_some(());
    for &after in lacking {
        after.encode(out);
        put_number(replica.seen().last(after.writer).number - after.number, out);
        if let Some(origin) = replica.origin(after.writer).filter(|_| after.number == 0) {
            put_bytes(origin.node.as_bytes(), out);
            put_bytes(origin.topic.as_bytes(), out);
        }
        let (mut number, mut stamp) = (after.number, 0);
        for item in replica.after(after) {
            fits(out.len() + item.value.len())?;
            put_number(item.id.number - number, out);
            put_number(item.stamp.0.wrapping_sub(stamp), out);
            let left = item.expires.map(|at| millis(at.since(replica.now().instant)));
            put_number(left.map_or(0, |left| left + 1), out);
            put_bytes(item.key.as_bytes(), out);
            put_bytes(&item.value, out);
            (number, stamp) = (item.id.number, item.stamp.0);
        }
        out.push(0);
        number = after.number;
        for Interval { first, last, cause } in replica.removed.caused_after(after) {
            fits(out.len())?;
            put_number(cause.number - number + 1, out);
            let next = writers.len() as u64;
            let index = *writers.entry(first.writer).or_insert(next);
            put_number(index, out);
            if index == next {
                put_word(first.writer.0, out);
            }
            put_number(first.number, out);
            put_number(last.number - first.number, out);
            number = cause.number;
        }
        out.push(0);
        fits(out.len())?;
    }
    Some(bytes)
}

/// Decodes a delta that was encoded `age` ago. Its contents may take `room` bytes of memory.
pub(crate) fn decode(
    replica: &Replica,
    bytes: &[u8],
    age: Duration,
    room: usize,
) -> Result<Delta, MergeError> {
    let (reader, delta) = (Reader::new(bytes), Delta::default());
    let mut decoder = Decoder { replica, reader, age, room, writers: Vec::new(), delta };
    let (mut heads, mut writers) = (BTreeMap::new(), replica.seen().writers());
    while !decoder.reader.rest().is_empty() {
        let last = decoder.part()?;
        check(heads.insert(last.writer, last).is_none())?;
        let is_new = replica.origin(last.writer).is_none();
        writers += usize::from(is_new);
        // The node's own file has no limit, and known writers can always continue.
        if is_new && writers > MAX_WRITERS && room < usize::MAX {
            return Err(MergeError::TooLarge);
        }
    }
    let is_written = |id: Id| replica.seen().contains(id) || heads.get(&id.writer) >= Some(&id);
    check(decoder.delta.removed.iter().all(|interval| is_written(interval.last)))?;
    Ok(decoder.delta)
}

struct Decoder<'a> {
    replica: &'a Replica,
    reader: Reader<'a>,
    age: Duration,
    room: usize,
    /// The writers of intervals, by index.
    writers: Vec<Writer>,
    delta: Delta,
}

impl Decoder<'_> {
    /// Reads the part of one writer, and returns its last write.
    fn part(&mut self) -> Result<Id, MergeError> {
        let after = Id::decode(&mut self.reader)?;
        let last = after.plus(self.reader.number()?)?;
        check(after < last && self.replica.seen().contains(after))?;
        let origin = if after.number == 0 {
            Arc::new(Origin { node: self.name()?, topic: self.name()? })
        } else {
            Arc::clone(self.replica.origin(after.writer).ok_or(Malformed)?)
        };
        self.items(after, last, &origin)?;
        self.intervals(after, last)?;
        if !self.replica.seen().contains(last) {
            self.delta.heads.push((last, origin));
        }
        Ok(last)
    }

    fn name(&mut self) -> Result<Arc<str>, Malformed> {
        let name = self.reader.text()?;
        check(name.len() <= 255).map(|()| name.into())
    }

    fn items(&mut self, mut id: Id, last: Id, origin: &Arc<Origin>) -> Result<(), MergeError> {
        let mut stamp = Stamp::default();
        while let step @ 1.. = self.reader.number()? {
            id = id.plus(step)?;
            stamp = Stamp(stamp.0.wrapping_add(self.reader.number()?));
            let expires = self.expiry()?;
            let (key, value) = (self.reader.text()?, self.reader.bytes()?);
            check(id <= last && key.is_empty() != origin.topic.is_empty())?;
            // An item that was seen is either here, or was removed and must not return.
            if self.replica.seen().contains(id) {
                continue;
            }
            self.reserve(Item::size_of(key, value))?;
            let (key, value) = (key.into(), Bytes::copy_from_slice(value));
            let origin = Arc::clone(origin);
            self.delta.items.push(Item { id, stamp, origin, key, value, expires });
        }
        Ok(())
    }

    fn expiry(&mut self) -> Result<Option<Instant>, Malformed> {
        let left = self.reader.number()?.checked_sub(1).map(Duration::from_millis);
        Ok(left.map(|left| self.replica.now().instant + left.saturating_sub(self.age)))
    }

    fn intervals(&mut self, mut cause: Id, last_cause: Id) -> Result<(), MergeError> {
        while let step @ 1.. = self.reader.number()? {
            cause = cause.plus(step - 1)?;
            let index = self.reader.index()?;
            if index == self.writers.len() {
                self.writers.push(Writer(self.reader.word()?));
            }
            let writer = self.writers.get(index).ok_or(Malformed)?;
            let first = writer.at(0).plus(self.reader.number()?)?;
            let last = first.plus(self.reader.number()?)?;
            check(cause <= last_cause && first.number > 0)?;
            if !self.replica.seen().contains(cause) {
                self.reserve(Interval::SIZE)?;
                self.delta.removed.push(Interval { first, last, cause });
            }
        }
        Ok(())
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), MergeError> {
        self.room = self.room.checked_sub(bytes).ok_or(MergeError::TooLarge)?;
        Ok(())
    }
}

const fn check(is_valid: bool) -> Result<(), Malformed> {
    if is_valid { Ok(()) } else { Err(Malformed) }
}
