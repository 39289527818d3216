use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use mingle_rumor::Machine;

use super::core::{Guard, State};
use super::{Change, Core, FirstSync, HoldError, Id, OpenError, Replica, Status};
use crate::driver::Handle;
use crate::host::runtime::timeout;
use crate::queues::fanout::{Queue, Subscription};

/// The handle of a running replica. It is cheap to clone, and the replica closes with the last one.
#[derive(Clone, Debug)]
pub struct Replicator {
    core: Arc<CloseOnDrop>,
    /// Keeps the node running. `None` for rumors without a cluster.
    node: Option<Handle>,
}

#[derive(Debug)]
struct CloseOnDrop(Arc<Core>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Replicator {
    pub(crate) fn new(core: Arc<Core>, node: Option<Handle>) -> Self {
        Self { core: Arc::new(CloseOnDrop(core)), node }
    }

    pub(crate) fn core(&self) -> &Arc<Core> {
        &self.core.0
    }

    /// Locks the replica to read or write. Writes spread when the result is dropped, so do that soon.
    #[must_use]
    pub fn lock(&self) -> Locked<'_> {
        Locked(self.core().lock())
    }

    /// Waits until this node and at least `wanted - 1` other members have a write, and returns their
    /// names. Members with a state folder confirm it when it is on their disk.
    ///
    /// # Errors
    ///
    /// Fails if that takes longer than `within`, or if this node's disk fails.
    pub async fn held_by(
        &self,
        id: Id,
        wanted: usize,
        within: Duration,
    ) -> Result<Vec<Arc<str>>, HoldError> {
        let core = self.core();
        let missing = |machine: &Machine, holders: &[SocketAddr]| {
            let lacking = wanted.checked_sub(holders.len() + 1).filter(|&count| count > 0)?;
            let others = machine.contacts().filter(|peer| holders.binary_search(peer).is_err());
            Some(others.take(lacking.saturating_add(SPARE)).collect())
        };
        let confirmed = async {
            core.confirm(id, missing).await;
            Ok(())
        };
        let both = async { tokio::try_join!(core.stored(id), confirmed) };
        let is_late = timeout(within, both).await.ok().transpose()?.is_none();
        let holders = self.holders(id);
        if holders.len() >= wanted {
            Ok(holders)
        } else if is_late || !core.lock().is_closed {
            Err(HoldError::TooFew { holders, wanted })
        } else {
            Err(HoldError::Stopped)
        }
    }

    /// Returns the names of the members that have confirmed a write, sorted.
    fn holders(&self, id: Id) -> Vec<Arc<str>> {
        let Some(node) = &self.node else { return Vec::new() };
        let state = self.core().lock();
        let mut names = self.core().holders(&state.machine, id);
        if state.machine.is_stored(id) {
            names.insert(node.shared.published.name.as_str().into());
        }
        names.into_iter().collect()
    }

    /// Waits until this node has pulled from a peer that has synced, or from every reachable peer with
    /// the replica. Returns `false` if the replica is closed first. It waits for as long as the node
    /// reaches no peer.
    pub async fn caught_up(&self) -> bool {
        let called = self.lock().now().instant;
        let check = |State { machine, .. }: &mut State| {
            let has_all = machine.behind_since().is_none_or(|since| since > called);
            let is_current = machine.first_sync() == FirstSync::Complete && has_all;
            ((is_current || machine.is_stranded()) && !machine.is_behind_for_size()).then_some(())
        };
        self.core().until(check).await.is_some()
    }

    /// Returns the size and the condition of the replica.
    #[must_use]
    pub fn status(&self) -> Status {
        Status::of(self.core())
    }

    /// Closes the replica for all handles, and waits until it is saved. It first waits for a peer to
    /// get the last writes, for up to a second and eight round trips.
    pub async fn close(&self) {
        if self.node.as_ref().is_none_or(|node| !node.shared.published.live_others().is_empty()) {
            self.core().hand_over().await;
        }
        self.core().close();
        self.core().stopped.wait().await;
    }
}

/// The number of additional peers to ask for a confirmation, in case some are slow.
const SPARE: usize = 3;

/// Checks the name of a store or of rumors.
///
/// # Errors
///
/// Fails unless it has 1 to 64 lower-case letters, digits, `-` or `_`.
pub fn check_name(name: &str) -> Result<(), OpenError> {
    let is_plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
    let is_valid = (1..=64).contains(&name.len()) && name.bytes().all(is_plain);
    if is_valid { Ok(()) } else { Err(OpenError::Name { name: name.to_owned() }) }
}

/// Exclusive access to a [`Replica`]: [`Replicator::lock`].
#[derive(Debug)]
pub struct Locked<'a>(Guard<'a>);

impl Locked<'_> {
    /// Returns `true` if writes are no longer sent or saved.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.is_closed
    }

    /// Subscribes to all later changes of keys with this prefix.
    #[must_use]
    pub fn watch(&mut self, prefix: &str) -> Subscription<Change> {
        self.subscribe(prefix, usize::MAX)
    }

    /// Subscribes like [`Locked::watch`], but reports a gap when more than 512 KiB of changes have
    /// been waiting for over a second.
    #[must_use]
    pub fn follow(&mut self, prefix: &str) -> Subscription<Change> {
        self.subscribe(prefix, 512 << 10)
    }

    /// Passes all changes so far to their subscribers. Dropping the lock does that too.
    pub fn publish_changes(&mut self) {
        self.0.publish_changes();
    }

    fn subscribe(&mut self, prefix: &str, backlog: usize) -> Subscription<Change> {
        self.publish_changes();
        let queue = Arc::new(Queue::new());
        if self.is_closed() {
            queue.close();
        } else {
            self.0.watchers.add(prefix, &queue, backlog);
        }
        queue.into()
    }
}

impl Deref for Locked<'_> {
    type Target = Replica;

    fn deref(&self) -> &Replica {
        self.0.machine.replica()
    }
}

impl DerefMut for Locked<'_> {
    fn deref_mut(&mut self) -> &mut Replica {
        self.0.machine.replica_mut()
    }
}
