//! The file of a replica: a snapshot, followed by the changes since then.
//!
//! The file starts with [`MAGIC`] and a version byte. Each record has its length as a word, the
//! CRC-32 of that word, the CRC-32 of its content, and the content. That is the wall clock, the age
//! of the file by monotonic clocks, marks of the duplicate filter with their count in front, and a
//! delta. Times are in milliseconds. The first record is the snapshot.

use std::time::Duration;

use mingle_reconcile::codec::{Reader, put_number, put_word};
use mingle_reconcile::{Id, MergeError, Replica, Seen};

use crate::delivery::{Filter, StoredMark};

const MAGIC: &[u8] = b"mingle replica\n";
const VERSION: u8 = 1;
/// The bytes by which a file may exceed twice its snapshot before it is replaced.
const SLACK: usize = 1 << 20;

/// Bytes that the driver must write and sync.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Save {
    /// The bytes.
    pub bytes: Vec<u8>,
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
    /// The bytes that may still be appended; 0 if the next write must replace the file.
    room: usize,
    /// `true` if the file must be replaced even without new writes.
    is_outdated: bool,
    /// The age of the file minus the monotonic clock of this run, in milliseconds. It wraps.
    offset: u64,
    /// The last writes and the marks that the driver is saving.
    writing: Option<(Vec<Id>, Vec<StoredMark>)>,
}

impl Journal {
    pub(crate) const fn saved(&self) -> &Seen {
        &self.saved
    }

    pub(crate) fn is_due(&self, replica: &Replica, filter: &Filter) -> bool {
        let has_news = self.saved.count() < replica.seen().count() || filter.has_unsaved();
        self.writing.is_none() && (has_news || self.is_outdated)
    }

    pub(crate) const fn replace_soon(&mut self) {
        (self.is_outdated, self.room) = (true, 0);
    }

    pub(crate) fn begin(&mut self, replica: &Replica, filter: &mut Filter) -> Save {
        let (replaces, nothing) = (self.room == 0, Seen::default());
        let (base, mut bytes) = if replaces {
            filter.mark_all_unsaved();
            (&nothing, [MAGIC, &[VERSION]].concat())
        } else {
            (&self.saved, Vec::new())
        };
        let heads: Vec<Id> = replica.seen().since(base.count()).map(|(_, last)| last).collect();
        let lacking: Vec<Id> = heads.iter().map(|last| base.last(last.writer)).collect();
        let (marks, mut content) = (filter.take_unsaved(), Vec::new());
        put_number(replica.now().wall, &mut content);
        put_number(uptime(replica).wrapping_add(self.offset), &mut content);
        put_number(marks.len() as u64, &mut content);
        for mark in &marks {
            mark.reserved.encode(&mut content);
            put_number(mark.done, &mut content);
        }
        content.append(&mut replica.save(&lacking));
        write_record(&content, &mut bytes);
        self.room =
            if replaces { bytes.len() + SLACK } else { self.room.saturating_sub(bytes.len()) };
        self.writing = Some((heads, marks));
        Save { bytes, replaces }
    }

    pub(crate) fn succeeded(&mut self, filter: &mut Filter) {
        let (heads, marks) = self.writing.take().expect("a write has begun");
        self.is_outdated &= self.room == 0;
        heads.into_iter().for_each(|last| self.saved.extend_to(last));
        marks.into_iter().for_each(|mark| filter.saved(mark));
    }

    /// Makes the next write replace the file, whose end is unknown now.
    pub(crate) fn failed(&mut self, filter: &mut Filter) {
        (self.writing, self.room) = (None, 0);
        filter.mark_all_unsaved();
    }

    pub(crate) fn restore(
        &mut self,
        file: &[u8],
        replica: &mut Replica,
        filter: &mut Filter,
    ) -> Result<(), RestoreError> {
        let mut rest = match file.strip_prefix(MAGIC) {
            Some([VERSION, rest @ ..]) => rest,
            Some(&[version, ..]) if version > VERSION => {
                return Err(RestoreError::Newer { version, known: VERSION });
            }
            Some(_) | None => return Err(RestoreError::Damaged),
        };
        let mut records = Vec::new();
        let end = std::iter::from_fn(|| read_record(&mut rest).transpose())
            .try_for_each(|record| record.map(|record| records.push(record)));
        self.replay(&records, replica, filter).map_err(|_| RestoreError::Damaged).and(end)?;
        // A snapshot is written atomically, so a crash cannot cut it off.
        let snapshot = records.first().ok_or(RestoreError::Damaged)?.len();
        if rest.is_empty() {
            self.room = (2 * snapshot + SLACK).saturating_sub(file.len());
        }
        self.saved = replica.seen().clone();
        Ok(())
    }

    fn replay(
        &mut self,
        records: &[&[u8]],
        replica: &mut Replica,
        filter: &mut Filter,
    ) -> Result<(), MergeError> {
        let Some(mut last) = records.last().copied().map(Reader::new) else { return Ok(()) };
        // The wall clock only measures the time since the last record. If it was set back, items
        // that had expired by then still do not return.
        let (stopped, age) = (last.number()?, last.number()?);
        let now = replica.now().wall.saturating_sub(stopped).saturating_add(age);
        self.offset = now.wrapping_sub(uptime(replica));
        for record in records {
            let reader = &mut Reader::new(record);
            let (_wall, then) = (reader.number()?, reader.number()?);
            for _ in 0..reader.number()? {
                filter
                    .restore(StoredMark { reserved: Id::decode(reader)?, done: reader.number()? });
            }
            replica.restore(
                reader.rest(),
                Duration::from_millis(age.saturating_sub(then)),
                stopped,
            )?;
        }
        Ok(())
    }
}

fn checksums(length: u64, content: &[u8]) -> u64 {
    u64::from(crc32fast::hash(&length.to_be_bytes())) << 32 | u64::from(crc32fast::hash(content))
}

fn write_record(content: &[u8], out: &mut Vec<u8>) {
    put_word(content.len() as u64, out);
    put_word(checksums(content.len() as u64, content), out);
    out.extend_from_slice(content);
}

/// Returns the next record; `None` at the end, or if a crash has interrupted its write.
fn read_record<'a>(rest: &mut &'a [u8]) -> Result<Option<&'a [u8]>, RestoreError> {
    let mut reader = Reader::new(rest);
    let (Ok(length), Ok(sums)) = (reader.word(), reader.word()) else { return Ok(None) };
    if sums >> 32 != checksums(length, &[]) >> 32 {
        // After a power cut, a file can have its new length without the new bytes.
        let is_unwritten = rest.iter().all(|&byte| byte == 0);
        return if is_unwritten { Ok(None) } else { Err(RestoreError::Damaged) };
    }
    let end = usize::try_from(length).unwrap_or(usize::MAX);
    let Some((content, after)) = reader.rest().split_at_checked(end) else { return Ok(None) };
    if sums != checksums(length, content) {
        return Err(RestoreError::Damaged);
    }
    *rest = after;
    Ok(Some(content))
}

const fn uptime(replica: &Replica) -> u64 {
    replica.now().instant.as_nanos() / 1_000_000
}
