//! The handle with which a program writes its own state and reads those of others.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use super::entries::Changes;
use super::messages::TAG;
use super::task::{Shared, Task};
use super::{Error, Value, Watch};
use crate::cluster::Cluster;
use crate::host::random;
use crate::host::runtime::timeout;
use crate::tags::HiddenTag;

/// The time for the task of a handle that was just dropped to end.
const CLOSING: Duration = Duration::from_secs(1);
/// A broken link causes no turn of the task, so a wait looks for one this often.
const LINK_CHECK: Duration = Duration::from_millis(250);

/// This node's state, and its copies of the states of other members. The [module](super) has an example.
///
/// The handle is cheap to clone, and keeps the node running. When the last clone and the last [`Watch`]
/// are dropped, this node's state disappears from all members.
#[derive(Clone)]
pub struct MemberState {
    shared: Arc<Shared>,
    /// Dropping it ends the task.
    open: Arc<oneshot::Sender<()>>,
}

impl MemberState {
    /// Publishes an empty state, and starts to copy the states of other members.
    ///
    /// # Errors
    ///
    /// Fails if the node has already opened its state, or if the node's tags lack room for 31 more bytes.
    pub async fn open(cluster: &Cluster) -> Result<Self, Error> {
        let (tag, run) = (HiddenTag::new(TAG), random());
        let text = format!("{run:016x}");
        tag.check(cluster, &text).map_err(Error::Tag)?;
        let exclusive = Arc::clone(&cluster.member_state).lock_owned();
        let exclusive = timeout(CLOSING, exclusive).await.or(Err(Error::AlreadyOpen))?;
        let (shared, (open, closed)) = (Arc::new(Shared::new(cluster, run)), oneshot::channel());
        let task = Task::new(&shared);
        cluster.add_participant(Arc::<Shared>::downgrade(&shared));
        cluster.runtime().spawn(async move {
            task.run(closed).await;
            drop(exclusive);
        });
        tag.set(cluster, Some(&text)).await.map_err(Error::Tag)?;
        Ok(Self { shared, open: Arc::new(open) })
    }

    /// Sets one of this node's keys. Other members receive the change in the background.
    ///
    /// # Errors
    ///
    /// Fails like [`Batch::commit`].
    pub fn set(&self, key: impl Into<String>, value: impl Into<Value>) -> Result<(), Error> {
        self.batch().set(key, value).commit()
    }

    /// Removes one of this node's keys, if it exists.
    ///
    /// # Errors
    ///
    /// Fails if the node has left or stopped.
    pub fn remove(&self, key: impl Into<String>) -> Result<(), Error> {
        self.batch().remove(key).commit()
    }

    /// Replaces all of this node's keys with a prefix in one change. The new keys are given in full.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let cluster = mingle::Cluster::builder("a").bind("127.0.0.1:0").start().await?;
    /// let state = mingle::member_state::MemberState::open(&cluster).await?;
    /// state.replace_prefix("shard/", [("shard/1", "ready"), ("shard/2", "ready")])?;
    /// state.replace_prefix("shard/", [("shard/2", "ready"), ("shard/3", "loading")])?;
    ///
    /// let shards = state.snapshot("shard/");
    /// assert_eq!(Vec::from_iter(shards["a"].keys()), ["shard/2", "shard/3"]);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails if a key does not begin with the prefix, or like [`Batch::commit`].
    pub fn replace_prefix<K: Into<String>, V: Into<Value>>(
        &self,
        prefix: &str,
        entries: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), Error> {
        let mut batch = self.batch().remove_prefix(prefix);
        for (key, value) in entries {
            let key: String = key.into();
            if !key.starts_with(prefix) {
                return Err(Error::OutsidePrefix(key));
            }
            batch = batch.set(key, value);
        }
        batch.commit()
    }

