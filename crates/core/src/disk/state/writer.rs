use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle_wire::Incarnation;
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::{info, warn};

use super::folder::Folder;
use super::saved::{Saved, unix_seconds};
use super::supplement::Supplement;
use super::{SaveReply, Status};
use crate::host;
use crate::host::runtime::timeout_at;
use crate::shared::Shared;
use crate::stats::Tally;
use crate::sync::lock;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::state::writer";

/// Passes changes from the driver to the thread.
#[derive(Debug)]
pub(super) struct Changes {
    pending: Mutex<Pending>,
    /// The callers that wait for the next write of the members.
    waiting: Mutex<Vec<SaveReply>>,
    changed: Notify,
}

/// The changes that are not written yet.
#[derive(Clone, Copy, Debug)]
struct Pending {
    /// The node's own incarnation.
    incarnation: Incarnation,
    members: Members,
    next: Next,
}

/// The members in the file, compared with the present view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Members {
    Written,
    Changed,
    AddedOrRemoved,
    /// A caller waits for the write.
    Awaited,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    Continue,
    Stop,
}

impl Changes {
    pub(super) fn new(incarnation: Incarnation) -> Self {
        let pending = Pending { incarnation, members: Members::Written, next: Next::Continue };
        Self { pending: Mutex::new(pending), waiting: Mutex::default(), changed: Notify::new() }
    }

    pub(super) fn raise(&self, incarnation: Incarnation) {
        lock(&self.pending).incarnation = incarnation;
        self.changed.notify_one();
    }

    pub(super) fn members_changed(&self, how: Members) {
        let mut pending = lock(&self.pending);
        if pending.members < how {
            pending.members = how;
            self.changed.notify_one();
        }
    }

    pub(super) fn await_write(&self, reply: SaveReply) {
        let mut waiting = lock(&self.waiting);
        // Callers give up on a disk that hangs.
        waiting.retain(|reply| !reply.is_closed());
        waiting.push(reply);
        drop(waiting);
        self.members_changed(Members::Awaited);
    }

    pub(super) fn stop(&self) {
        lock(&self.pending).next = Next::Stop;
        self.changed.notify_one();
    }

    /// Waits until something is due or the node stops. The caller must write the changes it gets.
    async fn take(&self, due: impl Fn(&Pending) -> Option<Instant>) -> Pending {
        loop {
            let due = {
                let mut pending = lock(&self.pending);
                let due = due(&pending);
                if pending.next == Next::Stop || due.is_some_and(|due| due <= Instant::now()) {
                    let taken = *pending;
                    pending.members = Members::Written;
                    return taken;
                }
                due
            };
            match due {
                Some(due) => _ = timeout_at(due, self.changed.notified()).await,
                None => self.changed.notified().await,
            }
        }
    }
}

/// The thread that writes the state file.
pub(super) struct Writer {
    pub(super) folder: Folder,
    /// The content of the file, or the content that it should have if writing failed.
    pub(super) saved: Saved,
    pub(super) supplement: Supplement,
    pub(super) changes: Arc<Changes>,
    pub(super) shared: Arc<Shared>,
    pub(super) status: Arc<Status>,
    /// The time of the last attempt to write.
    pub(super) tried: Instant,
    /// The time when the members were last written.
    pub(super) members_written: Option<Instant>,
    pub(super) retry: Option<Retry>,
}

/// The time of the next attempt after a failure.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retry {
    pause: Duration,
    at: Instant,
}

impl Retry {
    /// Starts with the shortest pause.
    pub(super) fn new() -> Self {
        Self { pause: FIRST_PAUSE, at: Instant::now() + FIRST_PAUSE }
    }
}

/// The shortest time between two writes, so that simultaneous changes need only one.
const MIN_INTERVAL: Duration = Duration::from_millis(100);
/// The shortest time between two writes if only members have changed.
const MEMBERS_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after the first failure. It doubles with each further one.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The longest pause after a failure.
const MAX_PAUSE: Duration = Duration::from_secs(60);

impl Writer {
    /// Writes changes until the node stops, and then the last ones.
    pub(super) async fn run(mut self) {
        loop {
            let pending = self.changes.take(|pending| self.due(pending)).await;
            if self.due(&pending).is_some() {
                self.write(pending).await;
            }
            match pending.next {
                Next::Continue => {}
                Next::Stop => return,
            }
        }
    }

    /// Returns the time of the next write; `None` if the file is up to date.
    fn due(&self, pending: &Pending) -> Option<Instant> {
        if pending.members == Members::Awaited {
            return Some(self.tried);
        }
        if let Some(retry) = self.retry {
            return Some(retry.at);
        }
        if pending.incarnation != self.saved.incarnation {
            return Some(self.tried + MIN_INTERVAL);
        }
        let interval = match pending.members {
            Members::Written => return None,
            Members::Changed => MEMBERS_INTERVAL,
            // In a large cluster the file is long, and other members remember too.
            Members::AddedOrRemoved | Members::Awaited => {
                let count = self.saved.members.len() + self.supplement.len();
                MEMBERS_INTERVAL.min(MIN_INTERVAL * u32::try_from(count.max(1)).unwrap_or(u32::MAX))
            }
        };
        Some(self.members_written.map_or(self.tried + MIN_INTERVAL, |written| written + interval))
    }

    async fn write(&mut self, pending: Pending) {
        self.saved.incarnation = pending.incarnation;
        // These callers made their changes before the members are read.
        let waiting = std::mem::take(&mut *lock(&self.changes.waiting));
        let has_members_changed =
            pending.members != Members::Written || self.retry.is_some() || !waiting.is_empty();
        let (view, gone) = self.shared.published.timeline.everybody();
        let now = unix_seconds(host::wall_clock());
        self.saved.enrol(&gone, now);
        self.saved.update(&view, now);
        let written = host::blocking_here(|| {
            if self.retry.is_some() {
                self.folder.relock()?;
            }
            // This file comes first. After a crash in between, a departure then overrides the old state.
            if has_members_changed {
                self.supplement.update(&self.saved.name, &view, &gone, now);
                self.folder.write_supplement(&self.saved.name, &self.supplement)?;
            }
            self.folder.write(&self.saved)
        })
        .await;
        for reply in waiting {
            // The caller may have given up.
            let _ = reply.send(written.as_ref().map(drop).map_err(io::Error::kind));
        }
        self.tried = Instant::now();
        match written {
            Ok(bytes) => self.on_written(bytes),
            Err(error) => self.on_failed(&error),
        }
    }

    fn on_written(&mut self, bytes: u64) {
        self.members_written = Some(self.tried);
        self.shared.traffic.tallies.count(Tally::StateFileWrites);
        self.status.written(bytes);
        if self.retry.take().is_some() {
            info!(target: TARGET, folder = ?self.folder.path(), "the state file is written again");
        }
    }

    fn on_failed(&mut self, error: &io::Error) {
        self.shared.traffic.tallies.count(Tally::StateFileErrors);
        self.status.failed(error.kind());
        let pause = match self.retry {
            Some(retry) => (retry.pause * 2).min(MAX_PAUSE),
            None => {
                warn!(
                    target: TARGET,
                    folder = ?self.folder.path(),
                    %error,
                    "the state file can't be written; the node keeps the previous file and will \
                     retry; free some disk space, and check that this program may write to the \
                     directory"
                );
                FIRST_PAUSE
            }
        };
        self.retry = Some(Retry { pause, at: self.tried + pause });
    }
}
