//! The seeds of a cluster or the peers of rumors: the lists of all sources, and their addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;

use super::asking::AnyRegistry;
use super::backoff;
use super::lookup::Lookup;
use crate::addresses::join_address::ResolveError;
use crate::host::runtime::{JoinSet, sleep};
use crate::sync::lock;

/// The peers as the application and its registries have written them.
#[derive(Debug)]
pub(crate) struct Peers {
    pub(crate) lookup: Arc<Lookup>,
    registries: Vec<AnyRegistry>,
    /// The list of the application, and then the last good list of each registry.
    lists: watch::Sender<Vec<Vec<String>>>,
    failures: Arc<AtomicU64>,
    /// The entries whose last lookup has failed.
    unresolved: Mutex<BTreeMap<String, ResolveError>>,
}

/// Receives the results of [`Peers::resolve`].
pub(crate) trait Follower: Send {
    /// Receives all entries with their last known addresses, which may be the same as before.
    fn update(&mut self, entries: Vec<Entry<'_>>) -> impl Future<Output = ()> + Send;

    /// Logs a failed lookup. `earlier` is the number of rounds in a row that had one before.
    fn log_failure(&self, text: &str, error: &ResolveError, earlier: u32);
}

/// An entry of a list.
pub(crate) struct Entry<'a> {
    pub(crate) text: &'a str,
    /// It is empty until a lookup has succeeded.
    pub(crate) addresses: &'a [SocketAddr],
}

/// The last known addresses of each entry.
type Found = BTreeMap<String, Vec<SocketAddr>>;

impl Peers {
    pub(crate) fn new(lookup: Lookup, given: Vec<String>, registries: Vec<AnyRegistry>) -> Self {
        let lists = std::iter::once(given).chain(registries.iter().map(|_| Vec::new()));
        let lists = watch::Sender::new(lists.collect());
        let (failures, unresolved) = Default::default();
        Self { lookup: Arc::new(lookup), registries, lists, failures, unresolved }
    }

    /// Replaces the list of the application, unless an entry is invalid.
    pub(crate) fn set(&self, given: Vec<String>) -> Result<(), ResolveError> {
        given.iter().try_for_each(|text| self.lookup.check(text))?;
        self.lists.send_modify(|lists| lists[0] = given);
        Ok(())
    }

    /// Returns the number of requests to registries that have failed.
    pub(crate) fn registry_failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    /// Returns `true` if there is a registry, and none has delivered an entry or failed.
    pub(crate) fn awaits_registry(&self) -> bool {
        let is_empty = self.lists.borrow()[1..].iter().all(Vec::is_empty);
        !self.registries.is_empty() && is_empty && self.registry_failures() == 0
    }

    pub(crate) fn unresolved(&self) -> BTreeMap<String, ResolveError> {
        lock(&self.unresolved).clone()
    }

    /// Starts a task for each registry, so that a slow one delays no other.
    pub(crate) fn ask_registries(&self) -> JoinSet<()> {
        let follow = |(registry, place): (&AnyRegistry, usize)| {
            let lists = self.lists.clone();
            let deliver = move |list| lists.send_modify(|lists| lists[place] = list);
            registry.follow(Arc::clone(&self.lookup), Arc::clone(&self.failures), deliver)
        };
        self.registries.iter().zip(1..).map(follow).collect()
    }

    /// Returns the entries of all lists, and a future that waits until a list is replaced.
    pub(crate) fn texts(&self) -> (Vec<String>, impl Future<Output = ()> + use<>) {
        let mut lists = self.lists.subscribe();
        let texts = lists.borrow_and_update().concat();
        (texts, async move { drop(lists.changed().await) })
    }

    /// Looks all entries up when a list changes, and after each `interval`, because the addresses of
    /// names change too. It never ends.
    pub(crate) async fn resolve(&self, interval: Duration, mut follower: impl Follower) {
        let mut found = Found::new();
        loop {
            let (texts, changed) = self.texts();
            let rounds = async {
                let mut earlier = 0_u32;
                loop {
                    let is_complete = self.round(&texts, &mut found, &mut follower, earlier).await;
                    if texts.is_empty() {
                        std::future::pending::<()>().await;
                    }
                    let pause = if is_complete { interval } else { backoff(earlier, interval) };
                    earlier = if is_complete { 0 } else { earlier.saturating_add(1) };
                    sleep(pause).await;
                }
            };
            tokio::select! {
                () = rounds => {}
                () = changed => {}
            }
        }
    }

    /// Looks each entry up once. Returns `false` if that failed for one, which keeps its addresses.
    async fn round(
        &self,
        texts: &[String],
        found: &mut Found,
        follower: &mut impl Follower,
        earlier: u32,
    ) -> bool {
        let wanted: BTreeSet<&String> = texts.iter().collect();
        found.retain(|text, _| wanted.contains(text));
        lock(&self.unresolved).retain(|text, _| wanted.contains(text));
        let (mut lookups, mut is_complete) = (JoinSet::new(), true);
        for text in wanted {
            let (text, lookup) = (text.clone(), Arc::clone(&self.lookup));
            lookups.spawn(async move { (lookup.find(&text).await, text) });
        }
        loop {
            // Pass on what is known so far, because a name without an answer must not delay others.
            let mut next = lookups.join_next().await;
            while let Some(finished) = next {
                match finished {
                    Ok((Ok(addresses), text)) => {
                        lock(&self.unresolved).remove(&text);
                        found.insert(text, addresses);
                    }
                    Ok((Err(error), text)) => {
                        is_complete = false;
                        follower.log_failure(&text, &error, earlier);
                        lock(&self.unresolved).insert(text, error);
                    }
                    Err(_panicked) => is_complete = false,
                }
                next = lookups.try_join_next();
            }
            let addresses = |text| found.get(text).map(Vec::as_slice).unwrap_or_default();
            let entries = texts.iter().map(|text| Entry { text, addresses: addresses(text) });
            let entries = entries.collect();
            follower.update(entries).await;
            if lookups.is_empty() {
                return is_complete;
            }
        }
    }
}
