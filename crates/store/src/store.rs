use bytes::Bytes;
use mingle::Cluster;
use mingle::replication::Replicator;

use crate::write::Action;
use crate::{DEFAULT_LIMIT, Entry, OpenError, Status, Watch, Write};

/// The handle of a replicated map. It is cheap to clone, and works from any thread.
///
/// The store closes with its last handle or watch, or when the node stops.
#[derive(Clone, Debug)]
pub struct Store(Replicator);

impl Store {
    /// Opens the store with this name for up to 64 MiB. It starts with the entries from the node's
    /// state folder, and pulls the others in the background: see [`Store::caught_up`].
    ///
    /// # Errors
    ///
    /// Fails if the name is invalid or already open on this node, or if its file can't be read.
    pub async fn open(cluster: &Cluster, name: &str) -> Result<Self, OpenError> {
        Self::open_with_limit(cluster, name, DEFAULT_LIMIT).await
    }

    /// Opens a store whose keys and values take at most `bytes`, with 256 more for each entry. Give
    /// all members the same limit.
    ///
    /// # Errors
    ///
    /// Fails like [`Store::open`].
    pub async fn open_with_limit(
        cluster: &Cluster,
        name: &str,
        bytes: usize,
    ) -> Result<Self, OpenError> {
        Replicator::open(cluster, "store", name, bytes).await.map(Self)
    }

    /// Returns the entry with this key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<Entry> {
        let replica = self.0.lock();
        replica.get(key).map(|item| Entry::new(item, replica.now()))
    }

    /// Returns the entries whose keys start with this prefix, ordered by key.
    #[must_use]
    pub fn list(&self, prefix: &str) -> Vec<Entry> {
        let replica = self.0.lock();
        replica.list(prefix).map(|item| Entry::new(item, replica.now())).collect()
    }

    /// Returns one page of [`Store::list`]: the entries after the key `after`, until they take
    /// `bytes` as counted for the limit. The page has at least one entry, unless none is left.
    ///
    /// Pass `""` for the first page, and then the last key of the page before. The store may change
    /// between pages. A key that exists all the time appears exactly once.
    #[must_use]
    pub fn list_after(&self, prefix: &str, after: &str, bytes: usize) -> Vec<Entry> {
        let (replica, mut page, mut used) = (self.0.lock(), Vec::new(), 0);
        for item in replica.list_after(prefix, after) {
            used += item.size();
            if used > bytes && !page.is_empty() {
                break;
            }
            page.push(Entry::new(item, replica.now()));
        }
        page
    }

    /// Sets the value of a key.
    pub fn put(&self, key: impl Into<String>, value: impl Into<Bytes>) -> Write {
        Write::new(&self.0, key.into(), Action::Put(value.into()))
    }

    /// Removes a key. A value that this member has not received yet stays.
    pub fn remove(&self, key: impl Into<String>) -> Write {
        Write::new(&self.0, key.into(), Action::Remove)
    }

    /// Removes all keys that start with this prefix. Each member sees all of them go at once.
    pub fn remove_prefix(&self, prefix: impl Into<String>) -> Write {
        Write::new(&self.0, prefix.into(), Action::RemovePrefix)
    }

    /// Returns a write that changes no entry. With [`Write::held_by`], it waits until that many members have all
    /// that this one has now, so one confirmation covers many writes.
    pub fn barrier(&self) -> Write {
        Write::new(&self.0, String::new(), Action::Barrier)
    }

    /// Follows the keys that start with this prefix, beginning with a snapshot of them.
    #[must_use]
    pub fn watch(&self, prefix: impl Into<String>) -> Watch {
        Watch::with_snapshot(self.0.clone(), prefix.into())
    }

    /// Follows keys like [`Store::watch`], with little memory however large the store is.
    ///
    /// Instead of a snapshot, it reports a [`Change::Put`](crate::Change::Put) for each entry, and
    /// then [`Change::Ready`](crate::Change::Ready). A reader gets a gap if it leaves more than
    /// 512 KiB of changes waiting for over a second.
    #[must_use]
    pub fn follow(&self, prefix: impl Into<String>) -> Watch {
        Watch::with_listing(self.0.clone(), prefix.into())
    }

    /// Waits until this member has pulled from a member that has synced, or from every reachable
    /// member that has the store. Returns `false` if the store closes first. It waits for as long as
    /// the node reaches no other member, so add a timeout if the node may be alone.
    ///
    /// ```
    /// # async fn example(store: mingle_store::Store) {
    /// use std::time::Duration;
    ///
    /// while tokio::time::timeout(Duration::from_secs(5), store.caught_up()).await.is_err() {
    ///     let status = store.status();
    ///     let received = status.transfer.map_or(0, |transfer| transfer.received);
    ///     println!("{:?}: {received} bytes after {:?}", status.first_sync, status.lag);
    /// }
    /// # }
    /// ```
    pub async fn caught_up(&self) -> bool {
        self.0.caught_up().await
    }

    /// Returns the size of the store, its counters and its problems.
    #[must_use]
    pub fn status(&self) -> Status {
        self.0.status()
    }

    /// Returns the entries that this member has dropped since its start, because it could not tell
    /// whether they had been removed. That can happen after a virtual machine is reverted to a
    /// snapshot. Write them again if they are still wanted.
    #[must_use]
    pub fn undecided(&self) -> Vec<Entry> {
        let now = self.0.lock().now();
        self.status().undecided.iter().map(|item| Entry::new(item, now)).collect()
    }

    /// Closes the store for all handles, and waits until it is saved. Reads still work afterwards.
    ///
    /// It first waits briefly for a member to get the last writes. `Cluster::shutdown` waits
    /// longer and reports the result, but only for stores that are still open.
    /// Dropping the store or stopping the node does not.
    pub async fn close(&self) {
        self.0.close().await;
    }
}
