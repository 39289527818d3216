//! Findings that need the file system, which may hang.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mingle::{Cluster, StateFile};
use tokio::sync::Mutex;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

use super::Kind;
use crate::api::findings::Finding;
use crate::settings::access::Access;
use crate::settings::transport::Transport;

/// The last result, and the only inspection that may run.
#[derive(Default)]
pub(crate) struct Files(Mutex<State>);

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
    pub(super) async fn findings(
        &self,
        cluster: &Cluster,
        access: &Arc<Access>,
        transport: &Transport,
    ) -> Vec<Finding> {
        let inspect = || inspect(cluster.state_file(), Arc::clone(access), transport.clone());
        let state = &mut *self.0.lock().await;
        if state.asked.is_none_or(|asked| asked.elapsed() >= FRESH) {
            // A result that came too late for its caller may be old, so it only counts until the next one.
            if let Some((_, late)) = state.running.take_if(|(_, it)| it.is_finished()) {
                state.findings = late.await.unwrap_or_default();
            }
            let (misses, inspection) = state.running.get_or_insert_with(|| (0, inspect()));
            *misses = misses.saturating_add(1);
            if let Ok(findings) = timeout(PATIENCE, inspection).await {
                (state.findings, state.running) = (findings.unwrap_or_default(), None);
            } else if *misses >= STUCK {
                let text = "the file system with the state folder or the certificates does not \
                            respond: check the disk, and the kernel's log";
                state.findings = vec![Kind::DiskFailing.here(text)];
            }
            state.asked = Some(Instant::now());
        }
        state.findings.clone()
    }

    /// Returns `true` while an inspection has neither ended nor been reported as stuck.
    pub(super) async fn is_undecided(&self) -> bool {
        self.0.lock().await.running.as_ref().is_some_and(|(misses, _)| *misses < STUCK)
    }
}

fn inspect(
    state_file: Option<StateFile>,
    access: Arc<Access>,
    transport: Transport,
) -> JoinHandle<Vec<Finding>> {
    spawn_blocking(move || {
        let unused = access.unused_certificate().into_iter().chain(transport.unused_certificate());
        let disk = state_file.and_then(|StateFile { path, error, .. }| {
            let folder = mingle::durable::folder_of(&path);
            // A write that has failed has a finding of its own.
            error.is_none().then(|| unwritable(folder)).flatten().or_else(|| space(folder))
        });
        unused.map(|text| Kind::CertificateNotRenewed.here(text)).chain(disk).collect()
    })
}

/// Finds a folder that takes no writes, without writing to the disk. Linux asks the file system for
/// write access before it looks for the name, so this also hangs while that is frozen.
fn unwritable(folder: &Path) -> Option<Finding> {
    let (state, remedy) = match fs::remove_dir(folder.join(".no-such-folder")).err()?.kind() {
        ErrorKind::ReadOnlyFilesystem => ("is read-only", "check the disk, and the kernel's log"),
        _ if folder.try_exists().is_ok_and(|exists| !exists) => {
            ("is gone", "mount it again, or restart the agent to create a new one")
        }
        _ => return None,
    };
    Some(Kind::DiskFailing.here(format!("the state folder {folder:?} {state}: {remedy}")))
}

/// Finds a full disk before the next write fails.
#[cfg(unix)]
fn space(folder: &Path) -> Option<Finding> {
    let disk = rustix::fs::statvfs(folder).ok().filter(|disk| disk.f_blocks > 0)?;
    let [free, size] = [disk.f_bavail, disk.f_blocks].map(|it| it.saturating_mul(disk.f_frsize));
    // Some file systems create inodes on demand, and report none.
    let (kind, state) = if free == 0 || (disk.f_files > 0 && disk.f_favail == 0) {
        (Kind::DiskFailing, "is full".to_owned())
    } else if free < (size / 20).min(256 << 20) {
        (Kind::DiskNearlyFull, format!("has only {} MiB left", free >> 20))
    } else {
        return None;
    };
    Some(kind.here(format!("the disk of the state folder {folder:?} {state}: free disk space")))
}

#[cfg(not(unix))]
fn space(_folder: &Path) -> Option<Finding> {
    None
}
