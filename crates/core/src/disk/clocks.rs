//! The file with the times of the last event and query in Serf's gossip that the node has run.

use std::io;
use std::path::{Path, PathBuf};

use mingle_serf_core::{Clocks, Snapshot};
use tracing::warn;

use super::files::{Writes, check_file, create_file, refused, replace};
use crate::durable::{checksum, matches_checksum};
use crate::error::StartError;
use crate::host::{self, files};
use crate::stats::Tallies;

const TARGET: &str = "mingle::state";
/// It has the format of Serf's snapshot, so an operator who goes back to Serf can append it to that.
const NAME: &str = "serf.clocks";
/// The first line has the checksum of the rest. Serf and earlier releases take it for a comment.
const CHECKSUM: &str = "# checksum: ";
const MAX_BYTES: u64 = 4096;

#[derive(Debug)]
pub(crate) struct ClockFile {
    path: PathBuf,
    writes: Writes,
}

impl ClockFile {
    /// Reads the file in a locked state folder. It exists only once the node has met Serf agents.
    ///
    /// `inherited` has the times of the Serf agent that the node has replaced. They are old once the file
    /// exists, so they do not stand in for times that it has lost.
    pub(crate) fn open(
        folder: &Path,
        inherited: &Snapshot,
    ) -> Result<(Self, Option<Clocks>), StartError> {
        let file = Self { path: folder.join(NAME), writes: Writes::default() };
        check_file(&file.path)?;
        let bytes = match files::read(&file.path, MAX_BYTES) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok((file, resume(None, inherited)));
            }
            read => read.map_err(|error| refused(folder, &error))?,
        };
        let Snapshot { clocks, damaged_lines, .. } = Snapshot::parse(&bytes);
        let is_intact = damaged_lines == 0 && matches_checksum(&bytes, CHECKSUM);
        let Some(stored) = clocks.filter(|_| is_intact) else {
            warn!(target: TARGET, file = ?file.path, "the file is empty or corrupt, so the node skips Serf's events from before its \
                 join");
            return Ok((file, None));
        };
        Ok((file, resume(Some(stored), inherited)))
    }

    /// Waits until the times are on the disk, or that has failed.
    pub(crate) async fn store(&self, clocks: Clocks, tallies: &Tallies) {
        let path = self.path.clone();
        let rest = format!("\n{clocks}");
        let text = format!("{CHECKSUM}{}{rest}", checksum(rest.as_bytes()));
        let write = move || {
            let written =
                replace(&path, &super::files::with_suffix(&path, ".tmp"), text.as_bytes());
            // Old times would make the next run repeat events. With an empty file, it skips them.
            written.inspect_err(|_| {
                let _ = files::remove(&path);
                let _ = create_file(&path);
            })
        };
        let Ok(written) = host::blocking(write).await else { return };
        let risk = "Serf's events during a restart will be skipped";
        self.writes.note(&self.path, written, risk, tallies);
    }
}

/// Returns the times after which a node continues, or `None` if it does not know which events have run.
pub(crate) fn resume(stored: Option<Clocks>, inherited: &Snapshot) -> Option<Clocks> {
    let Some(theirs) = inherited.clocks else { return stored };
    if inherited.has_left && stored.is_none_or(|own| own.event < theirs.event) {
        warn!(target: TARGET, "the Serf agent has left, so the node skips the events from before its join");
        return None;
    }
    Some(theirs.max(stored.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn snapshot(time: u64, end: &str) -> Snapshot {
        Snapshot::parse(format!("event-clock: {time}\n{end}").as_bytes())
    }

    fn event(time: u64) -> Option<Clocks> {
        snapshot(time, "").clocks
    }

    #[test]
    fn a_serf_agent_that_has_left_outdates_only_earlier_times() {
        let resumed = [None, event(3), event(9)].map(|own| resume(own, &snapshot(7, "leave\n")));
        assert_eq!(resumed, [None, None, event(9)]);
    }

    #[tokio::test]
    async fn no_flipped_bit_or_truncation_gives_other_times() {
        let folder = tempfile::tempdir().unwrap();
        let open = || ClockFile::open(folder.path(), &Snapshot::default()).unwrap();
        let (file, clocks) = (open().0, snapshot(57, "query-clock: 23\n").clocks);
        file.store(clocks.unwrap(), &Tallies::new()).await;
        let bytes = fs::read(&file.path).unwrap();
        assert_eq!(Snapshot::parse(&bytes), snapshot(57, "query-clock: 23\n"), "as Serf reads it");
        for bit in 0..8 * bytes.len() {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            for damaged in [&flipped[..], &bytes[..bit / 8]] {
                fs::write(&file.path, damaged).unwrap();
                assert!([None, clocks].contains(&open().1), "{}", damaged.escape_ascii());
            }
        }
    }

    #[tokio::test]
    async fn the_times_of_serf_do_not_replace_times_that_were_lost() {
        let (folder, tallies) = (tempfile::tempdir().unwrap(), Tallies::new());
        let resumed = |time| ClockFile::open(folder.path(), &snapshot(time, "")).unwrap().1;
        let (file, first) = ClockFile::open(folder.path(), &snapshot(3, "")).unwrap();
        assert_eq!(first, event(3));
        file.store(event(7).unwrap(), &tallies).await;
        assert_eq!((resumed(3), resumed(9)), (event(7), event(9)));
        // A folder in the place of the draft makes the next write fail.
        fs::create_dir(crate::disk::files::with_suffix(&file.path, ".tmp")).unwrap();
        file.store(event(8).unwrap(), &tallies).await;
        assert_eq!(resumed(3), None);
        fs::write(&file.path, "event-clock: 8").unwrap();
        assert_eq!(resumed(3), None);
    }
}
