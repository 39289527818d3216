//! The state that a node stores for its next start: its incarnation and the members it knows. A
//! separate thread writes it, so that the node never waits for the disk.

mod folder;
mod saved;
mod supplement;
mod writer;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{self, Duration};

use mingle_proto::Node;
use mingle_wire::Incarnation;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::{debug, warn};

use self::folder::Folder;
use self::saved::{Saved, unix_seconds};
use self::supplement::Supplement;
use self::writer::{Changes, Members, Retry, Writer};
use crate::error::StartError;
use crate::history::roll::{Entries, Entry};
use crate::host::runtime::timeout;
use crate::host::{self, files};
use crate::shared::Shared;
use crate::stats::{Stats, Tally};
use crate::sync::lock;
use crate::transport::Directory;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::state";

/// A locked folder, and the state that was in it.
#[derive(Debug)]
pub(crate) struct Opened {
    folder: Folder,
    saved: Option<Saved>,
}

impl Opened {
    /// Locks the folder, and reads the state of this node. Without a name, it takes the state that
    /// is there.
    pub(crate) fn open(path: &Path, name: Option<&str>, label: &str) -> Result<Self, StartError> {
        let (folder, saved) = Folder::open(path, name, label)?;
        Ok(Self { folder, saved })
    }

    /// Returns the name that the node had.
    pub(crate) fn name(&self) -> Option<&str> {
        self.saved.as_ref().map(|saved| saved.name.as_str())
    }

    /// Returns the last known incarnation of the node.
    pub(crate) fn incarnation(&self) -> Option<Incarnation> {
        self.saved.as_ref().map(|saved| saved.incarnation)
    }

    /// Writes the first state of this run, before the node starts.
    pub(crate) fn begin(
        self,
        name: &str,
        label: &str,
        incarnation: Incarnation,
    ) -> Result<Plan, StartError> {
        let Self { folder, saved } = self;
        let is_fresh = saved.is_none();
        let supplement =
            if is_fresh { Supplement::default() } else { folder.load_supplement(name)? };
        let (members, urls) = saved.map(|saved| (saved.members, saved.urls)).unwrap_or_default();
        let (name, label) = (name.to_owned(), label.to_owned());
        let saved = Saved { name, label, incarnation, members, urls };
        let now = unix_seconds(host::wall_clock());
        let ephemeral = supplement.entries(now).filter(|(_, entry)| entry.counts()).count();
        let (path, remembered) = (folder.file(&saved.name), saved.members.len() + ephemeral);
        // Deleting the state file resets a node, so the other file must not outlive it.
        let reset =
            if is_fresh { folder.write_supplement(&saved.name, &supplement) } else { Ok(()) };
        let file = match reset.and_then(|()| folder.write(&saved)) {
            Ok(bytes) => StateFile {
                path,
                bytes,
                written: Instant::now().into_std(),
                error: None,
                remembered,
            },
            // A full disk does not end a running node, so it does not prevent a start either.
            Err(error) if is_full(&error) => {
                warn!(
                    target: TARGET,
                    folder = ?folder.path(), %error,
                    "the state file can't be written, but the node starts; free some disk space"
                );
                StateFile::left_over(path, error.kind(), remembered)
            }
            Err(error) => return Err(super::files::refused(folder.path(), &error)),
        };
        debug!(
            target: TARGET,
            file = ?file.path, bytes = file.bytes, members = saved.members.len(), "the state directory is open"
        );
        Ok(Plan { folder, saved, supplement, status: Arc::new(Status(Mutex::new(file))) })
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The state that a node starts with.
#[derive(Debug)]
pub(crate) struct Plan {
    folder: Folder,
    saved: Saved,
    supplement: Supplement,
    status: Arc<Status>,
}

impl Plan {
    /// Returns the condition of the file, which the writer keeps up to date.
    pub(crate) fn status(&self) -> Arc<Status> {
        Arc::clone(&self.status)
    }

    /// Returns the members that the node knew, the most promising first. The node
    /// uses some thousands of them, in random order.
    pub(crate) fn remembered(&self) -> Vec<(String, Entry)> {
        let now = unix_seconds(host::wall_clock());
        let mut members = self.saved.entries(now);
        let room = MAX_DIALLED.saturating_sub(members.len()).min(MAX_EPHEMERAL_DIALLED);
        let ephemeral = self.supplement.entries(now).filter(|(_, entry)| !entry.has_left);
        members.extend(ephemeral.take(room).map(|(name, entry)| (name.to_owned(), entry)));
        members.sort_by_key(|(_, entry)| entry.downtime);
        members
    }

    /// Returns all members that the node knew. A name occurs twice after a crash between the writes of
    /// the two files, or after a rollback.
    pub(crate) fn roll(&self) -> Entries {
        let now = unix_seconds(host::wall_clock());
        let permanent = self.saved.entries(now).into_iter().map(|(name, it)| (name.into(), it));
        permanent.chain(self.supplement.entries(now).map(|(name, it)| (name.into(), it))).collect()
    }

    /// Passes these members and their URLs to the directory of the transport.
    pub(crate) fn teach(&self, directory: &dyn Directory) {
        for (name, url) in &self.saved.urls {
            if let Some(member) = self.saved.members.get(name) {
                directory.learn(member.address, name, Some(url), false);
            }
        }
        for (name, entry) in self.remembered().iter().filter(|(_, entry)| entry.grace.is_some()) {
            directory.learn(entry.address, name, self.supplement.url(name), false);
        }
        // Such a transport would drop the pings that find the members which still run.
        if directory.checks_names() {
            for (name, entry) in self.remembered() {
                directory.learn(entry.address, &name, None, false);
            }
        }
    }
}

/// The most members that a node dials after a restart. Permanent members take precedence.
pub(crate) const MAX_DIALLED: usize = 1024;
/// The most ephemeral members among them.
const MAX_EPHEMERAL_DIALLED: usize = 64;

/// The channel for the result of [`StateSaver::save_now`].
pub(crate) type SaveReply = oneshot::Sender<Result<(), io::ErrorKind>>;

/// The file in which a node stores its state, and its condition. Returned by
/// [`crate::Cluster::state_file`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StateFile {
    /// The path of the file.
    pub path: PathBuf,
    /// The size in bytes.
    pub bytes: u64,
    /// The time when it was last written.
    pub written: time::Instant,
    /// The error of the last attempt to write it; `None` if that succeeded.
    pub error: Option<io::ErrorKind>,
    /// The number of other members in it when the node started, which the node tries to join.
    pub remembered: usize,
}

impl StateFile {
    /// Describes the file from an earlier run, after an attempt to replace it failed.
    fn left_over(path: PathBuf, error: io::ErrorKind, remembered: usize) -> Self {
        let (old, now) = (files::metadata(&path).ok(), Instant::now());
        let age = old.and_then(|old| host::wall_clock().duration_since(old.modified?).ok());
        let written = age.and_then(|age| now.checked_sub(age)).unwrap_or(now).into_std();
        Self {
            path,
            bytes: old.map_or(0, |old| old.bytes),
            written,
            error: Some(error),
            remembered,
        }
    }
}

/// The condition of the state file, for handles.
#[derive(Debug)]
pub(crate) struct Status(Mutex<StateFile>);

impl Status {
    pub(crate) fn get(&self) -> StateFile {
        lock(&self.0).clone()
    }

