//! The encoding of the writes that a replica lacks.
//!
//! A delta begins with [`MARK`] and a version byte, unless it is empty or has version 1. It has one
//! part for each writer:
//!
//! 1. The last write that the receiver has, and the number of further ones.
//! 2. The node and the topic, if the receiver has no write of this writer.
//! 3. The items, and a 0. Each has its number, stamp, [`Life`], key and value. Number and stamp are
//!    differences from the item before. Version 1 has the milliseconds left plus 1 instead of the
//!    life, or 0 for no expiry.
//! 4. The intervals that these writes removed, and a 0. Each has the difference from the cause before
//!    plus 1, the index of its writer, its first number, and the count of further numbers. The
//!    writer itself follows its index the first time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut};
use mingle_proto::Instant;

use crate::clock::millis;
use crate::codec::{Malformed, get_number, get_word, put_bytes, put_number, put_word};
use crate::guess::{Guess, Life};
use crate::origins::Origins;
use crate::removed::Interval;
use crate::seen::MAX_COUNT;
use crate::{Encoded, Id, Item, MAX_WRITERS, Origin, Replica, Stamp, Writer};

/// Takes the place in which version 1 has its first writer, which is a random number.
const MARK: &[u8; 7] = b"\0delta\0";

/// A version of the encoding of deltas. A replica reads all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// The encoding of mingle 0.2. It leaves out [hidden](Replica::hidden) items, and passes guessed
    /// times on as exact ones.
    V1,
    /// The encoding since mingle 0.3.
    V2,
}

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
    pub(crate) items: Vec<Arc<Item>>,
    pub(crate) guesses: Vec<(Id, Guess)>,
    pub(crate) removed: Vec<Interval>,
    /// The sum of [`Item::size`].
    pub(crate) bytes: usize,
    /// The number of writers that the replica will have.
    pub(crate) writers: usize,
    /// Only set by [`decode_with_overlap`].
    pub(crate) overlap: Option<Overlap>,
}

/// The contents of a delta whose numbers a replica has seen.
#[derive(Default)]
pub(crate) struct Overlap {
    /// For each writer, the write after which its part begins, and the last write.
    pub(crate) parts: BTreeMap<Writer, (Id, Id)>,
    /// The items that the replica has too.
    pub(crate) shared: Vec<Id>,
    pub(crate) items: Vec<(Arc<Item>, Option<Guess>)>,
    pub(crate) removed: Vec<Interval>,
}

/// Consecutive writes of one writer, as one part of a delta.
#[derive(Clone, Copy)]
pub(crate) struct Span {
    /// The write that the receiver must have. The receiver also has all others up to `after`.
    pub(crate) base: Id,
    pub(crate) after: Id,
    pub(crate) last: Id,
}

/// Encodes all writes after those in `lacking`. Stops early if they take more than `room` bytes.
pub(crate) fn encode(
    replica: &Replica,
    lacking: &[Id],
    format: Format,
    room: usize,
) -> Option<Encoded> {
    let span = |&after: &Id| Span { base: after, after, last: replica.seen().last(after.writer) };
    encode_spans(replica, lacking.iter().map(span), format, room)
}

