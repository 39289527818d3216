//! The file of a replica: a snapshot, followed by the changes since then.
//!
//! The file starts with [`MAGIC`] and a version byte, and continues with [records](crate::records).
//! Each has the wall clock, the age of the file by monotonic clocks, marks of the duplicate filter
//! with their count in front, and a delta. Times are in milliseconds. The first save is the
//! snapshot. In version 1, deltas have version 1 too, and the age includes downtimes.

use std::time::Duration;

use bytes::Buf;
use mingle_reconcile::codec::{get_number, put_number};
use mingle_reconcile::{Encoded, Id, MergeError, Replica, Salvage, Seen};

use crate::Pieces;
use crate::delivery::{Filter, StoredMark};
use crate::records::{self, CHUNK, HAS_NEXT, HAS_PREVIOUS};

const MAGIC: &[u8] = b"mingle replica\n";
const VERSION: u8 = 2;
/// The bytes by which a file may exceed twice its snapshot before it is replaced.
const SLACK: usize = 1 << 20;
/// The milliseconds by which the wall clock must jump for the file to note it.
const JUMP: u64 = 1000;

/// Bytes that the driver must write and sync.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Save {
    /// The bytes.
    pub bytes: Vec<u8>,
    /// `true` if they replace the file, which must happen atomically. Otherwise they are appended.
    pub replaces: bool,
}

/// A [`Save`] that shares keys and values with the replica.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SharedSave {
    /// The bytes.
    pub bytes: Encoded,
    /// `true` if they replace the file, which must happen atomically. Otherwise they are appended.
    pub replaces: bool,
    /// About the bytes that a new file with the same entries would take.
    pub snapshot_size: usize,
    /// The number of writes that the file has afterwards.
    pub writes: u64,
}

/// The reason why a file was not restored completely.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The machine has everything before the damage, and pulls the rest from its peers.
    #[error("the file is damaged")]
    Damaged,
    /// A newer program wrote the file.
    #[error("the file has version {version}, but this program reads only versions up to {known}")]
    Newer {
        /// The version of the file.
        version: u8,
        /// The highest version that this program reads.
        known: u8,
    },
}

/// Tracks what the file contains. Like a peer, the file receives a delta of what it lacks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Journal {
    saved: Seen,
    /// The length of the file; `None` if the next write must replace it.
    length: Option<usize>,
    /// The bytes by which the snapshot exceeded [`Replica::encoded_bytes`].
    overhead: usize,
    /// The value of [`Replica::corrections`] at the snapshot.
    corrections: u64,
    /// The value of [`Replica::returns`] at the last record.
    returns: u64,
    /// The value of [`Replica::expiries`] at the last record.
    expiries: u64,
    /// The wall clock minus the monotonic clock, at the start or at the last record. It wraps.
    wall_offset: u64,
    /// The age of the file minus the monotonic clock of this run, in milliseconds. It wraps.
    age_offset: u64,
    /// `true` if a record is due even without new writes.
    is_outdated: bool,
    /// `true` if an orderly stop should end the file with an empty record. That notes the time, and
    /// keeps damage of the record before from passing as an interrupted append.
    needs_end: bool,
    is_closed: bool,
    /// The bytes of an interrupted append that the file had at the start.
    torn: usize,
    /// The last writes and the marks that the driver is saving.
    writing: Option<(Vec<Id>, Vec<StoredMark>)>,
}

/// Writing.
impl Journal {
    pub(crate) const fn saved(&self) -> &Seen {
        &self.saved
    }

    /// Returns `true` if a record is due. Up to `deferred` writes need none before the end.
    pub(crate) fn is_due(&self, replica: &Replica, filter: &Filter, deferred: u64) -> bool {
        let deferred = if self.is_closed { 0 } else { deferred };
        let has_news = self.saved.count() + deferred < replica.seen().count()
            || self.returns < replica.returns()
            || self.expiries < replica.expiries()
            || filter.has_unsaved();
        // The next start measures its downtime from the wall clock of the last record.
        let jump = wall_offset(replica).wrapping_sub(self.wall_offset).cast_signed();
        let has_times = replica.next_expiry().is_some() || replica.guesses() > 0;
        let has_jumped = has_times && jump.unsigned_abs() > JUMP;
        let is_ending = self.is_closed && self.needs_end;
        self.writing.is_none() && (has_news || has_jumped || is_ending || self.is_outdated)
    }

    pub(crate) const fn length(&self) -> Option<usize> {
        self.length
    }

    pub(crate) const fn close(&mut self) {
        self.is_closed = true;
    }

