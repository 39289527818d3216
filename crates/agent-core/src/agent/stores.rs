//! The stores of a running agent.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::iter;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mingle::replication::{FirstSync, Item};
use mingle::{Cluster, State};
use mingle_store::{Entry, OpenError, Store, Write};
use tokio::time::{Instant, sleep, timeout};
use tracing::info;

use super::services::Catalogue;
use crate::api::{BatchAnswer, BatchRequest, NewEntry, StoreView, TransferView, WriteAnswer};
use crate::error::{Code, Error};
use crate::exit::Failure;
use crate::settings::grants::Grant;
use crate::settings::stores::{DEFAULT_STORE, PEER_SEARCH, StoreArgs};
use crate::task::spawn;

/// The stores of an agent.
#[derive(Clone, Default)]
pub struct Stores {
    open: BTreeMap<String, Store>,
    /// The names of those whose file had writes at the start.
    restored: BTreeSet<String>,
}

impl Stores {
    pub async fn open(cluster: &Cluster, args: &StoreArgs) -> Result<Self, Failure> {
        let limit = usize::try_from(args.store_size).unwrap_or(usize::MAX);
        let mut stores = Self::default();
        for name in args.store.iter().map(String::as_str).chain([DEFAULT_STORE]) {
            match Store::open_with_limit(cluster, name, limit).await {
                Ok(store) => {
                    let (name, status) = (name.to_owned(), store.status());
                    if status.file.is_some() && status.writes > 0 {
                        spawn(report_outdated_file(name.clone(), status.writes, store.clone()));
                        stores.restored.insert(name.clone());
                    }
                    stores.open.insert(name, store);
                }
                Err(OpenError::AlreadyOpen { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(stores)
    }

    /// Takes a new store as the default one.
    pub fn only(store: Store) -> Self {
        Self { open: [(DEFAULT_STORE.to_owned(), store)].into(), ..Self::default() }
    }

    pub fn get(&self, name: &str) -> Result<Store, Error> {
        self.open.get(name).cloned().ok_or_else(|| {
            let open = self.open.keys();
            let detail = format!(
                "this agent has no store {name:?}, only {open:?}; start it with --store NAME"
            );
            Error::new(Code::UnknownStore, detail)
        })
    }

    /// Fails until a store has the entries from its file or from its peers.
    pub async fn check_loaded(
        &self,
        name: &str,
        cluster: &Cluster,
        catalogue: &Catalogue,
    ) -> Result<(), Error> {
        self.await_whole(name).await?;
        if self.restored.contains(name) {
            return Ok(());
        }
        self.await_first_sync(name, cluster, catalogue).await
    }

    /// Fails until a store has the entries of its peers, because a backup or a mirror would take an
    /// incomplete copy for the truth.
    pub async fn await_synced(
        &self,
        name: &str,
        cluster: &Cluster,
        catalogue: &Catalogue,
    ) -> Result<(), Error> {
        self.await_whole(name).await?;
        self.await_first_sync(name, cluster, catalogue).await?;
        // Newcomers that are partitioned together complete their first sync among themselves.
        let why = if self.get(name)?.status().writes > 0 {
            return Ok(());
        } else if peer_states(cluster).any(|it| it == State::Dead) {
            "a member is dead; restart that member, or run \"mingle force-leave\""
        } else if cluster.stats_of_node().await.get("missing_seeds") > Some(0) {
            "a seed has not responded; start that seed, remove it from --retry-join, or write a key"
        } else {
            return Ok(());
        };
        let detail = format!("the store {name} is empty, and possibly not synced, because {why}");
        Err(Error::new(Code::StoreBehind, detail))
    }

    /// Fails while a store may lack the entries of a corrupt file.
    async fn await_whole(&self, name: &str) -> Result<(), Error> {
        let (store, end) = (self.get(name)?, Instant::now() + SHORT_SYNC);
        while store.status().is_recovering && Instant::now() < end {
            sleep(SHORT_SYNC / 60).await;
        }
        let status = store.status();
        let Some(file) = status.incomplete else { return Ok(()) };
        let fix = if status.is_recovering {
            "start the missing members, or run \"mingle force-leave\"".to_owned()
        } else {
            format!(
                "start any stopped members, or import a backup without --delete and move {file:?} away"
            )
        };
        let detail = format!("the store {name} is incomplete, because its file was corrupt; {fix}");
        Err(Error::new(Code::StoreBehind, detail))
    }

    async fn await_first_sync(
        &self,
        name: &str,
        cluster: &Cluster,
        catalogue: &Catalogue,
    ) -> Result<(), Error> {
        match self.check_synced(name, cluster, catalogue) {
            Err(Error { code: Code::StoreBehind, .. }) => {
                let _ = timeout(SHORT_SYNC, self.get(name)?.caught_up()).await;
                self.check_synced(name, cluster, catalogue)
            }
            result => result,
        }
    }

    pub fn check_all_synced(&self, cluster: &Cluster, catalogue: &Catalogue) -> Result<(), Error> {
        self.open.keys().try_for_each(|name| self.check_synced(name, cluster, catalogue))
    }

    fn check_synced(
        &self,
        name: &str,
        cluster: &Cluster,
        catalogue: &Catalogue,
    ) -> Result<(), Error> {
        let status = self.get(name)?.status();
        let why = match status.first_sync {
            FirstSync::Complete => return Ok(()),
            FirstSync::Searching => {
                // A newcomer's own writes are not the cluster's data, but those of the first agent are.
                let is_first = !catalogue.has_seeds.load(Ordering::Relaxed);
                let has_data = self.restored.contains(name) || is_first && status.writes > 0;
                if has_data && cluster.uptime() >= PEER_SEARCH {
                    return Ok(());
                }
                catalogue.check_met()?;
                let is_awaited =
                    |state: State| state.is_live() || state == State::Dead && !has_data;
                if !peer_states(cluster).any(is_awaited) {
                    return Ok(());
                }
                "its peers have not responded; see \"mingle members\""
            }
            _ => {
                "it is still receiving entries from its peers; see the progress in \"mingle info\""
            }
        };
        let detail = format!("the agent has not synced the store {name} yet, because {why}");
        Err(Error::new(Code::StoreBehind, detail))
    }

    /// Returns `true` if a store serves old data because of its limit.
    pub(crate) fn is_behind(&self) -> bool {
        self.open.values().any(|store| store.status().is_behind)
    }

    /// Returns the stores in which a token may read something.
    pub fn views_for(&self, grant: &Grant) -> Vec<StoreView> {
        let visible = |view: StoreView| {
            let prefixes = grant.visible_keys(&view.name, "").ok()?;
            Some(StoreView { prefixes: grant.is_limited().then_some(prefixes), ..view })
        };
        self.views().into_iter().filter_map(visible).collect()
    }

    pub fn views(&self) -> Vec<StoreView> {
        let view = |(name, store): (&String, &Store)| {
            let status = store.status();
            StoreView {
                name: name.clone(),
                keys: status.items,
                bytes: status.bytes,
                limit_bytes: status.limit,
                writes: status.writes,
                contacts: status.contacts,
                saved: status.file.is_some(),
                first_sync: match status.first_sync {
                    FirstSync::Complete => "complete",
                    FirstSync::Receiving => StoreView::RECEIVING,
                    _ => "searching",
                }
                .to_owned(),
                transfer: status
                    .transfer
                    .map(|it| TransferView { received_bytes: it.received, total_bytes: it.total }),
                lag_ms: u64::try_from(status.lag.as_millis()).unwrap_or(u64::MAX),
                prefixes: None,
            }
        };
        self.open.iter().map(view).collect()
    }
}

/// Logs that peers have overruled a file with so many writes, because that undoes the restore of a backup.
async fn report_outdated_file(name: String, saved: u64, store: Store) {
    if store.caught_up().await
        && let writes @ 1.. = store.status().writes.saturating_sub(saved)
    {
        info!(
            target: "mingle::state", store = name, writes,
            "the file of a store was outdated, so the later writes of its peers win; to restore old entries, use \"mingle kv import\""
        );
    }
}

/// The time that a request waits for a sync. Clients give up on a stream after 5 s without a response.
const SHORT_SYNC: Duration = Duration::from_secs(3);

/// Returns the states of the other members that could have a store.
fn peer_states(cluster: &Cluster) -> impl Iterator<Item = State> {
    let others = cluster.members().into_iter().filter(|member| member.name() != cluster.name());
    others.filter(|member| member.versions().dialect() >= Some(1)).map(|member| member.state)
}

/// Returns `true` during a known, unfinished first sync. Call it before a read, because the sync may end
/// in between.
pub fn is_receiving(store: &Store) -> bool {
    store.status().first_sync == FirstSync::Receiving
}

/// Checks a batch, and then carries it out. With `held_by` `None`, it only checks.
///
/// Only with `rewrites` does it write an entry that the store has. That protects the entry from earlier
/// writes and removals which have not arrived yet.
pub async fn put_all(
    store: &Store,
    BatchRequest { entries, remove }: BatchRequest,
    held_by: Option<usize>,
    rewrites: bool,
) -> Result<BatchAnswer, Error> {
    let (mut answer, mut writes) = (BatchAnswer::default(), Vec::with_capacity(entries.len()));
    let remove: BTreeSet<String> = remove.into_iter().collect();
    if let Some(entry) = entries.iter().find(|entry| remove.contains(&entry.key)) {
        let key = &entry.key;
        return Err(Error::invalid(format!("the batch writes and removes {key:?}; choose one")));
    }
    // The keys of the store that came earlier in this batch.
    let mut earlier = HashSet::new();
    for NewEntry { key, value, ttl_ms } in entries {
        let invalid = || Error::invalid(format!("the value of {key:?} is not base64"));
        let value = value.into_bytes().ok_or_else(invalid)?;
        if let Some(old) = store.get(&key) {
            let is_first = earlier.insert(old.key);
            if is_first && old.value == value && old.ttl.is_none() && ttl_ms.is_none() {
                answer.unchanged += 1;
                if !rewrites {
                    continue;
                }
            } else {
                answer.replaced += 1;
                answer.growth_bytes += value.len().saturating_sub(old.value.len());
            }
        } else {
            answer.added += 1;
            answer.growth_bytes += Item::OVERHEAD + key.len() + value.len();
        }
        let mut write = store.put(key, value);
        if let Some(ms) = ttl_ms {
            write = write.ttl(Duration::from_millis(ms));
        }
        write.check()?;
        writes.push(write);
    }
    for key in remove {
        answer.removed += usize::from(store.get(&key).is_some());
        let write = store.remove(key);
        write.check()?;
        writes.push(write);
    }
    if let Some(held_by) = held_by {
        // It covers the unchanged entries too, which an earlier attempt may have left unconfirmed.
        let barrier = store.barrier().held_by(held_by);
        barrier.check()?;
        for write in writes.into_iter().chain([barrier]) {
            write.await?;
        }
    }
    Ok(answer)
}

pub fn entry(store: &Store, key: &str, is_receiving: bool) -> Result<Entry, Error> {
    store.get(key).ok_or_else(|| {
        let detail = if is_receiving {
            format!(
                "the agent is still syncing, so it can't tell whether {key:?} exists; try again"
            )
        } else {
            format!("there is no key {key:?}; see the keys in \"mingle kv list\"")
        };
        Error::new(Code::UnknownKey, detail)
    })
}

/// The bytes of entries that a listing takes from the store at once.
const PAGE: usize = 128 << 10;

/// Lists the entries with a prefix, ordered by key. Each page is read when it is needed.
pub fn pages(store: Store, prefix: String) -> impl Iterator<Item = Vec<Entry>> + Send {
    let mut last: Arc<str> = Arc::default();
    iter::from_fn(move || {
        let page = store.list_after(&prefix, &last, PAGE);
        last = Arc::clone(&page.last()?.key);
        Some(page)
    })
}

/// Carries out a write, and waits for the confirmations that it asks for.
pub async fn write(write: Write) -> Result<WriteAnswer, Error> {
    let written = write.await?;
    Ok(WriteAnswer {
        version: written.version.to_string(),
        removed: written.removed,
        holders: written.holders.iter().map(ToString::to_string).collect(),
    })
}
