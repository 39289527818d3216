//! Findings that need the file system, which may hang.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mingle::StateFile;
use tokio::sync::Mutex;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

use super::words::sentence;
use super::{Kind, restart};
use crate::agent::Agent;
use crate::api::findings::Finding;

/// The last result, and the only inspection that may run.
#[derive(Default)]
pub struct Files(Mutex<State>);

#[derive(Default)]
struct State {
    findings: Vec<Finding>,
    asked: Option<Instant>,
    /// The inspection, and the number of callers that it has missed.
    running: Option<(u8, JoinHandle<Vec<Finding>>)>,
}

/// The time for which a result is reused.
pub(super) const FRESH: Duration = Duration::from_secs(1);
/// The time that a caller waits for a new result.
const PATIENCE: Duration = Duration::from_millis(250);
/// The misses after which an inspection counts as stuck. A time would also count a pause of the agent.
pub(super) const STUCK: u8 = 3;

impl Files {
    pub(super) async fn findings(&self, agent: &Agent) -> Vec<Finding> {
        let state = &mut *self.0.lock().await;
        if state.asked.is_none_or(|asked| asked.elapsed() >= FRESH) {
            // A result that came too late for its caller may be old, so it only counts until the next one.
            if let Some((_, late)) = state.running.take_if(|(_, it)| it.is_finished()) {
                state.findings = late.await.unwrap_or_default();
            }
            let (misses, inspection) = state.running.get_or_insert_with(|| (0, inspect(agent)));
            *misses = misses.saturating_add(1);
            if let Ok(findings) = timeout(PATIENCE, inspection).await {
                (state.findings, state.running) = (findings.unwrap_or_default(), None);
            } else if *misses >= STUCK {
                let cause =
                    "The file system of the state directory or the certificates does not respond.";
                state.findings = vec![Kind::DiskFailing.here(cause, CHECK_DISK)];
            }
            state.asked = Some(Instant::now());
        }
        state.findings.clone()
    }

    /// Makes the next caller inspect the files again, unless an inspection is running.
    pub(super) async fn expire(&self) {
        let state = &mut *self.0.lock().await;
        if state.running.is_none() {
            state.asked = None;
        }
    }

    /// Returns `true` while an inspection has neither ended nor been reported as stuck.
    pub(super) async fn is_undecided(&self) -> bool {
        self.0.lock().await.running.as_ref().is_some_and(|(misses, _)| *misses < STUCK)
    }
}

fn inspect(agent: &Agent) -> JoinHandle<Vec<Finding>> {
    let (state_file, votes) = (agent.cluster.state_file(), agent.council.local().votes);
    let (access, transport) = (Arc::clone(&agent.access), agent.transport.clone());
    let (name, council) = (agent.cluster.name().to_owned(), agent.council.clone());
    spawn_blocking(move || {
        let unused = access.unused_certificate().into_iter().chain(transport.unused_certificate());
        let fix = "Check that the certificate and its key are valid, and run \"mingle reload\".";
        let mut findings: Vec<_> =
            unused.map(|text| Kind::CertificateNotRenewed.here(sentence(&text), fix)).collect();
        if let Some(StateFile { path, error, .. }) = state_file {
            let folder = mingle::durable::folder_of(&path);
            // A write that has failed has a finding of its own.
            let unwritable = error.is_none().then(|| unwritable(folder)).flatten();
            findings.extend(unwritable.or_else(|| space(folder)));
            let lost = votes.then(|| restart::of_voter(folder, &name)).flatten();
            // A voter that was removed in the meantime has closed its file.
            findings.extend(lost.filter(|_| council.local().votes));
        }
        findings
    })
}

const CHECK_DISK: &str = "Check the disk and the kernel log.";
const RESTORE_DIRECTORY: &str =
    "Mount the state directory again, or restart the agent to create a new one.";

/// Describes a failed write, with the fix that matches its error.
pub(super) fn failed_write(file: &Path, error: ErrorKind, effect: &str) -> Finding {
    let fix = match error {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "Free disk space or inodes.",
        ErrorKind::PermissionDenied => "Give the agent's user write access to the state directory.",
        ErrorKind::NotFound => RESTORE_DIRECTORY,
        ErrorKind::TimedOut | ErrorKind::ReadOnlyFilesystem => CHECK_DISK,
        _ => "See the agent's log for the system error.",
    };
    // Rust has no kind for some system errors, such as EIO and EMFILE.
    let error = error.to_string().replace("uncategorized", "system");
    Kind::DiskFailing.here(format!("{file:?} can't be written ({error}), so {effect}."), fix)
}

/// Finds a folder that takes no writes, without writing to the disk. Linux asks the file system for
/// write access before it looks for the name, so this also hangs while that is frozen.
fn unwritable(folder: &Path) -> Option<Finding> {
    let (state, fix) = match fs::remove_dir(folder.join(".no-such-folder")).err()?.kind() {
        ErrorKind::ReadOnlyFilesystem => ("is read-only", CHECK_DISK),
        _ if folder.try_exists().is_ok_and(|exists| !exists) => ("is gone", RESTORE_DIRECTORY),
        _ => return None,
    };
    Some(Kind::DiskFailing.here(format!("The state directory {folder:?} {state}."), fix))
}

/// Finds a full disk before the next write fails.
#[cfg(unix)]
fn space(folder: &Path) -> Option<Finding> {
    let disk = rustix::fs::statvfs(folder).ok().filter(|disk| disk.f_blocks > 0)?;
    let [free, size] = [disk.f_bavail, disk.f_blocks].map(|it| it.saturating_mul(disk.f_frsize));
    // Some file systems create inodes on demand, and report none.
    let lacks_inodes = disk.f_files > 0 && disk.f_favail == 0;
    let (kind, state, fix) = if free == 0 {
        (Kind::DiskFailing, "is full".to_owned(), "Free disk space.")
    } else if lacks_inodes {
        (
            Kind::DiskFailing,
            "has no free inodes".to_owned(),
            "Delete files, and check with \"df -i\".",
        )
    } else if free < (size / 20).min(256 << 20) {
        (Kind::DiskNearlyFull, format!("has only {} MiB left", free >> 20), "Free disk space.")
    } else {
        return None;
    };
    Some(kind.here(format!("The disk of the state directory {folder:?} {state}."), fix))
}

#[cfg(not(unix))]
fn space(_folder: &Path) -> Option<Finding> {
    None
}
