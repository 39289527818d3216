//! The file with the last batch of events that the node has run, for each sender.
//!
//! A sender repeats a batch until a member confirms it, and cannot know that the member has restarted
//! in between. Each record has the random number of a sender's run, the number of its batch, and a
//! checksum. It never moves, and lies within one sector, so a power cut leaves the old or the new one.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use tracing::warn;

use super::files::{Writes, check_file};
use crate::durable::{folder_of, sync_folder};
use crate::host::files::{File, Open};
use crate::host::{self, files};
use crate::stats::Tallies;

const TARGET: &str = "mingle::state";
const NAME: &str = "events.seen";
/// The length of a record, which divides that of a sector.
const RECORD: usize = 32;
/// The most senders. A further one replaces the one that was silent for the longest time.
const MAX_RECORDS: usize = 1024;

#[derive(Debug)]
pub(crate) struct BatchFile {
    path: PathBuf,
    records: Vec<Record>,
    /// The number of batches in this run.
    count: u64,
    is_saved: bool,
    writes: Writes,
}

#[derive(Clone, Copy, Debug)]
struct Record {
    run: u64,
    number: u64,
    /// The value of [`BatchFile::count`] at the last change.
    changed: u64,
}

impl Record {
    fn encode(&self) -> [u8; RECORD] {
        let mut bytes = [0; RECORD];
        bytes[..8].copy_from_slice(&self.run.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.number.to_le_bytes());
        let checksum = crc32fast::hash(&bytes[..16]);
        bytes[16..20].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// A damaged record matches no batch, because a number that is too high would drop events.
    fn decode(bytes: &[u8; RECORD]) -> Self {
        let (numbers, _) = bytes.as_chunks();
        let [run, number] = [numbers[0], numbers[1]].map(u64::from_le_bytes);
        let record = Self { run, number, changed: 0 };
        if record.encode() == *bytes { record } else { Self { number: 0, ..record } }
    }
}

impl BatchFile {
    /// Reads the file beside a state file.
    pub(crate) async fn open(state_file: &Path) -> Self {
        let path = state_file.with_file_name(NAME);
        let file = path.clone();
        let read = move || {
            check_file(&file).map_err(io::Error::other)?;
            files::read(&file, (RECORD * MAX_RECORDS) as u64)
        };
        let bytes = match host::blocking(read).await.unwrap_or_else(|error| Err(error.into())) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                warn!(target: TARGET, file = ?path, %error, "the file can't be read, so an event from just before the restart may run again");
                Vec::new()
            }
            read => read.unwrap_or_default(),
        };
        let records: Vec<_> = bytes.as_chunks().0.iter().map(Record::decode).collect();
        if !records.iter().flat_map(Record::encode).eq(bytes) {
            warn!(target: TARGET, file = ?path, "the file is corrupt, so an event from just before the restart may run again; check the disk");
        }
        Self { path, records, count: 0, is_saved: true, writes: Writes::default() }
    }

    /// Returns `true` if the node has run this batch or a later one, perhaps before a restart.
    pub(crate) fn has(&self, run: u64, number: u64) -> bool {
        self.records.iter().any(|record| record.run == run && record.number >= number)
    }

    pub(crate) fn add(&mut self, run: u64, number: u64) {
        (self.count, self.is_saved) = (self.count + 1, false);
        let new = Record { run, number, changed: self.count };
        let is_full = self.records.len() == MAX_RECORDS;
        let usable = self.records.iter_mut().filter(|record| record.run == run || is_full);
        match usable.min_by_key(|record| (record.run != run, record.changed)) {
            Some(record) => *record = new,
            None => self.records.push(new),
        }
    }

    /// Waits until all batches are on the disk. Returns `false` if that has failed.
    pub(crate) async fn save(&mut self, tallies: &Tallies) -> bool {
        if self.is_saved {
            return true;
        }
        let bytes: Vec<_> = self.records.iter().flat_map(Record::encode).collect();
        let path = self.path.clone();
        let written = host::blocking(move || write(&path, &bytes)).await;
        let written = written.unwrap_or_else(|error| Err(error.into()));
        self.is_saved = written.is_ok();
        let risk = "events wait until their senders no longer repeat them";
        self.writes.note(&self.path, written, risk, tallies);
        self.is_saved
    }
}

/// Overwrites the file in place, which needs one sync instead of two, and no room on a full disk.
fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let is_new = files::metadata(path).ok().is_none_or(|found| found.bytes == 0);
    check_file(path).map_err(io::Error::other)?;
    let file = File::open(path, Open::Update)?;
    // The name comes first, so that a file with content always has a durable one.
    if is_new {
        sync_folder(folder_of(path))?;
    }
    (&file).write_all(bytes)?;
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_full_file_forgets_the_sender_that_was_silent_longest() {
        let folder = tempfile::tempdir().unwrap();
        let state = folder.path().join("a.state");
        let mut file = BatchFile::open(&state).await;
        (0..MAX_RECORDS as u64).for_each(|run| file.add(run, 5));
        file.add(0, 6);
        file.add(5000, 1);
        file.save(&Tallies::new()).await;
        let file = BatchFile::open(&state).await;
        let known =
            [(0, 6), (0, 7), (1, 5), (2, 4), (5000, 1)].map(|(run, number)| file.has(run, number));
        assert_eq!(known, [true, false, false, true, true]);
    }

    #[test]
    fn no_damage_of_a_record_drops_a_later_batch() {
        for bit in 0..8 * RECORD {
            let mut bytes = Record { run: 7, number: 5, changed: 0 }.encode();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Record::decode(&bytes).number, 0, "bit {bit}");
        }
    }
}
