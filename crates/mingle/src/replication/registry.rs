//! The replicas of one node.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use mingle_wire::native::Replicated;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::core::HANDOVER;
use super::members::{Members, Packet};
use super::{Core, DEFAULT_LIMIT, OpenError, Settings, Status, spawn};
use crate::StartError;
use crate::shared::Shared;
use crate::stats::Tally;
use crate::sync::lock;

/// The name of the replica with the kept messages of a cluster.
const KEPT: &str = "kept";
/// The most packets that wait for the task of a replica.
const MAX_PACKETS: usize = 1024;
/// The longest time that a stopping node waits for the disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Registry {
    /// Kept messages. Their task starts with the first one, so they cost nothing before.
    pub(crate) kept: Arc<Core>,
    /// The replicas that have a task; `None` when the node has stopped.
    running: Mutex<Option<BTreeMap<String, Running>>>,
    /// Locked while a replica is opened, so that only one uses each file.
    opening: tokio::sync::Mutex<()>,
    folder: Option<PathBuf>,
    /// The longest packet in bytes, without its envelope.
    room: usize,
    /// The node's runtime.
    runtime: Handle,
}

#[derive(Debug)]
struct Running {
    /// Weak, so that a closed replica is freed with its last handle.
    core: Weak<Core>,
    packets: mpsc::Sender<Packet>,
}

impl Registry {
    pub(crate) fn new(
        node: &str,
        room: usize,
        folder: Option<PathBuf>,
    ) -> Result<Self, StartError> {
        let kept =
            Settings { name: KEPT, node, limit: DEFAULT_LIMIT, room, folder: folder.as_deref() };
        let (kept, running) = (Arc::new(Core::open(&kept)?), Mutex::new(Some(BTreeMap::new())));
        Ok(Self { kept, running, opening: ().into(), folder, room, runtime: Handle::current() })
    }

    /// Opens a replica, and starts its task on the caller's runtime.
    pub(super) async fn open(
        shared: &Arc<Shared>,
        name: String,
        limit: usize,
    ) -> Result<Arc<Core>, OpenError> {
        let _opening = shared.replicas.opening.lock().await;
        if let Some(old) = shared.replicas.cores().iter().find(|core| core.name == name) {
            if !old.lock().is_closed {
                return Err(OpenError::AlreadyOpen { name });
            }
            old.stopped.wait().await;
        }
        let (node, room) = (shared.published.name.clone(), shared.replicas.room);
        let folder = shared.replicas.folder.clone();
        let reading = tokio::task::spawn_blocking(move || {
            let folder = folder.as_deref();
            Core::open(&Settings { name: &name, node: &node, limit, room, folder })
        });
        let core = Arc::new(reading.await.map_err(|_| OpenError::Stopped)??);
        Self::start(shared, &core).ok_or(OpenError::Stopped)?;
        Ok(core)
    }

    /// Starts the task of kept messages, unless it runs.
    pub(crate) fn start_kept(shared: &Arc<Shared>) {
        let _runtime = shared.replicas.runtime.enter();
        Self::start(shared, &shared.replicas.kept);
    }

    fn start(shared: &Arc<Shared>, core: &Arc<Core>) -> Option<()> {
        let mut running = lock(&shared.replicas.running);
        let running = running.as_mut()?;
        running.retain(|_, old| old.core.upgrade().is_some_and(|core| !core.stopped.is_set()));
        running.entry(core.name.clone()).or_insert_with(|| {
            let (packets, received) = mpsc::channel(MAX_PACKETS);
            core.lock().machine.assume_listed();
            spawn(core, Members::new(shared, &core.name, received));
            Running { core: Arc::downgrade(core), packets }
        });
        Some(())
    }

    /// Passes a packet to the task of its replica. It never waits.
    pub(crate) fn deliver(shared: &Arc<Shared>, packet: Replicated<'_>) {
        let queue = || {
            let from = shared.published.timeline.member(packet.sender)?.address();
            if packet.replica == KEPT {
                Self::start_kept(shared);
            }
            let running = lock(&shared.replicas.running);
            let packets = &running.as_ref()?.get(packet.replica)?.packets;
            packets.try_send((from, packet.body.to_vec())).ok()
        };
        if queue().is_none() {
            shared.traffic.tallies.count(Tally::ReplicaPacketsIgnored);
        }
    }

    fn cores(&self) -> Vec<Arc<Core>> {
        lock(&self.running).iter().flatten().filter_map(|(_, it)| it.core.upgrade()).collect()
    }

    /// Returns the condition of all open replicas.
    pub(crate) fn statuses(&self) -> Vec<Status> {
        self.cores().iter().filter(|it| !it.stopped.is_set()).map(|it| Status::of(it)).collect()
    }

    /// Gives peers a moment to pull the last writes of all replicas.
    pub(crate) async fn hand_over(&self) {
        let (deadline, mut tasks) = (Instant::now() + HANDOVER, JoinSet::new());
        for core in self.cores() {
            if core.lock().machine.replica().last_writes().next().is_some() {
                tasks.spawn_on(async move { core.hand_over(deadline).await }, &self.runtime);
            }
        }
        while tasks.join_next().await.is_some() {}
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
                let _ = tokio::time::timeout(STOP_TIMEOUT, core.stopped.wait()).await;
            }
        }
    }
}
