//! The file of a replica: a snapshot, followed by the changes since then.
//!
//! The file starts with [`MAGIC`] and a version byte, and continues with [records](crate::records).
//! Each has the wall clock, the age of the file by monotonic clocks, marks of the duplicate filter
//! with their count in front, and a delta. Times are in milliseconds. The first record is the
//! snapshot. In version 1, deltas have version 1 too, and the age includes downtimes.

use std::time::Duration;

use bytes::Buf;
use mingle_reconcile::codec::{get_number, put_number};
use mingle_reconcile::{Encoded, Id, MergeError, Replica, Seen};

use crate::delivery::{Filter, StoredMark};
use crate::{Pieces, records};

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
#[derive(Debug, Default)]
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

    pub(crate) const fn close(&mut self) {
        self.is_closed = true;
    }

    pub(crate) fn begin(&mut self, replica: &Replica, filter: &mut Filter) -> SharedSave {
        let longest = longest(replica.encoded_bytes() + self.overhead, replica.limit());
        let length = self.length.filter(|_| self.corrections == replica.corrections());
        let append = length.and_then(|length| {
            let (heads, delta) = changes(replica, &self.saved);
            (length + delta.size() <= longest).then_some((heads, delta))
        });
        let replaces = append.is_none();
        let (heads, mut bytes) = append.unwrap_or_else(|| {
            filter.mark_all_unsaved();
            changes(replica, &Seen::default())
        });
        let marks = filter.take_unsaved();
        self.needs_end = !self.is_closed || (!replaces && (heads.len() + marks.len() > 0));
        bytes.prepend(self.times_and_marks(replica, &marks));
        records::seal(&mut bytes);
        if replaces {
            bytes.prepend([MAGIC, &[VERSION]].concat());
            self.overhead = bytes.size().saturating_sub(replica.encoded_bytes());
            self.corrections = replica.corrections();
        }
        self.length = Some(bytes.size() + length.filter(|_| !replaces).unwrap_or(0));
        (self.wall_offset, self.is_outdated) = (wall_offset(replica), false);
        (self.returns, self.expiries) = (replica.returns(), replica.expiries());
        self.writing = Some((heads, marks));
        SharedSave { bytes, replaces }
    }

    fn times_and_marks(&self, replica: &Replica, marks: &[StoredMark]) -> Vec<u8> {
        let mut out = Vec::new();
        put_number(replica.now().wall, &mut out);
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

/// Returns the last write of each writer that `base` lacks, and a delta of them.
fn changes(replica: &Replica, base: &Seen) -> (Vec<Id>, Encoded) {
    let heads: Vec<Id> = replica.seen().since(base.count()).map(|(_, last)| last).collect();
    let lacking: Vec<Id> = heads.iter().map(|last| base.last(last.writer)).collect();
    (heads, replica.save_shared(&lacking))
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
        let (stopped, age) =
            times(&mut from(last + records::HEADER)).map_err(|_| RestoreError::Damaged)?;
        self.age_offset = age.wrapping_sub(uptime(replica));
        self.wall_offset = wall_offset(replica);
        let is_whole = self.replay(&mut file.take(end), age, replica, filter).is_ok() && is_torn;
        if is_whole {
            (self.saved, self.torn) = (replica.seen().clone(), rest);
        }
        // The records know nothing of this downtime, so they are replaced if it matters.
        self.needs_end = replica.next_expiry().is_some() || replica.guesses() > 0;
        let is_current = is_whole && rest == 0 && version == VERSION && !self.needs_end;
        self.length = is_current.then_some(length);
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
        let mut overhead = None;
        while let Some((length, _)) = records::read_header(file) {
            let record = &mut (&mut *file).take(length);
            let (_wall, then) = times(record)?;
            for _ in 0..get_number(record)? {
                filter
                    .restore(StoredMark { reserved: Id::get(record)?, done: get_number(record)? });
            }
            replica.replay(record, Duration::from_millis(age.saturating_sub(then)))?;
            self.overhead = *overhead.get_or_insert(length.saturating_sub(replica.encoded_bytes()));
        }
        Ok(())
    }
}

/// Reads the wall clock and the age of a record.
fn times(record: &mut impl Buf) -> Result<(u64, u64), MergeError> {
    Ok((get_number(record)?, get_number(record)?))
}

const fn uptime(replica: &Replica) -> u64 {
    replica.now().instant.as_nanos() / 1_000_000
}

const fn wall_offset(replica: &Replica) -> u64 {
    replica.now().wall.wrapping_sub(uptime(replica))
}
