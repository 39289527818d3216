//! The file with the times of the last event and query in Serf's gossip that the node has run.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use mingle_serf::{Clocks, Snapshot};
use tracing::warn;

use super::files::{check_file, refused, replace};
use crate::error::StartError;
use crate::stats::{Tallies, Tally};

const TARGET: &str = "mingle::state";
/// It has the format of Serf's snapshot, so an operator who goes back to Serf can append it to that.
const NAME: &str = "serf.clocks";
const MAX_BYTES: u64 = 4096;

#[derive(Debug)]
pub(crate) struct ClockFile {
    path: PathBuf,
    is_failing: AtomicBool,
}

impl ClockFile {
    /// Reads the file in a locked state folder. It exists only once the node has met Serf agents.
    pub(crate) fn open(folder: &Path) -> Result<(Self, Option<Clocks>), StartError> {
        let (path, mut bytes) = (folder.join(NAME), Vec::new());
        check_file(&path)?;
        match std::fs::File::open(&path).and_then(|it| it.take(MAX_BYTES).read_to_end(&mut bytes)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(refused(folder, &error));
            }
            Ok(_) | Err(_) => {}
        }
        let Snapshot { clocks, damaged_lines, .. } = Snapshot::parse(&bytes);
        if damaged_lines > 0 {
            warn!(target: TARGET, file = ?path, "the file is damaged, so the node skips Serf's events from before its join");
        }
        Ok((Self { path, is_failing: false.into() }, clocks.filter(|_| damaged_lines == 0)))
    }

    /// Waits until the times are on the disk, or that has failed.
    pub(crate) async fn store(&self, clocks: Clocks, tallies: &Tallies) {
        let path = self.path.clone();
        let write = move || {
            let written =
                replace(&path, &path.with_added_extension("tmp"), clocks.to_string().as_bytes());
            // Old times would make the next run repeat events. Without any, it skips them.
            written.inspect_err(|_| drop(std::fs::remove_file(&path)))
        };
        let Ok(written) = tokio::task::spawn_blocking(write).await else { return };
        let was_failing = self.is_failing.swap(written.is_err(), Ordering::Relaxed);
        if let Err(error) = written {
            tallies.count(Tally::StateFileErrors);
            if !was_failing {
                warn!(
                    target: TARGET, file = ?self.path, %error,
                    "the file can't be written, so Serf's events during a restart will be skipped; free some disk space"
                );
            }
        }
    }
}
