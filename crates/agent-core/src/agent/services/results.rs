//! The file with the last results of checks, so that a restart of the agent changes no status.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use mingle_services::Status;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::warn;

use super::TARGET;
use crate::output;
use crate::task::spawn;

/// The results by the id of their check.
pub(super) type Results = BTreeMap<String, LastResult>;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct LastResult {
    /// A hash of what was checked, which the settings may have changed since.
    pub(super) subject: String,
    pub(super) status: Status,
    pub(super) output: String,
    pub(super) at: SystemTime,
}

/// A result in the file. Earlier releases take each key at the top for a check, so the checksum is here.
#[derive(Serialize, Deserialize)]
struct Stored {
    #[serde(flatten)]
    result: LastResult,
    checksum: Option<String>,
}

fn checksum(check: &str, result: &LastResult) -> String {
    let LastResult { subject, status, output, at } = result;
    let fields = serde_json::to_vec(&(check, subject, status, output, at));
    mingle::durable::checksum(&fields.unwrap_or_default())
}

/// Writes the file on one thread at a time, however slow the disk is.
pub(super) struct ResultFile {
    /// The results to write, and the number of their changes.
    wanted: watch::Sender<(Results, u64)>,
    written: watch::Receiver<u64>,
}

/// The longest time for which a report, or the end of the agent, waits for the disk.
const PATIENCE: Duration = Duration::from_secs(1);

impl ResultFile {
    /// Reads the file. Without one that is whole, all checks start anew.
    pub(super) fn open(path: PathBuf) -> Self {
        let found = path.is_file().then(|| read(&path));
        if let Some(None) = found {
            warn!(target: TARGET, ?path, "the saved check results are corrupt or unreadable, so all checks start anew; check \
                 the disk");
        }
        let (wanted, mut changes) = watch::channel((found.flatten().unwrap_or_default(), 0));
        let (done, written) = watch::channel(0);
        spawn(async move {
            let mut is_failing = false;
            while changes.changed().await.is_ok() {
                let ((results, number), file) = (changes.borrow_and_update().clone(), path.clone());
                let Ok(result) = tokio::task::spawn_blocking(move || write(&file, &results)).await
                else {
                    return;
                };
                if let (false, Err(error)) =
                    (std::mem::replace(&mut is_failing, result.is_err()), result)
                {
                    warn!(target: TARGET, ?path, %error, "TTL check reports can't be saved, so a restart would lose them; free \
                         disk space");
                }
                done.send_replace(number);
            }
        });
        Self { wanted, written }
    }

    pub(super) fn get(&self, check: &str) -> Option<LastResult> {
        self.wanted.borrow().0.get(check).cloned()
    }

    pub(super) fn set(&self, results: Results) {
        self.wanted.send_if_modified(|(known, number)| {
            let is_new = *known != results;
            (*known, *number) = (results, *number + u64::from(is_new));
            is_new
        });
    }

    /// Waits a moment for the last results to be on the disk.
    pub(super) async fn flush(&self) {
        let wanted = self.wanted.borrow().1;
        let _ =
            timeout(PATIENCE, self.written.clone().wait_for(|&written| written >= wanted)).await;
    }
}

fn read(path: &Path) -> Option<Results> {
    let stored: BTreeMap<String, Stored> = serde_json::from_slice(&fs::read(path).ok()?).ok()?;
    let intact = |(check, Stored { result, checksum: sum }): (String, Stored)| {
        sum.is_none_or(|sum| sum == checksum(&check, &result)).then_some((check, result))
    };
    stored.into_iter().map(intact).collect()
}

fn write(path: &Path, results: &Results) -> std::io::Result<()> {
    let stored = results.iter().map(|(check, result)| {
        (check, Stored { checksum: Some(checksum(check, result)), result: result.clone() })
    });
    // An old file could let a service pass that has reported a failure since.
    mingle::durable::replace(path, output::json(&BTreeMap::from_iter(stored)).as_bytes())
        .inspect_err(|_| drop(fs::remove_file(path)))
}
