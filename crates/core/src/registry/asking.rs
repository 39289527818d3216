//! Asks a registry repeatedly. It is the application's code, so it may hang, panic or return anything.

use std::any::Any;
use std::fmt;
use std::future::poll_fn;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::{INTERVAL, Registry, backoff};
use crate::addresses::join_address::ResolveError;
use crate::host::runtime::{sleep, timeout};
use crate::registry::lookup::Lookup;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::registry";

/// A [`Registry`] without its type.
#[derive(Clone)]
pub(crate) struct AnyRegistry {
    name: String,
    start: Arc<dyn Fn(Asker) -> Asking + Send + Sync>,
}

type Asking = Pin<Box<dyn Future<Output = ()> + Send>>;

impl AnyRegistry {
    pub(crate) fn new(registry: impl Registry) -> Self {
        let name = registry.name();
        Self { name, start: Arc::new(move |asker| Box::pin(asker.run(registry.clone()))) }
    }

    /// Passes each good list that differs from the last one to `deliver`. It never ends.
    pub(crate) fn follow(
        &self,
        lookup: Arc<Lookup>,
        failures: Arc<AtomicU64>,
        deliver: impl Fn(Vec<String>) + Send + Sync + 'static,
    ) -> Asking {
        let (name, deliver) = (self.name.clone(), Box::new(deliver));
        (self.start)(Asker { name, lookup, failures, deliver, warned: None })
    }
}

impl fmt::Debug for AnyRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Registry").field(&self.name).finish()
    }
}

struct Asker {
    name: String,
    lookup: Arc<Lookup>,
    failures: Arc<AtomicU64>,
    deliver: Box<dyn Fn(Vec<String>) + Send + Sync>,
    /// The last warning since the last good list, and its time.
    warned: Option<(String, Instant)>,
}

/// The reason why a registry has no list for the node.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Failed(io::Error),
    #[error("it did not respond within {TIMEOUT:?}; check the service or the disk behind it")]
    TimedOut,
    #[error("it panicked: {0}")]
    Panicked(String),
    #[error("it has {0} entries, and at most {MAX_ENTRIES} are allowed; a few peers are enough")]
    TooMany(usize),
    #[error("an entry has {0} bytes, and at most {MAX_ENTRY} are allowed; list only addresses")]
    TooLong(usize),
    #[error(transparent)]
    Invalid(ResolveError),
}

const TIMEOUT: Duration = Duration::from_secs(10);
/// The most entries of a list. A node stores at most as many seeds.
const MAX_ENTRIES: usize = 4096;
/// The longest entry, in bytes. The URL of a member must fit into its tags, which have as many.
const MAX_ENTRY: usize = 512;
/// The shortest pause between two requests, for a registry that always claims to have changed.
const LEAST_PAUSE: Duration = Duration::from_millis(100);
/// The shortest pause between two warnings, for an error whose text has a time or a number.
const WARNING_PAUSE: Duration = Duration::from_secs(10);
/// The most characters of an error in the log. It may quote a whole response of a server.
const MAX_WARNING: usize = 1000;

impl Asker {
    async fn run(mut self, mut registry: impl Registry) {
        let (mut last, mut in_a_row, mut can_notify) = (Vec::new(), 0_u32, true);
        loop {
            let retry = backoff(in_a_row, INTERVAL);
            match self.ask(&mut registry).await {
                Ok(list) => {
                    in_a_row = 0;
                    if self.warned.take().is_some() {
                        let (registry, entries) = (&self.name, list.len());
                        info!(target: TARGET, registry, entries, "a registry works again");
                    }
                    if list != last {
                        last.clone_from(&list);
                        (self.deliver)(list);
                    }
                }
                Err(failure) => {
                    in_a_row = in_a_row.saturating_add(1);
                    self.report(&failure);
                }
            }
            let earliest = sleep(LEAST_PAUSE);
            tokio::select! {
                changed = caught(async { registry.changed().await }), if can_notify => {
                    if let Err(failure) = changed {
                        can_notify = false;
                        self.report(&failure);
                    }
                }
                () = sleep(retry), if in_a_row > 0 => {}
                () = sleep(INTERVAL), if !can_notify => {}
            }
            earliest.await;
        }
    }

    /// Returns the list of a registry, sorted and without duplicates.
    async fn ask(&self, registry: &mut impl Registry) -> Result<Vec<String>, Failure> {
        let answer = timeout(TIMEOUT, caught(async { registry.peers().await })).await;
        let mut list = answer.map_err(|_| Failure::TimedOut)??.map_err(Failure::Failed)?;
        if list.len() > MAX_ENTRIES {
            return Err(Failure::TooMany(list.len()));
        }
        for entry in &list {
            if entry.len() > MAX_ENTRY {
                return Err(Failure::TooLong(entry.len()));
            }
            self.lookup.check(entry).map_err(Failure::Invalid)?;
        }
        list.sort();
        list.dedup();
        Ok(list)
    }

    /// Counts a failure, and warns of it if its reason is new.
    fn report(&mut self, failure: &Failure) {
        self.failures.fetch_add(1, Ordering::Relaxed);
        let printable = |character: char| if character.is_control() { ' ' } else { character };
        let error: String = failure.to_string().chars().take(MAX_WARNING).map(printable).collect();
        let is_new =
            |(text, at): &(String, Instant)| *text != error && at.elapsed() >= WARNING_PAUSE;
        let registry = &self.name;
        if self.warned.as_ref().is_none_or(is_new) {
            warn!(target: TARGET, registry, %error, "a registry has failed; keeping its last list");
            self.warned = Some((error, Instant::now()));
        } else {
            debug!(target: TARGET, registry, %error, "a registry has failed again");
        }
    }
}

/// Runs a future, and turns its panic into an error.
async fn caught<T>(future: impl Future<Output = T>) -> Result<T, Failure> {
    let mut future = pin!(future);
    poll_fn(|context| match catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context))) {
        Ok(polled) => polled.map(Ok),
        Err(panic) => Poll::Ready(Err(Failure::Panicked(message(&*panic).to_owned()))),
    })
    .await
}

fn message(panic: &dyn Any) -> &str {
    let formatted = || panic.downcast_ref::<String>().map(String::as_str);
    panic.downcast_ref::<&str>().copied().or_else(formatted).unwrap_or("without a message")
}
