//! The file with the last batch of events that the node has run, for each sender.
//!
//! A sender repeats a batch until a member confirms it, and cannot know that the member has restarted
//! in between. Each record has the random number of a sender's run and the number of its batch. It
//! never moves, and lies within one sector, so a power cut leaves the old or the new one.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use tracing::warn;

use crate::durable::{folder_of, sync_folder};
use crate::host::files::{File, Open};
use crate::host::{self, files};
use crate::stats::{Tallies, Tally};

const TARGET: &str = "mingle::state";
const NAME: &str = "events.seen";
const RECORD: usize = 16;
/// The most senders. A further one replaces the one that was silent for the longest time.
const MAX_RECORDS: usize = 1024;

#[derive(Debug)]
pub(crate) struct BatchFile {
    path: PathBuf,
    records: Vec<Record>,
    /// The number of batches in this run.
    count: u64,
    is_saved: bool,
    is_failing: bool,
}

#[derive(Clone, Copy, Debug)]
struct Record {
    run: u64,
    number: u64,
    /// The value of [`BatchFile::count`] at the last change.
    changed: u64,
}

impl BatchFile {
    /// Reads the file beside a state file. It has no checksum. A damaged run matches no sender, but a
    /// number that damage has raised makes the events of its sender late until that restarts.
    pub(crate) async fn open(state_file: &Path) -> Self {
        let path = state_file.with_file_name(NAME);
        let file = path.clone();
        let read = move || {
            check_file(&file).and_then(|()| files::read(&file, (RECORD * MAX_RECORDS) as u64))
        };
        let bytes = match host::blocking(read).await.unwrap_or_else(|error| Err(error.into())) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                warn!(target: TARGET, file = ?path, %error, "the file can't be read, so an event from just before the restart may run again");
                Vec::new()
            }
            read => read.unwrap_or_default(),
        };
        let (numbers, _) = bytes.as_chunks();
        let (pairs, _) = numbers.as_chunks();
        let records = pairs.iter().map(|pair| pair.map(u64::from_le_bytes));
        let records = records.map(|[run, number]| Record { run, number, changed: 0 }).collect();
        Self { path, records, count: 0, is_saved: true, is_failing: false }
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

    /// Waits until all batches are on the disk, or that has failed.
    pub(crate) async fn save(&mut self, tallies: &Tallies) {
        if self.is_saved {
            return;
        }
        let numbers = self.records.iter().flat_map(|record| [record.run, record.number]);
        let (path, bytes): (_, Vec<_>) =
            (self.path.clone(), numbers.flat_map(u64::to_le_bytes).collect());
        let written = host::blocking(move || write(&path, &bytes)).await;
        let written = written.unwrap_or_else(|error| Err(error.into()));
        self.is_saved = written.is_ok();
        let was_failing = std::mem::replace(&mut self.is_failing, written.is_err());
        if let Err(error) = written {
            tallies.count(Tally::StateFileErrors);
            if !was_failing {
                warn!(
                    target: TARGET, file = ?self.path, %error,
                    "the file can't be written, so an event may run again after a restart; free some disk space"
                );
            }
        }
    }
}

/// Refuses a named pipe, which would block the thread that opens it.
fn check_file(path: &Path) -> io::Result<()> {
    if files::metadata(path)?.is_file {
        Ok(())
    } else {
        Err(io::Error::other("it is no regular file"))
    }
}

/// Overwrites the file in place, which needs one sync instead of two, and no room on a full disk.
fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let is_new = files::metadata(path).ok().is_none_or(|found| found.bytes == 0);
    let file = File::open(path, Open::Update)?;
    check_file(path)?;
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
}
