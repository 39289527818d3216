//! The state machine of one replica, shared by its handles and its task.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime};

use mingle_reconcile::{Change, Id, Now, Replica};
use mingle_rumor::{Cursor, FirstSync, Machine};
use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;
use tokio::time::Instant;
use tracing::warn;

use super::repairs::Repairs;
use super::salvage::Damage;
use super::watchers::Watchers;
use super::{HoldError, file, first_sync, snapshots, writers};
use crate::error::StartError;
use crate::history::member::Member;
use crate::host::Clock;
use crate::host::runtime::{timeout, timeout_at};
use crate::queues::fanout::Item;
use crate::random::entropy;
use crate::sync::{Flag, lock};

#[derive(Debug)]
pub(crate) struct Core {
    pub(crate) name: String,
    pub(super) file: Option<PathBuf>,
    /// The new path of a file that was found damaged.
    pub(super) damaged: Option<PathBuf>,
    pub(super) clock: Clock,
    /// Set when the task has ended.
    pub(super) stopped: Flag,
    /// Notified after each change that a waiting task may need to see.
    pub(super) changed: Arc<Notify>,
    /// Notified when there are outputs, but nothing that other tasks need to see.
    pub(super) outputs: Notify,
    /// The member that each listed peer of the machine stands for. It changes only while the state is
    /// locked, together with that peer's confirmations.
    pub(crate) listed: Arc<Listed>,
    state: Mutex<State>,
}

/// Members by their addresses.
pub(crate) type Listed = Mutex<BTreeMap<SocketAddr, Arc<Member>>>;

/// The settings of a [`Core`].
pub(crate) struct Settings<'a> {
    /// The kind and the name of the replica.
    pub(crate) name: &'a str,
    /// The name of this node.
    pub(crate) node: &'a str,
    /// The limit of the replica, in bytes.
    pub(crate) limit: usize,
    /// The longest packet in bytes, without its envelope.
    pub(crate) room: usize,
    pub(crate) folder: Option<&'a Path>,
}

#[derive(Debug)]
pub(crate) struct State {
    pub(crate) machine: Machine,
    pub(crate) is_closed: bool,
    /// The number of packets and streams refused because of their key, label or name.
    pub(crate) refused: u64,
    /// Some peers whose confirmations are overdue, until the task has passed them to the link.
    pub(super) overdue: BTreeSet<SocketAddr>,
    /// The number of own writes that lost to concurrent ones.
    pub(super) lost: u64,
    /// The error of the last write to the file.
    pub(super) disk_error: Option<io::ErrorKind>,
    /// The number of writes to the file that failed.
    pub(super) disk_errors: u64,
    /// The start of the write to the file that is in progress.
    pub(super) saving_since: Option<Instant>,
    pub(super) damage: Damage,
    pub(super) repairs: Repairs,
    pub(super) watchers: Watchers,
}

/// The first pause before confirmations are requested again. It doubles up to [`LONGEST_RETRY`].
pub(super) const FIRST_RETRY: Duration = Duration::from_millis(25);
pub(super) const LONGEST_RETRY: Duration = Duration::from_millis(400);
/// The most peers to ask at once, so that their answers fit into the receive buffer.
const MAX_ASKED: usize = 512;
/// The wait for confirmations on a LAN after which the links to some of those peers are tested.
const OVERDUE: Duration = Duration::from_millis(300);
const MAX_OVERDUE: usize = 8;
/// The longest wait for peers before an orderly end, besides the round trips for a pull on a new stream.
const HANDOVER: Duration = Duration::from_secs(1);
const HANDOVER_ROUND_TRIPS: u32 = 8;

impl Core {
    /// Creates the machine, and reads its file.
    pub(crate) fn open(settings: &Settings<'_>) -> Result<Self, StartError> {
        let &Settings { name, node, limit, room, folder } = settings;
        let (clock, random) = (Clock::start(), || entropy().map(u64::from_le_bytes));
        let replica = Replica::new(node, random()?, limit, now(&clock));
        let room = room.saturating_sub(mingle_wire::native::Replicated::overhead(name, node));
        let mut machine = Machine::new(replica, random()?, room);
        machine.enable_transfers();
        let file = folder.map(|folder| folder.join(format!("{name}.replica")));
        let loaded = file.as_ref().map(|file| file::load(file, &mut machine)).transpose()?;
        let (damaged, damage) = loaded.unwrap_or_default();
        if let Some(file) = &file {
            writers::take_over(file, machine.replica_mut());
            first_sync::restore(file, &mut machine);
        }
        let (machine, clock) = snapshots::resume(name).unwrap_or((machine, clock));
        let state = Mutex::new(State {
            repairs: Repairs::load(file.as_deref()),
            machine,
            is_closed: false,
            refused: 0,
            overdue: BTreeSet::new(),
            lost: 0,
            disk_error: None,
            disk_errors: 0,
            saving_since: None,
            damage,
            watchers: Watchers::default(),
        });
        let (name, stopped, changed) = (name.to_owned(), Flag::new(), Arc::default());
        let (outputs, listed) = (Notify::new(), Arc::default());
        Ok(Self { name, file, damaged, clock, stopped, changed, outputs, listed, state })
    }

