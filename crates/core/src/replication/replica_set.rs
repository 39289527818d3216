//! The replicas of one node.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use mingle_wire::native::Replicated;
use tokio::sync::mpsc;

use super::{Core, DEFAULT_LIMIT, OpenError, Settings, Status};
use crate::error::StartError;
use crate::history::member::Member;
use crate::host;
use crate::host::runtime::{Runtime, timeout};
use crate::sync::lock;

/// The name of the replica with the kept messages of a cluster.
const KEPT: &str = "kept";
/// The most packets that wait for the task of a replica.
const MAX_PACKETS: usize = 1024;
/// The longest time that a stopping node waits for the disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A packet with its sender.
pub(crate) type Packet = (Arc<Member>, Vec<u8>);

/// The settings of all replicas of a node, and the kept messages from its last run.
pub(crate) struct Plan {
    kept: Core,
    node: String,
    room: usize,
    folder: Option<PathBuf>,
}

impl Plan {
    /// Reads the kept messages, before the node starts.
    pub(crate) fn new(
        node: &str,
        room: usize,
        folder: Option<PathBuf>,
    ) -> Result<Self, StartError> {
        let kept =
            Settings { name: KEPT, node, limit: DEFAULT_LIMIT, room, folder: folder.as_deref() };
        Ok(Self { kept: Core::open(&kept)?, node: node.to_owned(), room, folder })
    }
}

pub(crate) struct ReplicaSet {
    /// Kept messages. Their task starts with the first one, so they cost nothing before.
    pub(crate) kept: Arc<Core>,
    /// The replicas that have a task; `None` when the node has stopped.
    running: Mutex<Option<BTreeMap<String, Running>>>,
    /// Locked while a replica is opened, so that only one uses each file.
    opening: tokio::sync::Mutex<()>,
    spawn: Spawn,
    /// The name of the node.
    node: String,
    folder: Option<PathBuf>,
    /// The longest packet in bytes, without its envelope.
    room: usize,
    runtime: Runtime,
}

/// Starts the task of a replica, with a link that gets its packets from this channel.
type Spawn = Box<dyn Fn(&Arc<Core>, mpsc::Receiver<Packet>) + Send + Sync>;

struct Running {
    /// Weak, so that a closed replica is freed with its last handle.
    core: Weak<Core>,
    packets: mpsc::Sender<Packet>,
}

impl ReplicaSet {
    pub(crate) fn new(plan: Plan, runtime: Runtime, spawn: Spawn) -> Self {
        let Plan { kept, node, room, folder } = plan;
        let (kept, running) = (Arc::new(kept), Mutex::new(Some(BTreeMap::new())));
        let opening = ().into();
        let replicas = Self { kept, running, opening, spawn, node, folder, room, runtime };
        let status = Status::of(&replicas.kept);
        if status.items > 0 || status.incomplete.is_some() {
            replicas.start_kept();
        }
        replicas
    }

    /// Opens a replica, and starts its task.
    pub(crate) async fn open(&self, name: String, limit: usize) -> Result<Arc<Core>, OpenError> {
        let _opening = self.opening.lock().await;
        if let Some(old) = self.cores().iter().find(|core| core.name == name) {
            if !old.lock().is_closed {
                return Err(OpenError::AlreadyOpen { name });
            }
            old.stopped.wait().await;
        }
        let (node, room, folder) = (self.node.clone(), self.room, self.folder.clone());
        let reading = host::blocking(move || {
            let folder = folder.as_deref();
            Core::open(&Settings { name: &name, node: &node, limit, room, folder })
        });
        let core = Arc::new(reading.await.map_err(|_| OpenError::Stopped)??);
        self.start(&core).ok_or(OpenError::Stopped)?;
        Ok(core)
    }

    /// Starts the task of kept messages, unless it runs.
    pub(crate) fn start_kept(&self) {
        self.start(&self.kept);
    }

    fn start(&self, core: &Arc<Core>) -> Option<()> {
        let mut running = lock(&self.running);
        let running = running.as_mut()?;
        running.retain(|_, old| old.core.upgrade().is_some_and(|core| !core.stopped.is_set()));
        running.entry(core.name.clone()).or_insert_with(|| {
            let (packets, received) = mpsc::channel(MAX_PACKETS);
            core.lock().machine.assume_listed();
            self.runtime.enter(|| (self.spawn)(core, received));
            Running { core: Arc::downgrade(core), packets }
        });
        Some(())
    }

    /// Passes a packet to the task of its replica, without waiting. Returns `None` if there is no such
    /// task, or if its queue is full.
    pub(crate) fn deliver(&self, from: Arc<Member>, packet: Replicated<'_>) -> Option<()> {
        if packet.replica == KEPT {
            self.start_kept();
        }
        let running = lock(&self.running);
        let packets = &running.as_ref()?.get(packet.replica)?.packets;
        packets.try_send((from, packet.body.to_vec())).ok()
    }

    /// Returns `true` if a replica is not open, and is not about to be: peers must wait for a large file.
    pub(crate) fn lacks(&self, name: &str) -> bool {
        let is_open =
            |all: &BTreeMap<_, Running>| all.get(name).is_some_and(|it| !it.packets.is_closed());
        self.opening.try_lock().is_ok() && !lock(&self.running).as_ref().is_some_and(is_open)
    }

    pub(crate) fn cores(&self) -> Vec<Arc<Core>> {
        lock(&self.running).iter().flatten().filter_map(|(_, it)| it.core.upgrade()).collect()
    }

    /// Returns the condition of all open replicas.
    pub(crate) fn statuses(&self) -> Vec<Status> {
        self.cores().iter().filter(|it| !it.stopped.is_set()).map(|it| Status::of(it)).collect()
    }

    /// Closes all replicas. The future waits until they are saved.
    pub(crate) fn close(&self) -> impl Future<Output = ()> + use<> {
        let running = lock(&self.running).take().unwrap_or_default();
        let cores = Vec::from_iter(running.values().filter_map(|it| it.core.upgrade()));
        self.kept.close();
        cores.iter().for_each(|core| core.close());
        async move {
            for core in cores {
                // A disk that hangs must not keep the node from stopping.
                let _ = timeout(STOP_TIMEOUT, core.stopped.wait()).await;
            }
        }
    }
}