pub(crate) fn encode_spans(
    replica: &Replica,
    spans: impl ExactSizeIterator<Item = Span>,
    format: Format,
    room: usize,
) -> Option<Encoded> {
    let (mut delta, mut writers) = (Encoded::default(), BTreeMap::new());
    let fits = |delta: &Encoded| (delta.size() <= room).then_some(());
    if format == Format::V2 && spans.len() > 0 {
        delta.frame.extend(MARK.iter().chain(&[2]));
    }
    for Span { base, after, last: end } in spans {
        let out = &mut delta.frame;
        base.encode(out);
        put_number(end.number - base.number, out);
        if let Some(origin) = replica.origin(base.writer).filter(|_| base.number == 0) {
            put_bytes(origin.node.as_bytes(), out);
            put_bytes(origin.topic.as_bytes(), out);
        }
        let (mut number, mut stamp) = (base.number, 0);
        let hidden = replica.hidden.after(after).take_while(|_| format == Format::V2);
        for item in in_order(replica.after(after), hidden).take_while(|item| item.id <= end) {
            let out = &mut delta.frame;
            put_number(item.id.number - number, out);
            put_number(item.stamp.0.wrapping_sub(stamp), out);
            let left = |at: Instant| millis(at.since(replica.now().instant));
            match format {
                Format::V1 => put_number(item.expires.map_or(0, |at| left(at) + 1), out),
                Format::V2 => Life::encode(replica.life(item), out),
            }
            delta.put_content(item);
            fits(&delta)?;
            (number, stamp) = (item.id.number, item.stamp.0);
        }
        delta.frame.push(0);
        number = base.number;
        let intervals = replica.removed.caused_after(after).take_while(|it| it.cause <= end);
        for Interval { first, last, cause } in intervals {
            fits(&delta)?;
            let out = &mut delta.frame;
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
        delta.frame.push(0);
        fits(&delta)?;
    }
    Some(delta)
}

/// Merges two sequences that are ordered by id.
pub(crate) fn in_order<'a>(
    one: impl Iterator<Item = &'a Arc<Item>>,
    other: impl Iterator<Item = &'a Arc<Item>>,
) -> impl Iterator<Item = &'a Arc<Item>> {
    let (mut one, mut other) = (one.peekable(), other.peekable());
    std::iter::from_fn(move || {
        one.next_if(|item| other.peek().is_none_or(|next| item.id < next.id))
            .or_else(|| other.next())
    })
}

/// The place from which a delta comes.
#[derive(Clone, Copy)]
pub(crate) enum Source {
    /// A peer, which has encoded the delta at least this long ago.
    Peer(Duration),
    /// The node's own file, which has had the delta for this long.
    File(Duration),
}

/// Decodes a delta. It consumes the bytes as it goes, so that their pieces can be freed.
///
/// With `salvaged`, the delta may build on writes that were lost with a part of its file.
pub(crate) fn decode(
    replica: &Replica,
    bytes: &mut dyn Buf,
    source: Source,
    salvaged: Option<&Origins>,
) -> Result<Delta, MergeError> {
    decode_into(replica, bytes, source, salvaged, None)
}

/// Decodes the delta of a peer, including the writes that the replica has seen.
pub(crate) fn decode_with_overlap(
    replica: &Replica,
    bytes: &mut dyn Buf,
    age: Duration,
) -> Result<Delta, MergeError> {
    decode_into(replica, bytes, Source::Peer(age), None, Some(Overlap::default()))
}

/// Returns the write after which the first part of a delta begins.
pub(crate) fn base(mut bytes: &[u8]) -> Result<Id, Malformed> {
    let (_, first) = read_start(&mut bytes)?;
    Id::get(&mut first.as_slice().chain(bytes))
}

fn decode_into(
    replica: &Replica,
    bytes: &mut dyn Buf,
    source: Source,
    salvaged: Option<&Origins>,
    overlap: Option<Overlap>,
) -> Result<Delta, MergeError> {
    let (format, first) = read_start(bytes)?;
    let bytes = &mut first.as_slice().chain(bytes);
    let (writers, delta) =
        (Vec::new(), Delta { writers: replica.seen().writers(), overlap, ..Delta::default() });
    let mut decoder = Decoder { replica, bytes, format, source, salvaged, writers, delta };
    let (mut heads, mut count) = (BTreeMap::new(), replica.seen().count());
    while decoder.bytes.has_remaining() {
        let last = decoder.part()?;
        check(heads.insert(last.writer, last.number).is_none())?;
        let new = last.number.saturating_sub(replica.seen().last(last.writer).number);
        count = count.saturating_add(new);
        let is_new = replica.origin(last.writer).is_none();
        decoder.delta.writers += usize::from(is_new);
        // The node's own file has no limit, and known writers can always continue.
        let has_too_many = is_new && decoder.delta.writers > MAX_WRITERS;
        if (has_too_many || count > MAX_COUNT) && matches!(source, Source::Peer(_)) {
            return Err(MergeError::TooLarge);
        }
    }
    let is_written =
        |id: Id| replica.seen().contains(id) || heads.get(&id.writer) >= Some(&id.number);
    let overlapping = decoder.delta.overlap.iter().flat_map(|overlap| &overlap.removed);
    let mut removed = decoder.delta.removed.iter().chain(overlapping);
    check(salvaged.is_some() || removed.all(|it| is_written(it.last)))?;
    Ok(decoder.delta)
}