    /// Locks the state, and sets its time.
    pub(crate) fn lock(&self) -> Guard<'_> {
        let mut state = lock(&self.state);
        let before = Some(state.progress());
        state.machine.replica_mut().advance(now(&self.clock));
        Guard { core: self, state, before }
    }

    /// Locks the state for an input, after which all waiting tasks look at it again.
    pub(crate) fn input(&self) -> Guard<'_> {
        let mut state = self.lock();
        state.before = None;
        state
    }

    /// Waits until `check` returns a value. Returns `None` if the replica is closed first.
    pub(super) async fn until<T>(
        &self,
        mut check: impl FnMut(&mut State) -> Option<T>,
    ) -> Option<T> {
        loop {
            let changed = self.changed.notified();
            if let Some(found) = self.lock_open().map(|mut state| check(&mut state))? {
                return Some(found);
            }
            changed.await;
        }
    }

    /// Waits until the replica is closed.
    pub(crate) async fn closed(&self) {
        self.until(|_| None::<()>).await;
    }

    /// Locks the state, unless the replica is closed.
    pub(crate) fn lock_open(&self) -> Option<Guard<'_>> {
        Some(self.lock()).filter(|state| !state.is_closed)
    }

    /// Waits until a write is on this node's disk, if there is a file.
    pub(crate) async fn stored(&self, id: Id) -> Result<(), HoldError> {
        let check = |state: &mut State| {
            if state.machine.is_stored(id) {
                return Some(Ok(()));
            }
            Some(Err(HoldError::Disk { kind: state.disk_error?, file: self.file.clone()? }))
        };
        self.until(check).await.unwrap_or(Err(HoldError::Stopped))
    }

    /// Requests confirmations of a write until `missing` returns `None`, or the replica is closed.
    /// `missing` receives the sorted holders, and returns the peers to ask.
    pub(crate) async fn confirm(
        &self,
        id: Id,
        missing: impl Fn(&Machine, &[SocketAddr]) -> Option<Vec<SocketAddr>>,
    ) {
        let missing = |machine: &Machine| missing(machine, &Vec::from_iter(machine.holders(id)));
        let (mut pause, began) = (FIRST_RETRY, Instant::now());
        for round in 0.. {
            let rtt = {
                // As an input, each retry of a waiting write would wake all others.
                let State { machine, overdue, .. } = &mut *self.lock();
                let peers = missing(machine).unwrap_or_default();
                let start = (round * MAX_ASKED).checked_rem(peers.len()).unwrap_or(0);
                if began.elapsed() >= OVERDUE + 4 * machine.round_trip() {
                    overdue.extend(peers.iter().skip(start).take(MAX_OVERDUE));
                }
                for &peer in peers.iter().cycle().skip(start).take(peers.len().min(MAX_ASKED)) {
                    // Many peers get the write sooner from each other than from this node.
                    if peers.len() <= 8 || pause == LONGEST_RETRY {
                        machine.announce_to(peer);
                    }
                    machine.request_confirmation(peer, id);
                    self.outputs.notify_one();
                }
                machine.round_trip()
            };
            let done = self.until(|state| missing(&state.machine).is_none().then_some(()));
            if timeout(pause.max(rtt), done).await.is_ok() {
                return;
            }
            pause = (pause * 2).min(LONGEST_RETRY);
        }
    }

    /// Returns the names of the other members that have confirmed a write. `machine` is the one of
    /// this replica, and proves that it is locked.
    pub(crate) fn holders(&self, machine: &Machine, id: Id) -> BTreeSet<Arc<str>> {
        let listed = lock(&self.listed);
        machine.holders(id).filter_map(|peer| Some(listed.get(&peer)?.name().into())).collect()
    }

    pub(super) fn handover_time(&self) -> Duration {
        HANDOVER + HANDOVER_ROUND_TRIPS * self.lock().machine.round_trip()
    }

    /// Gives peers a moment to pull this node's last writes, before an orderly end.
    pub(super) async fn hand_over(&self) {
        let deadline = Instant::now() + self.handover_time();
        let last = Vec::from_iter(self.lock().machine.replica().last_writes());
        let missing = |machine: &Machine, holders: &[SocketAddr]| {
            holders.is_empty().then(|| machine.contacts().take(4).collect())
        };
        for id in last {
            if timeout_at(deadline, self.confirm(id, missing)).await.is_err() {
                let fate = if self.file.is_some() { "wait for its next start" } else { "are lost" };
                return warn!(
                    target: "mingle::replication::core",
                    replica = self.name,
                    "no peer confirmed the last writes of this node; those that no peer has {fate}"
                );
            }
        }
    }

    /// Ends all subscriptions, and makes the task save the rest and end.
    pub(crate) fn close(&self) {
        let mut state = self.input();
        state.is_closed = true;
        state.machine.close();
        state.watchers.close();
    }
}