    pub(crate) fn begin(&mut self, replica: &Replica, filter: &mut Filter) -> SharedSave {
        let longest = longest(replica.encoded_bytes() + self.overhead, replica.limit());
        let length = self.length.filter(|_| self.corrections == replica.corrections());
        let append = length.and_then(|length| {
            let (heads, deltas) = changes(replica, &self.saved);
            let size: usize = deltas.iter().map(Encoded::size).sum();
            (length + size <= longest).then_some((heads, deltas))
        });
        let replaces = append.is_none();
        let (heads, deltas) = append.unwrap_or_else(|| {
            filter.mark_all_unsaved();
            changes(replica, &Seen::default())
        });
        let marks = filter.take_unsaved();
        // Versions before mingle 0.6 misread the wall clock in the last of several records.
        self.needs_end =
            !self.is_closed || deltas.len() > 1 || (!replaces && (heads.len() + marks.len() > 0));
        let mut bytes = self.records(replica, &marks, deltas);
        if replaces {
            bytes.prepend([MAGIC, &[VERSION]].concat());
            self.overhead = bytes.size().saturating_sub(replica.encoded_bytes());
            self.corrections = replica.corrections();
        }
        self.length = Some(bytes.size() + length.filter(|_| !replaces).unwrap_or(0));
        (self.wall_offset, self.is_outdated) = (wall_offset(replica), false);
        (self.returns, self.expiries) = (replica.returns(), replica.expiries());
        self.writing = Some((heads, marks));
        let snapshot_size = replica.encoded_bytes() + self.overhead;
        SharedSave { bytes, replaces, snapshot_size, writes: replica.seen().count() }
    }

    fn records(&self, replica: &Replica, marks: &[StoredMark], deltas: Vec<Encoded>) -> Encoded {
        let count = deltas.len();
        let records = deltas.into_iter().enumerate().map(|(index, mut record)| {
            let (bits, marks) = if index == 0 { (0, marks) } else { (HAS_PREVIOUS, &[][..]) };
            let bits = if index + 1 < count { bits | HAS_NEXT } else { bits };
            record.prepend(self.times_and_marks(replica, bits, marks));
            records::seal(&mut record);
            record
        });
        let joined = records.reduce(|mut all, record| {
            all.append(record);
            all
        });
        joined.expect("even an empty delta has a chunk")
    }

    fn times_and_marks(&self, replica: &Replica, bits: u64, marks: &[StoredMark]) -> Vec<u8> {
        let mut out = Vec::new();
        put_number(replica.now().wall | bits, &mut out);
        put_number(uptime(replica).wrapping_add(self.age_offset), &mut out);
        put_number(marks.len() as u64, &mut out);
        for mark in marks {
            mark.reserved.encode(&mut out);
            put_number(mark.done, &mut out);
        }
        out
    }

    pub(crate) fn succeeded(&mut self, filter: &mut Filter) {
        let (heads, marks) = self.writing.take().expect("a write has begun");
        heads.into_iter().for_each(|last| self.saved.extend_to(last));
        marks.into_iter().for_each(|mark| filter.saved(mark));
    }

    /// Makes the next write replace the file, whose end is unknown now.
    pub(crate) fn failed(&mut self, filter: &mut Filter) {
        (self.writing, self.length, self.is_outdated) = (None, None, true);
        filter.mark_all_unsaved();
    }
}

/// Returns the length above which a file is replaced by a snapshot of this size.
///
/// Both exist side by side for a moment, so the file stays within the replica's limit. Only a nearly
/// full one exceeds that, because it would be replaced at every write otherwise.
fn longest(snapshot: usize, limit: usize) -> usize {
    (2 * snapshot + SLACK).min(limit).max(snapshot + snapshot / 8 + 4096)
}

/// Returns the last write of each writer that `base` lacks, and the deltas of them.
fn changes(replica: &Replica, base: &Seen) -> (Vec<Id>, Vec<Encoded>) {
    let heads: Vec<Id> = replica.seen().since(base.count()).map(|(_, last)| last).collect();
    let lacking: Vec<Id> = heads.iter().map(|last| base.last(last.writer)).collect();
    (heads, replica.save_in_chunks(&lacking, CHUNK))
}

/// Reading.
impl Journal {
    pub(crate) const fn torn(&self) -> usize {
        self.torn
    }

