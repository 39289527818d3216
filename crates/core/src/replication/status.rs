use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use mingle_reconcile::MAX_WRITERS;

use super::{Core, Counters, FirstSync, Item, Progress, repairs};

/// The time after which a write to the file counts as stuck.
const STUCK: Duration = Duration::from_secs(10);

/// The size and the condition of a replica on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The kind and the name, such as `store.routes`, or `kept` for the kept messages of a cluster.
    pub name: String,
    /// The number of keys or messages.
    pub items: usize,
    /// Their size in bytes, with [`Item::OVERHEAD`](super::Item::OVERHEAD) for each.
    pub bytes: usize,
    /// The size at which writes fail, in bytes.
    pub limit: usize,
    /// The number of writes by all nodes so far. It is equal on nodes that agree.
    pub writes: u64,
    /// The number of ids under which nodes have written. A run needs one, or one for each name of a
    /// kept message, unless it continues those of a run that ended cleanly. Above 2,097,152, the
    /// writes of further ones do not spread.
    pub writers: usize,
    /// The number of peers that have the replica and answer, up to 64.
    pub contacts: usize,
    /// `true` while this node lacks writes of a peer, because they exceed its limit by far.
    pub is_behind: bool,
    /// The state of the first sync since the replica was opened.
    pub first_sync: FirstSync,
    /// The running download of this node, or of the nearby peer that downloads for it.
    pub transfer: Option<Progress>,
    /// The time for which this node has known of writes that it still lacks; zero if there are none.
    pub lag: Duration,
    /// The number of this node's writes that lost to concurrent ones.
    pub lost: u64,
    /// The milliseconds by which the wall clock is ahead of most peers; 0 if it is within a minute.
    pub clock_error_ms: i64,
    /// The number of received stamps that were too far ahead to advance this node's clock.
    pub stamps_refused: u64,
    /// The number of packets and streams with a wrong key or name, and of streams above the limit.
    pub refused: u64,
    /// The counters of the protocol.
    pub counters: Counters,
    /// The file, if there is a state folder.
    pub file: Option<PathBuf>,
    /// The error of the last write to the file; `TimedOut` while one takes more than 10 s.
    pub disk_error: Option<io::ErrorKind>,
    /// The number of writes to the file that failed.
    pub disk_errors: u64,
    /// The new path of the file, if it was found damaged at the start.
    pub damaged: Option<PathBuf>,
    /// A corrupt file whose writes no peer has replaced, so that entries may be missing or stale.
    /// Restarts keep this state. Moving that file away accepts the loss.
    pub incomplete: Option<PathBuf>,
    /// `true` while the intact writes of that file wait until the node has pulled from all members.
    pub is_recovering: bool,
    /// The minutes since this node last repaired a difference from a peer that had seen the same writes.
    pub minutes_since_repair: Option<u64>,
    /// The entries that those repairs have dropped since the start. Each was either removed, or has
    /// never reached that peer. Write them again if they are still wanted.
    pub undecided: Arc<[Arc<Item>]>,
    /// The file that keeps such entries across restarts, once there have been any.
    pub undecided_file: Option<PathBuf>,
}

impl Status {
    pub(crate) fn of(core: &Core) -> Self {
        let state = core.lock();
        let replica = state.machine.replica();
        let is_stuck = state.saving_since.is_some_and(|since| since.elapsed() > STUCK);
        Self {
            name: core.name.clone(),
            items: replica.count(),
            bytes: replica.bytes(),
            limit: replica.limit(),
            writes: replica.seen().count(),
            writers: replica.seen().writers(),
            contacts: state.machine.contacts().count(),
            is_behind: state.machine.is_behind_for_size(),
            first_sync: state.first_sync(),
            transfer: state.machine.progress(),
            lag: state
                .machine
                .behind_since()
                .map_or(Duration::ZERO, |at| replica.now().instant.since(at)),
            lost: state.lost,
            clock_error_ms: replica.clock_error(),
            stamps_refused: replica.stamps_refused(),
            refused: state.refused,
            counters: state.machine.counters(),
            file: core.file.clone(),
            disk_error: is_stuck.then_some(io::ErrorKind::TimedOut).or(state.disk_error),
            disk_errors: state.disk_errors,
            damaged: core.damaged.clone(),
            incomplete: state.damage.pending.iter().chain(&state.damage.incomplete).next().cloned(),
            is_recovering: !state.damage.pending.is_empty(),
            minutes_since_repair: state.repairs.last.map(|at| at.elapsed().as_secs() / 60),
            undecided: Arc::clone(&state.repairs.undecided),
            undecided_file: (core.file.as_deref().filter(|_| state.repairs.has_file))
                .map(repairs::file_of),
        }
    }

    /// Returns a sentence for each problem that an operator should solve. The node logs them too.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let all = [Fault::Clock, Fault::Unwritable, Fault::Damaged, Fault::Behind, Fault::Writers];
        all.into_iter().filter_map(|fault| self.warning(fault)).collect()
    }

    /// Returns the sentence about one problem, if the replica has that.
    #[must_use]
    pub fn warning(&self, fault: Fault) -> Option<String> {
        let name = &self.name;
        match fault {
            Fault::Clock => (self.clock_error_ms != 0 && self.writes > 0).then(|| {
                let minutes = (self.clock_error_ms.abs() + 30_000) / 60_000;
                let side = if self.clock_error_ms > 0 { "ahead of" } else { "behind" };
                format!(
                    "the clock of this machine is {minutes} min {side} its peers, so writes to {name} \
                     get their time instead: synchronise the clocks"
                )
            }),
            Fault::Unwritable => self.file.as_ref().zip(self.disk_error).map(|(file, kind)| {
                let remedy = match kind {
                    io::ErrorKind::TimedOut => "check the disk, and the kernel's log",
                    _ => "free disk space, and make sure that it may write there",
                };
                format!(
                    "{file:?} can't be written ({kind}), so this node confirms no writes and \
                     delivers no retained messages: {remedy}"
                )
            }),
            Fault::Damaged => self.incomplete.as_ref().or(self.damaged.as_ref()).map(|file| {
                let remedy = match (self.is_recovering, &self.incomplete) {
                    (true, _) => "keep it until the node has pulled from all members",
                    (false, Some(_)) => {
"some writes are lost unless a stopped member has them, so start those or restore a backup, and move it away"
}
                    (false, None) => "check the disk, and delete it",
                };
                format!("the file of {name} was corrupt, and is now {file:?}: {remedy}")
            }),
            Fault::Behind => self.is_behind.then(|| {
                format!(
                    "this node is behind in {name} and serves old data, because a peer has far more \
                     than its limit of {} bytes: give all nodes the same limit, or remove data",
                    self.limit
                )
            }),
            Fault::Writers => (self.writers > MAX_WRITERS / 2).then(|| {
                format!(
                    "{name} has used over half of its {MAX_WRITERS} writers, after which new runs can't \
                     write: move to a new name, or stop all nodes and delete its files"
                )
            }),
        }
    }
}

/// A problem of a replica, for [`Status::warning`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// The wall clock differs from those of the peers.
    Clock,
    /// The file cannot be written.
    Unwritable,
    /// The file was damaged at the start.
    Damaged,
    /// The writes of others exceed the limit by far.
    Behind,
    /// Over half of the ids for writers are used.
    Writers,
}