fn now(clock: &Clock) -> Now {
    let wall = clock.wall_clock().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Now::new(clock.now(), u64::try_from(wall.as_millis()).unwrap_or(u64::MAX))
}

/// The facts for which tasks wait: the count of writes, the need to save, and the state of the sync.
type Facts = (u64, bool, (FirstSync, bool), Option<mingle_proto::Instant>);

impl State {
    /// Returns the state of the first sync, which includes the readable writes of a corrupt file.
    pub(super) fn first_sync(&self) -> FirstSync {
        match self.machine.first_sync() {
            FirstSync::Searching if self.machine.has_salvage() => FirstSync::Receiving,
            other => other,
        }
    }

    fn progress(&self) -> Facts {
        let machine = &self.machine;
        (
            machine.replica().seen().count(),
            machine.must_save(),
            (machine.first_sync(), machine.is_stranded()),
            machine.behind_since(),
        )
    }

    pub(super) fn publish_changes(&mut self) {
        let changes = self.machine.replica_mut().take_changes();
        if changes.is_empty() {
            return;
        }
        self.lost += changes.iter().filter(|it| matches!(it, Change::Lost { .. })).count() as u64;
        self.watchers.publish(&changes);
    }
}

/// The locked state. Dropping it notifies subscribers and waiting tasks of what has changed.
#[derive(Debug)]
pub(crate) struct Guard<'a> {
    state: MutexGuard<'a, State>,
    core: &'a Core,
    /// The progress when it was locked; `None` for an input.
    before: Option<Facts>,
}

impl Deref for Guard<'_> {
    type Target = State;

    fn deref(&self) -> &State {
        &self.state
    }
}

impl DerefMut for Guard<'_> {
    fn deref_mut(&mut self) -> &mut State {
        &mut self.state
    }
}

impl Drop for Guard<'_> {
    fn drop(&mut self) {
        self.publish_changes();
        if Some(self.progress()) != self.before {
            self.core.changed.notify_waiters();
        }
    }
}

/// Reads the messages of one topic straight from the replica, so it needs no queue.
#[derive(Debug)]
pub(crate) struct Reader {
    core: Arc<Core>,
    cursor: Cursor,
    /// The next change, while there is nothing to read.
    changed: Option<Pin<Box<OwnedNotified>>>,
}

impl Reader {
    pub(crate) fn new(core: &Arc<Core>, topic: &str) -> Self {
        Self { core: Arc::clone(core), cursor: core.lock().machine.subscribe(topic), changed: None }
    }

    pub(crate) fn poll(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Item<Arc<super::Item>>>> {
        loop {
            if let Some(changed) = &mut self.changed {
                ready!(changed.as_mut().poll(context));
                self.changed = None;
            }
            let changed = Arc::clone(&self.core.changed).notified_owned();
            let Some(mut state) = self.core.lock_open() else { return Poll::Ready(None) };
            match state.machine.poll_delivery(&mut self.cursor).map(|delivery| delivery.message) {
                Some(Ok(message)) => return Poll::Ready(Some(Item::Item(message))),
                Some(Err(missed)) => return Poll::Ready(Some(Item::Gap { missed })),
                None => self.changed = Some(Box::pin(changed)),
            }
        }
    }
}