/// Returns the version, and the bytes of the first part that were read to find it.
fn read_start(bytes: &mut dyn Buf) -> Result<(Format, Vec<u8>), Malformed> {
    let mut first = Vec::new();
    first.put(bytes.take(MARK.len() + 1));
    match first.strip_prefix(MARK) {
        Some([2]) => Ok((Format::V2, Vec::new())),
        Some(_) => Err(Malformed),
        None => Ok((Format::V1, first)),
    }
}

struct Decoder<'a> {
    replica: &'a Replica,
    bytes: &'a mut dyn Buf,
    format: Format,
    source: Source,
    salvaged: Option<&'a Origins>,
    /// The writers of intervals, by index.
    writers: Vec<Writer>,
    delta: Delta,
}

impl Decoder<'_> {
    /// Reads the part of one writer, and returns its last write.
    fn part(&mut self) -> Result<Id, MergeError> {
        let after = Id::get(self.bytes)?;
        let last = after.plus(self.number()?)?;
        check(after < last && (self.replica.seen().contains(after) || self.salvaged.is_some()))?;
        let origin = if after.number == 0 {
            Arc::new(Origin { node: self.name()?, topic: self.name()? })
        } else if let Some(origin) = self.replica.origin(after.writer) {
            Arc::clone(origin)
        } else {
            // Entries can do without the name of their writer, but messages need their topic.
            let unknown = || Arc::new(Origin { node: "".into(), topic: "".into() });
            self.salvaged.ok_or(Malformed)?.get(after.writer).cloned().unwrap_or_else(unknown)
        };
        self.items(after, last, &origin)?;
        self.intervals(after, last)?;
        if let Some(overlap) = &mut self.delta.overlap {
            overlap.parts.insert(last.writer, (after, last));
        }
        if !self.replica.seen().contains(last) {
            self.delta.heads.push((last, origin));
        }
        Ok(last)
    }

    fn name(&mut self) -> Result<Arc<str>, Malformed> {
        let name = self.text()?;
        check(name.len() <= 255).map(|()| name)
    }

    fn items(&mut self, mut id: Id, last: Id, origin: &Arc<Origin>) -> Result<(), MergeError> {
        let (mut stamp, now) = (Stamp::default(), self.replica.now().instant);
        while let step @ 1.. = self.number()? {
            id = id.plus(step)?;
            stamp = Stamp(stamp.0.wrapping_add(self.number()?));
            let life = self.life()?;
            let (key, value) = (self.text()?, self.content()?);
            check(id <= last && key.is_empty() != origin.topic.is_empty())?;
            // An item that was seen is either here, or was removed and must not return.
            if self.replica.seen().contains(id) && self.delta.overlap.is_none() {
                continue;
            }
            let (mut expires, mut guessed) =
                (life.map(|life| self.replica.now().after(life.left)), None);
            if let Some((latest, downtime)) = expires.zip(life.and_then(|life| life.downtime)) {
                let is_own = matches!((self.source, self.format), (Source::File(_), Format::V2));
                let guess = Guess { latest, downtime, own: if is_own { downtime } else { 0 } };
                (expires, guessed) = (Some(guess.expiry(now)), Some(guess));
            }
            let (origin, value) = (Arc::clone(origin), value.into());
            self.keep(Item { id, stamp, origin, key, value, expires }, guessed)?;
        }
        Ok(())
    }

    fn keep(&mut self, item: Item, guess: Option<Guess>) -> Result<(), MergeError> {
        let (replica, size) = (self.replica, item.size());
        let is_same = |held: &Arc<Item>| {
            (held.stamp, &held.key, &held.value) == (item.stamp, &item.key, &item.value)
        };
        match self.delta.overlap.as_mut().filter(|_| replica.seen().contains(item.id)) {
            Some(overlap) if replica.held(item.id).is_some_and(is_same) => {
                overlap.shared.push(item.id);
                return Ok(());
            }
            Some(overlap) => overlap.items.push((Arc::new(item), guess)),
            None => {
                self.delta.guesses.extend(guess.map(|guess| (item.id, guess)));
                self.delta.items.push(Arc::new(item));
            }
        }
        self.reserve(size)
    }

    /// Reads the time that an item has left now.
    fn life(&mut self) -> Result<Option<Life>, Malformed> {
        let life = match self.format {
            Format::V1 => self.number()?.checked_sub(1).map(|left| Life { left, downtime: None }),
            Format::V2 => Life::decode(self.bytes)?,
        };
        Ok(life.map(|life| match (self.source, self.format) {
            // The age of an old file includes downtimes, which its wall clock measured.
            (Source::File(age), Format::V1) => Life { downtime: Some(millis(age)), ..life },
            (Source::File(age) | Source::Peer(age), _) => {
                Life { left: life.left.saturating_sub(millis(age)), ..life }
            }
        }))
    }

    fn intervals(&mut self, mut cause: Id, last_cause: Id) -> Result<(), MergeError> {
        while let step @ 1.. = self.number()? {
            cause = cause.plus(step - 1)?;
            let index = self.index()?;
            if index == self.writers.len() {
                self.writers.push(Writer(get_word(self.bytes)?));
            }
            let writer = *self.writers.get(index).ok_or(Malformed)?;
            let first = writer.at(0).plus(self.number()?)?;
            let last = first.plus(self.number()?)?;
            check(cause <= last_cause && first.number > 0)?;
            if !self.replica.seen().contains(cause) {
                self.delta.removed.push(Interval { first, last, cause });
                self.reserve(0)?;
            } else if let Some(overlap) = &mut self.delta.overlap {
                overlap.removed.push(Interval { first, last, cause });
                if Interval::bytes(overlap.removed.len(), MAX_WRITERS) > self.replica.hard_limit() {
                    return Err(MergeError::TooLarge);
                }
            }
        }
        Ok(())
    }

    fn reserve(&mut self, bytes: usize) -> Result<(), MergeError> {
        self.delta.bytes += bytes;
        // The writers of intervals may come later in the delta.
        let size = self.delta.bytes + Interval::bytes(self.delta.removed.len(), MAX_WRITERS);
        if matches!(self.source, Source::Peer(_)) && size > self.replica.hard_limit() {
            return Err(MergeError::TooLarge);
        }
        Ok(())
    }

    fn number(&mut self) -> Result<u64, Malformed> {
        get_number(self.bytes)
    }

    fn index(&mut self) -> Result<usize, Malformed> {
        usize::try_from(self.number()?).map_err(|_| Malformed)
    }

    /// Reads bytes into an allocation of their own, which keeps no larger buffer alive.
    fn content(&mut self) -> Result<Vec<u8>, Malformed> {
        let length = self.index()?;
        check(length <= self.bytes.remaining())?;
        let mut content = Vec::with_capacity(length);
        content.put((&mut *self.bytes).take(length));
        Ok(content)
    }

    fn text(&mut self) -> Result<Arc<str>, Malformed> {
        str::from_utf8(&self.content()?).map(Arc::from).map_err(|_| Malformed)
    }
}

const fn check(is_valid: bool) -> Result<(), Malformed> {
    if is_valid { Ok(()) } else { Err(Malformed) }
}