    fn written(&self, bytes: u64) {
        let mut file = lock(&self.0);
        (file.bytes, file.written, file.error) = (bytes, Instant::now().into_std(), None);
    }

    fn failed(&self, kind: io::ErrorKind) {
        lock(&self.0).error = Some(kind);
    }

    pub(crate) fn add_to(&self, stats: &mut Stats) {
        let file = self.get();
        stats.gauge("state_file_bytes", "Size of the state file.", file.bytes);
        let help = "Time since the state file was last written, which happens only after changes.";
        let age = Instant::from_std(file.written).elapsed();
        stats.gauge("state_file_age_seconds", help, age.as_secs());
        let help = "1 while the state file can't be written.";
        stats.gauge("state_file_failing", help, u64::from(file.error.is_some()));
    }
}

/// Sends changes to the thread that writes the state file.
#[derive(Debug)]
pub(crate) struct StateSaver {
    changes: Arc<Changes>,
    incarnation: Incarnation,
    view_version: u64,
    /// Completes when the thread has ended.
    ended: Option<oneshot::Receiver<()>>,
}

/// The longest time that a stopping node waits for the disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

impl StateSaver {
    /// Starts the thread.
    pub(crate) fn start(plan: Plan, shared: &Arc<Shared>) -> Self {
        let Plan { folder, saved, supplement, status } = plan;
        let error = status.get().error;
        let incarnation = saved.incarnation;
        let changes = Arc::new(Changes::new(incarnation));
        let (end, ended) = oneshot::channel();
        let outcome = if error.is_none() { Tally::StateFileWrites } else { Tally::StateFileErrors };
        shared.traffic.tallies.count(outcome);
        let writer = Writer {
            folder,
            saved,
            supplement,
            changes: Arc::clone(&changes),
            shared: Arc::clone(shared),
            status: Arc::clone(&status),
            tried: Instant::now(),
            members_written: None,
            retry: error.map(|_| Retry::new()),
        };
        let write = async move {
            writer.run().await;
            // The receiver is gone if the driver panicked.
            let _ = end.send(());
        };
        if let Err(error) = host::spawn_thread("mingle state", write) {
            shared.traffic.tallies.count(Tally::StateFileErrors);
            status.failed(error.kind());
            warn!(
                target: TARGET,
                %error, "can't start the thread that writes the state file; the file will not be updated"
            );
        }
        Self { changes, incarnation, view_version: 0, ended: Some(ended) }
    }

    /// Compares the node with the last call, and sends changes to the thread.
    pub(crate) fn update(&mut self, node: &Node) {
        let (incarnation, view_version) = (node.local_incarnation(), node.view_version());
        if self.incarnation != incarnation {
            self.incarnation = incarnation;
            self.changes.raise(incarnation);
        }
        if self.view_version != view_version {
            self.view_version = view_version;
            self.changes.members_changed(Members::Changed);
        }
    }

    /// Notes that a member has come or gone for good, which a crash should not undo.
    pub(crate) fn save_soon(&self) {
        self.changes.members_changed(Members::AddedOrRemoved);
    }

    /// Writes the members immediately, and replies when they are on the disk.
    pub(crate) fn save_now(&self, reply: SaveReply) {
        self.changes.await_write(reply);
    }

    /// Writes the last changes, and unlocks the folder.
    pub(crate) async fn stop(mut self) {
        self.changes.stop();
        let Some(ended) = self.ended.take() else { return };
        if timeout(STOP_TIMEOUT, ended).await.is_err() {
            warn!(
                target: TARGET,
                "the last state was not written in time, because the disk is slow"
            );
        }
    }
}

/// Writes the last changes even if the driver panics.
impl Drop for StateSaver {
    fn drop(&mut self) {
        self.changes.stop();
    }
}