    pub(crate) fn restore(
        &mut self,
        mut file: Pieces,
        replica: &mut Replica,
        filter: &mut Filter,
    ) -> Result<(), RestoreError> {
        let length = file.size();
        let version = match file.copy_to_bytes(length.min(MAGIC.len() + 1)).strip_prefix(MAGIC) {
            Some(&[version @ 1..=VERSION]) => version,
            Some(&[version]) if version > VERSION => {
                return Err(RestoreError::Newer { version, known: VERSION });
            }
            Some(_) | None => return Err(RestoreError::Damaged),
        };
        // A snapshot is written atomically, so a crash cannot cut it off.
        let (last, end) = records::find_last(file.clone()).ok_or(RestoreError::Damaged)?;
        let from = |offset| {
            let mut rest = file.clone();
            rest.advance(offset);
            rest
        };
        let (rest, is_torn) = (file.size() - end, records::is_torn(&from(end).into_vec()));
        let Times { wall: stopped, age, .. } =
            Times::read(&mut from(last + records::HEADER)).map_err(|_| RestoreError::Damaged)?;
        self.age_offset = age.wrapping_sub(uptime(replica));
        self.wall_offset = wall_offset(replica);
        let is_whole = self.replay(&mut file.take(end), age, replica, filter).is_ok() && is_torn;
        if is_whole {
            (self.saved, self.torn) = (replica.seen().clone(), rest);
        }
        // The records know nothing of this downtime, so they are replaced if it matters.
        self.needs_end = replica.next_expiry().is_some() || replica.guesses() > 0;
        let is_current = is_whole && rest == 0 && version == VERSION && !self.needs_end;
        self.length = (is_current && !self.is_outdated).then_some(length);
        replica.resume(stopped);
        self.expiries = replica.expiries();
        if is_whole { Ok(()) } else { Err(RestoreError::Damaged) }
    }

    /// Merges valid records. The last of them has this `age`.
    fn replay(
        &mut self,
        file: &mut impl Buf,
        age: u64,
        replica: &mut Replica,
        filter: &mut Filter,
    ) -> Result<(), MergeError> {
        let (mut snapshot, mut overhead) = (0, None);
        while let Some((length, _)) = records::read_header(file) {
            let (record, before) = (&mut (&mut *file).take(length), replica.count());
            let times = Times::read(record)?;
            read_marks(record, |mark| filter.restore(mark))?;
            replica.replay(record, Duration::from_millis(age.saturating_sub(times.age)))?;
            // Versions before mingle 0.6 put any number of entries under one checksum.
            self.is_outdated |=
                times.bits == 0 && length > 2 * CHUNK && replica.count() > before + 1;
            snapshot += records::HEADER + length;
            if times.bits & HAS_NEXT == 0 {
                self.overhead =
                    *overhead.get_or_insert(snapshot.saturating_sub(replica.encoded_bytes()));
            }
        }
        Ok(())
    }
}

/// Reads all intact records of a corrupt file, and returns the number of other bytes.
pub(crate) fn salvage(
    file: &[u8],
    replica: &Replica,
    filter: &mut Filter,
    salvage: &mut Salvage,
) -> usize {
    let last = records::intact(file).last().and_then(|(_, mut last)| Times::read(&mut last).ok());
    let Some(Times { wall: stopped, age, .. }) = last else { return file.len() };
    let mut read = |mut record: &[u8]| {
        let since = Duration::from_millis(age.saturating_sub(Times::read(&mut record)?.age));
        read_marks(&mut record, |mark| filter.raise(mark))?;
        replica.salvage(salvage, &mut record, since, stopped)
    };
    let readable = records::intact(file).filter(|(_, record)| read(record).is_ok());
    let bytes: usize = readable.map(|(_, record)| records::HEADER + record.len()).sum();
    file.len().saturating_sub(MAGIC.len() + 1 + bytes)
}

/// The start of a record.
struct Times {
    wall: u64,
    /// The place of the record in its save.
    bits: u64,
    age: u64,
}

impl Times {
    fn read(record: &mut impl Buf) -> Result<Self, MergeError> {
        let (first, age) = (get_number(record)?, get_number(record)?);
        let bits = first & (HAS_NEXT | HAS_PREVIOUS);
        Ok(Self { wall: first - bits, bits, age })
    }
}

fn read_marks(record: &mut impl Buf, mut take: impl FnMut(StoredMark)) -> Result<(), MergeError> {
    for _ in 0..get_number(record)? {
        take(StoredMark { reserved: Id::get(record)?, done: get_number(record)? });
    }
    Ok(())
}

const fn uptime(replica: &Replica) -> u64 {
    replica.now().instant.as_nanos() / 1_000_000
}

const fn wall_offset(replica: &Replica) -> u64 {
    replica.now().wall.wrapping_sub(uptime(replica))
}
