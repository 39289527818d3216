//! The state machine for openraft: the table of leases, its timers and its snapshots.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle::Cluster;
use mingle::host::runtime::timeout;
use mingle::sync::lock;
use mingle_leases::{
    Command, JobStatus, Name, Reply, Run, Selection, Table, Ticket, Timers, Usage,
};
use openraft::storage::RaftStateMachine;
use openraft::{
    BasicNode, Entry, EntryPayload, LogId, RaftSnapshotBuilder, Snapshot, SnapshotMeta,
    StorageIOError, StoredMembership,
};
use tokio::sync::watch;

use super::disk::{Disk, Write};
use super::format::{Applied, Stored, Types};
use crate::clock;
use crate::messages::Header;
use crate::node::HELLO;
use crate::node::calls::DECISION;
use crate::status::{Held, Revoked};

#[derive(Clone)]
pub(crate) struct State {
    cluster: Cluster,
    disk: Disk,
    live: Arc<Mutex<Live>>,
    /// The snapshot in the file.
    snapshot: watch::Sender<Option<Encoded>>,
    /// Locked while a snapshot is written, so that an older one never replaces a newer one.
    saving: Arc<tokio::sync::Mutex<()>>,
    /// A test locks this to keep committed entries from being applied.
    #[cfg(test)]
    pub(super) applying: Arc<tokio::sync::Mutex<()>>,
}

/// A snapshot as bytes, which take a fraction of the memory of a second table.
struct Encoded {
    meta: SnapshotMeta<u64, BasicNode>,
    bytes: Vec<u8>,
    dialect: u8,
}

struct Live {
    applied: Applied,
    timers: Timers,
    /// Clients that wait for a change. Dropping a sender wakes them.
    waiting: BTreeMap<Subject, watch::Sender<()>>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Lease(Ticket),
    Holder(Name),
}

impl Applied {
    fn encoded(&self) -> Encoded {
        let (last_log_id, last_membership) = (self.last, self.membership.clone());
        let snapshot_id = format!("{last_log_id:?}");
        let meta = SnapshotMeta { last_log_id, last_membership, snapshot_id };
        Encoded { meta, bytes: self.encode(), dialect: self.table.dialect() }
    }
}

impl Encoded {
    fn to_snapshot(&self) -> Snapshot<Types> {
        Snapshot { meta: self.meta.clone(), snapshot: Box::new(Cursor::new(self.bytes.clone())) }
    }
}

impl Live {
    fn new(applied: Applied, now: Duration) -> Self {
        Self { timers: Timers::new(&applied.table, now), applied, waiting: BTreeMap::new() }
    }

    fn apply(&mut self, command: &Command, now: Duration) -> Reply {
        let table = &mut self.applied.table;
        let Some(ticket) = command.ticket() else { return table.apply(command) };
        let before = table.name_of(ticket).cloned();
        let reply = table.apply(command);
        self.timers.update(table, ticket, now);
        // Only the start or the end of a lease can change the holder.
        if let Some(name) = before.xor(table.name_of(ticket).cloned()) {
            for ticket in table.first(&name).into_iter().chain([ticket]) {
                self.waiting.remove(&Subject::Lease(ticket));
            }
            self.waiting.remove(&Subject::Holder(name));
        }
        reply
    }
}

impl State {
    pub(super) fn new(
        cluster: &Cluster,
        disk: &Disk,
        header: &Header,
        snapshot: Option<Applied>,
    ) -> Self {
        let saved = snapshot.as_ref().map(Applied::encoded);
        let applied = snapshot.unwrap_or_else(|| Applied::new(header.start.clone()));
        let live = Arc::new(Mutex::new(Live::new(applied, cluster.uptime())));
        let (snapshot, saving) = (watch::Sender::new(saved), Arc::default());
        Self {
            cluster: cluster.clone(),
            disk: disk.clone(),
            live,
            snapshot,
            saving,
            #[cfg(test)]
            applying: Arc::default(),
        }
    }

    pub(super) fn membership(&self) -> StoredMembership<u64, BasicNode> {
        lock(&self.live).applied.membership.clone()
    }

    /// Returns the numbers of holders and of waiters.
    pub(crate) fn counts(&self) -> (usize, usize) {
        let table = &lock(&self.live).applied.table;
        (table.names().len(), table.tickets().len() - table.names().len())
    }

    pub(crate) fn lease_usage(&self) -> Usage {
        lock(&self.live).applied.table.lease_usage()
    }

    pub(crate) fn job_usage(&self) -> Usage {
        lock(&self.live).applied.table.job_usage(clock::local())
    }

    pub(super) fn with_reserve(&self, command: &Command, ahead: usize) -> Option<Command> {
        lock(&self.live).applied.table.with_reserve(command, ahead)
    }

    /// Counts the selected leases, and finds the last to expire.
    pub(super) fn revoked(&self, selection: &Selection) -> Revoked {
        let Live { applied, timers, .. } = &*lock(&self.live);
        let ends =
            Vec::from_iter(applied.table.select(selection).filter_map(|it| timers.deadline(it)));
        let last = ends.iter().max().copied().unwrap_or_default();
        Revoked { leases: ends.len(), expire_within: last.saturating_sub(self.cluster.uptime()) }
    }

    pub(super) fn dialect(&self) -> u8 {
        lock(&self.live).applied.table.dialect()
    }

    pub(crate) fn jobs(&self) -> Vec<JobStatus> {
        lock(&self.live).applied.table.jobs(clock::local()).collect()
    }

    pub(super) fn runs(&self) -> Vec<Run> {
        lock(&self.live).applied.table.runs().cloned().collect()
    }

