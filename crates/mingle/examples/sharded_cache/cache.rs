//! The cache. A key keeps its first value, as in a cache of files by their hashes, so copies cannot conflict.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use mingle::error::LeaveError;
use mingle::placement::Placement;
use mingle::{CallError, Cluster, Request, Target};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

const COPIES: usize = 2;
const RETRY: Duration = Duration::from_secs(1);
/// The longest time for handing all keys over before a leave.
const HANDOVER: Duration = Duration::from_secs(10);

type Entries = BTreeMap<String, String>;

#[derive(Serialize, Deserialize)]
struct Store(Entries);

impl Request for Store {
    const NAME: &'static str = "cache.store";
    /// `false` if the member is leaving.
    type Response = bool;
}

#[derive(Serialize, Deserialize)]
struct Get(String);

impl Request for Get {
    const NAME: &'static str = "cache.get";
    type Response = Option<String>;
}

#[derive(Clone)]
pub(crate) struct Cache {
    node: Cluster,
    state: Arc<Mutex<State>>,
}

struct State {
    entries: Entries,
    /// Counts the requests that have brought entries.
    arrivals: u64,
    placement: Placement,
}

impl Cache {
    pub(crate) fn start(node: &Cluster) -> Self {
        let state = State { entries: Entries::new(), arrivals: 0, placement: Placement::new([]) };
        let cache = Self { node: node.clone(), state: Arc::new(Mutex::new(state)) };
        tokio::spawn(cache.clone().serve());
        tokio::spawn(cache.clone().follow());
        cache
    }

    /// Stores an entry on all its owners, and returns their names.
    pub(crate) async fn set(&self, key: &str, value: &str) -> anyhow::Result<Vec<String>> {
        let owners = owners(&self.state().placement, key);
        anyhow::ensure!(!owners.is_empty(), "no member takes keys");
        for owner in &owners {
            let entry = Entries::from([(key.to_owned(), value.to_owned())]);
            anyhow::ensure!(self.store(owner, entry).await?, "{owner:?} is leaving; try again");
        }
        Ok(owners)
    }

    pub(crate) async fn get(&self, key: &str) -> Option<String> {
        let owners = owners(&self.state().placement, key);
        for owner in owners {
            if let Ok(Some(value)) = self.node.request(owner, &Get(key.to_owned())).await {
                return Some(value);
            }
        }
        None
    }

    /// Leaves the cluster. Returns `true` if other members have taken all keys.
    pub(crate) async fn leave(&self) -> Result<bool, LeaveError> {
        self.node.announce_leaving().await?;
        let emptying = async {
            while !self.state().entries.is_empty() {
                sleep(RETRY / 10).await;
            }
        };
        let is_empty = timeout(HANDOVER, emptying).await.is_ok();
        self.node.leave().await?;
        Ok(is_empty)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no task panics")
    }

    async fn store(&self, member: &str, entries: Entries) -> Result<bool, CallError> {
        self.node.request(member, &Store(entries)).await
    }

    async fn serve(self) {
        let (mut stores, mut gets) = (self.node.requests::<Store>(), self.node.requests::<Get>());
        loop {
            // An answer fails if the caller has given up.
            let _ = tokio::select! {
                Some(store) = stores.next() => store.respond(&self.take(&store.0)),
                Some(get) = gets.next() => get.respond(&self.state().entries.get(&get.0).cloned()),
                else => return,
            };
        }
    }

    fn take(&self, entries: &Entries) -> bool {
        let mut state = self.state();
        if self.node.local().is_leaving() {
            return false;
        }
        state.arrivals += 1;
        for (key, value) in entries {
            state.entries.entry(key.clone()).or_insert_with(|| value.clone());
        }
        true
    }

    /// Hands keys over after each change of the owners, and again until that has succeeded.
    async fn follow(self) {
        let mut group = self.node.group(Target::all());
        let mut before = Placement::new([]);
        loop {
            match timeout(RETRY, group.next_placement()).await {
                Ok(Some(placement)) => self.state().placement = placement,
                Ok(None) => return,
                // A member with an older view may have sent keys that belong elsewhere.
                Err(_) => {}
            }
            let after = self.state().placement.clone();
            if self.hand_over(&before, &after).await {
                before = after;
            }
        }
    }

    /// Sends keys to their new owners, and drops those of others. Returns `false` if an owner lacks some.
    async fn hand_over(&self, before: &Placement, after: &Placement) -> bool {
        let (mut parcels, mut foreign) = (BTreeMap::<_, Entries>::new(), Vec::new());
        let arrivals = self.state().arrivals;
        for (key, value) in &self.state().entries {
            let (old, mut new) = (owners(before, key), owners(after, key));
            if new.iter().any(|owner| owner == self.node.name()) {
                new.retain(|owner| !old.contains(owner) && owner != self.node.name());
            } else if !new.is_empty() {
                foreign.push(key.clone());
            }
            for owner in new {
                parcels.entry(owner).or_default().insert(key.clone(), value.clone());
            }
        }
        let mut is_done = true;
        for (owner, entries) in parcels {
            is_done &= self.store(&owner, entries).await.unwrap_or(false);
        }
        // A member with another view may have handed the same keys to this one meanwhile.
        let mut state = self.state();
        if is_done && state.arrivals == arrivals {
            for key in foreign {
                state.entries.remove(&key);
            }
        }
        is_done
    }
}

fn owners(placement: &Placement, key: &str) -> Vec<String> {
    placement.owners(key, COPIES).iter().map(|owner| owner.name().to_owned()).collect()
}