    /// Begins an atomic change of several keys.
    pub const fn batch(&self) -> Batch<'_> {
        Batch { state: self, prefixes: Vec::new(), changes: Changes::new() }
    }

    /// Returns the value of a member's key. That member can be this node.
    #[must_use]
    pub fn get(&self, member: &str, key: &str) -> Option<Value> {
        self.shared.lock().table.entries(member)?.get(key).cloned()
    }

    /// Returns a member's keys with this prefix, all from the same moment.
    #[must_use]
    pub fn list(&self, member: &str, prefix: &str) -> BTreeMap<String, Value> {
        self.shared.lock().table.entries(member).map(|it| it.list(prefix)).unwrap_or_default()
    }

    /// Returns the keys with this prefix of all visible members, including members without any.
    ///
    /// All copies are read at the same moment. Each is a state that its owner had, but can be stale.
    #[must_use]
    pub fn snapshot(&self, prefix: &str) -> BTreeMap<String, BTreeMap<String, Value>> {
        self.shared.lock().table.snapshot(prefix)
    }

    /// Returns the names of the members whose state is visible, in order. They include this node.
    #[must_use]
    pub fn members(&self) -> Vec<String> {
        self.shared.lock().table.members().map(str::to_owned).collect()
    }

    /// Follows the keys with this prefix on all members, beginning with their current states.
    #[must_use]
    pub fn watch(&self, prefix: impl Into<String>) -> Watch {
        let prefix = prefix.into();
        let id = self.shared.lock().table.watch(prefix);
        Watch { shared: Arc::clone(&self.shared), id, _open: Arc::clone(&self.open) }
    }

    /// Returns the live members whose state is missing here, or is known to be stale. They include those
    /// that this node [can't reach at all](Cluster::broken_links).
    #[must_use]
    pub fn behind(&self) -> Vec<String> {
        self.shared.behind().iter().map(ToString::to_string).collect()
    }

    /// Waits for a first copy from each member that this node knows now.
    ///
    /// A new node first waits until it has joined through its [seeds](crate::Builder::seeds), or has tried
    /// each of them once. If you join with [`Cluster::join`], call this afterwards.
    ///
    /// The call stops waiting for a member that accepts no connections, is declared dead, or has failed
    /// to deliver its state for 10 s. [`MemberState::behind`] lists such members while they are alive.
    /// The call also returns when the node stops.
    pub async fn caught_up(&self) {
        self.shared.cluster.first_contact().await;
        self.shared.refresh_all();
        let mut awaited = Vec::from_iter(self.shared.lock().behind().cloned());
        let mut turns = self.shared.turns.subscribe();
        loop {
            // A member that is completely silent may only be paused.
            let blocked = self.shared.blocked(false);
            awaited.retain(|name| self.shared.lock().lacks(name) && !blocked.contains(name));
            if awaited.is_empty() || self.shared.has_stopped() {
                return;
            }
            drop(timeout(LINK_CHECK, turns.changed()).await);
        }
    }
}

impl fmt::Debug for MemberState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MemberState").field(&self.shared.cluster).finish()
    }
}

/// Changes that all members see together: [`MemberState::batch`]. The last change of a key counts.
#[derive(Debug)]
#[must_use = "a batch has no effect until it is committed"]
pub struct Batch<'a> {
    state: &'a MemberState,
    /// The prefixes to remove before the changes.
    prefixes: Vec<String>,
    changes: Changes,
}

impl Batch<'_> {
    /// Sets a key.
    pub fn set(mut self, key: impl Into<String>, value: impl Into<Value>) -> Self {
        self.changes.insert(key.into(), Some(value.into()));
        self
    }

    /// Removes a key, if it exists.
    pub fn remove(mut self, key: impl Into<String>) -> Self {
        self.changes.insert(key.into(), None);
        self
    }

    /// Removes the keys that have this prefix at the commit, except for those that the batch sets afterwards.
    pub fn remove_prefix(mut self, prefix: impl Into<String>) -> Self {
        let prefix = prefix.into();
        self.changes.retain(|key, _| !key.starts_with(&prefix));
        self.prefixes.push(prefix);
        self
    }

    /// Applies all changes or none. Values that are unchanged are not sent again.
    ///
    /// # Errors
    ///
    /// Fails if a key or the result exceeds a [limit](super#constants), or if the node has left or stopped.
    pub fn commit(self) -> Result<(), Error> {
        let shared = &self.state.shared;
        if shared.cluster.node.commands.is_closed() || !shared.cluster.local().state.is_live() {
            return Err(Error::Stopped);
        }
        let mut machine = shared.lock();
        let removals = self.prefixes.iter().flat_map(|prefix| machine.removals(prefix));
        let mut changes = Changes::from_iter(removals);
        changes.extend(self.changes);
        machine.commit(changes)?;
        drop(machine);
        shared.wake.notify_one();
        Ok(())
    }
}