    /// Returns about `room` bytes of the holders after a name, and `true` if more follow.
    pub(super) fn list(&self, after: Option<&Name>, mut room: usize) -> (Vec<Held>, bool) {
        let table = &lock(&self.live).applied.table;
        let held = |name: &Name| {
            let waiters = table.waiters(name).map(str::to_owned).collect();
            Some(Held { name: name.clone(), holder: table.holder(name)?, waiters })
        };
        let names = table.names().skip_while(|&name| after.is_some_and(|after| name <= after));
        let (mut all, mut page) = (names.filter_map(held), Vec::new());
        while room > 0
            && let Some(held) = all.next()
        {
            room = room.saturating_sub(held.size());
            page.push(held);
        }
        (page, all.next().is_some())
    }

    /// Returns the commands for leases whose time is over.
    pub(super) fn due(&self, most: usize) -> Vec<Command> {
        lock(&self.live).timers.due(self.cluster.uptime()).take(most).collect()
    }

    /// Returns `true` if the command would only put a client in line behind another holder.
    pub(super) fn only_queues(&self, command: &Command) -> bool {
        let Command::Acquire(ticket, request) = command else { return false };
        let holder = lock(&self.live).applied.table.first(&request.name);
        request.waits && holder.is_some_and(|holder| holder != *ticket)
    }

    pub(super) fn forget_gone_clients(&self) {
        lock(&self.live).waiting.retain(|_, clients| !clients.is_closed());
    }

    pub(super) async fn await_grant(&self, ticket: Ticket) -> Reply {
        // A revoked waiter still moves up in line, but its client must not begin its work.
        let state = |table: &Table| {
            if table.is_revoked(ticket) { Reply::Ended } else { table.state(ticket) }
        };
        let waits = |table: &Table| matches!(state(table), Reply::Lease(_, None));
        self.wait_if(Subject::Lease(ticket), waits).await;
        state(&lock(&self.live).applied.table)
    }

    pub(super) async fn await_change(&self, name: Name, fence: Option<u64>) -> Reply {
        let is_same = |table: &Table| table.holder(&name).map(|holder| holder.fence) == fence;
        self.wait_if(Subject::Holder(name.clone()), is_same).await;
        Reply::Holder(lock(&self.live).applied.table.holder(&name))
    }

    async fn wait_if(&self, subject: Subject, condition: impl FnOnce(&Table) -> bool) {
        let changes = {
            let live = &mut *lock(&self.live);
            condition(&live.applied.table)
                .then(|| live.waiting.entry(subject).or_default().subscribe())
        };
        if let Some(mut changes) = changes {
            // An answer without a change shows the client that this leader is alive.
            let _ = timeout(HELLO, changes.changed()).await;
        }
    }

    /// Returns the last entry of the snapshot, and its bytes.
    pub(super) fn snapshot_size(&self) -> Option<(Option<LogId<u64>>, u64)> {
        self.snapshot.borrow().as_ref().map(|it| (it.meta.last_log_id, it.bytes.len() as u64))
    }

    /// Waits until the file has a snapshot that includes this entry.
    pub(super) async fn await_snapshot(&self, entry: LogId<u64>) -> Stored<()> {
        let mut snapshots = self.snapshot.subscribe();
        let saved = snapshots
            .wait_for(|it| it.as_ref().is_some_and(|it| it.meta.last_log_id >= Some(entry)));
        timeout(DECISION, saved).await.map(drop).map_err(|it| StorageIOError::write(&it).into())
    }

    async fn save(&self, snapshot: Encoded) -> Stored<()> {
        let _saving = self.saving.lock().await;
        let last = snapshot.meta.last_log_id;
        if self.snapshot.borrow().as_ref().is_none_or(|saved| saved.meta.last_log_id < last) {
            self.disk.write(Write::Snapshot(snapshot.bytes.clone(), snapshot.dialect)).await?;
            self.snapshot.send_replace(Some(snapshot));
        }
        Ok(())
    }
}

impl RaftStateMachine<Types> for State {
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> Stored<(Option<LogId<u64>>, StoredMembership<u64, BasicNode>)> {
        let applied = &lock(&self.live).applied;
        Ok((applied.last, applied.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Stored<Vec<Vec<Reply>>>
    where
        I: IntoIterator<Item = Entry<Types>> + Send,
    {
        #[cfg(test)]
        let _applying = self.applying.lock().await;
        let (mut live, now) = (lock(&self.live), self.cluster.uptime());
        let apply = |Entry { log_id, payload }: Entry<Types>| {
            live.applied.last = Some(log_id);
            match payload {
                EntryPayload::Normal(all) => all.iter().map(|it| live.apply(it, now)).collect(),
                EntryPayload::Membership(membership) => {
                    live.applied.membership = StoredMembership::new(Some(log_id), membership);
                    Vec::new()
                }
                EntryPayload::Blank => Vec::new(),
            }
        };
        Ok(entries.into_iter().map(apply).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Cursor<Vec<u8>>>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMeta<u64, BasicNode>,
        bytes: Box<Cursor<Vec<u8>>>,
    ) -> Stored<()> {
        let applied = Applied::decode(bytes.get_ref()).map_err(|it| StorageIOError::read(&it))?;
        self.save(applied.encoded()).await?;
        *lock(&self.live) = Live::new(applied, self.cluster.uptime());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<Types>>> {
        Ok(self.snapshot.borrow().as_ref().map(Encoded::to_snapshot))
    }
}

impl RaftSnapshotBuilder<Types> for State {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<Types>> {
        let encoded = lock(&self.live).applied.encoded();
        let snapshot = encoded.to_snapshot();
        self.save(encoded).await.map(|()| snapshot)
    }
}
