//! User events and queries: sends them to other agents, and passes received ones on to handlers and
//! HTTP clients.

mod client;
mod journal;
mod members;
pub(crate) mod notice;
mod order;
mod queue;
mod receiving;
mod sending;
#[cfg(test)]
mod tests;
pub(crate) mod wire;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mingle::{Answers, CallError, Cluster, Receipt, Target};
use tokio::sync::{Semaphore, mpsc, oneshot};

pub(crate) use self::client::{Client, KEEP_ALIVE, MAX_CLIENTS};
use self::journal::Entries;
pub(crate) use self::journal::Journal;
use self::notice::{Notice, ReceivedQuery};
pub(crate) use self::queue::{Delivery, QueueReceiver};
use self::queue::{QueueSender, queue};
pub(crate) use self::receiving::{Inbox, run};
use self::sending::{Outbox, Queued};
use self::wire::Query;
use crate::api::{DecisionView, DroppedView};
use crate::settings::handlers::EventType;

/// The state that sending and receiving share.
pub(crate) struct Messages {
    event_clock: LamportClock,
    query_clock: LamportClock,
    handlers: Mutex<Vec<Listener>>,
    clients: Mutex<Vec<Listener>>,
    client_permits: Arc<Semaphore>,
    /// The number of the last query. It begins with the time, so that a late answer does not fit a
    /// query after a restart.
    last_query: AtomicU64,
    /// The queries that HTTP clients may answer.
    open: Mutex<BTreeMap<u64, Weak<ReceivedQuery>>>,
    entries: Arc<Mutex<Entries>>,
    outbox: Outbox,
    /// The queues of [`Messages::flush`]: for events, and for changes of members.
    flushes: [mpsc::UnboundedSender<oneshot::Sender<()>>; 2],
    /// `None` once [`run`] has begun.
    work: Mutex<Option<Work>>,
    has_ended: AtomicBool,
    /// The number of events that were dropped because they arrived too late.
    pub(crate) late: AtomicU64,
    /// The number of events and queries with an invalid name or payload.
    pub(crate) refused: AtomicU64,
}

/// The receivers of the queues that [`run`] serves.
struct Work {
    queued: mpsc::Receiver<Queued>,
    flushes: [Flushes; 2],
}

/// Requests to report when nothing is left to pass on. Dropping one answers it.
type Flushes = mpsc::UnboundedReceiver<oneshot::Sender<()>>;

/// The Lamport time of the next event, which is later than that of all received ones.
struct LamportClock(AtomicU64);

impl LamportClock {
    fn tick(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed)
    }

    fn witness(&self, time: u64) {
        self.0.fetch_max(time.saturating_add(1), Ordering::Relaxed);
    }
}

/// A handler or an HTTP client.
pub(crate) struct Listener {
    types: Vec<EventType>,
    takes: Takes,
    queue: QueueSender,
}

/// The part of the matching events that a listener takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Takes {
    All,
    Events,
    Queries,
}

impl Listener {
    pub(crate) fn new(types: Vec<EventType>, takes: Takes) -> (Self, QueueReceiver) {
        let (queue, waiting) = queue();
        (Self { types, takes, queue }, waiting)
    }

    fn wants(&self, notice: &Notice) -> bool {
        let is_query = matches!(notice, Notice::Query(_));
        let is_taken = match self.takes {
            Takes::All => true,
            Takes::Events => !is_query,
            Takes::Queries => is_query,
        };
        is_taken && self.types.iter().any(|of| of.matches(notice.kind(), notice.name()))
    }
}

impl Default for Messages {
    fn default() -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let (outbox, queued) = Outbox::new();
        let [(events, of_events), (changes, of_changes)] =
            [(); 2].map(|()| mpsc::unbounded_channel());
        Self {
            event_clock: LamportClock(AtomicU64::new(1)),
            query_clock: LamportClock(AtomicU64::new(1)),
            handlers: Mutex::default(),
            clients: Mutex::default(),
            client_permits: Arc::new(Semaphore::new(MAX_CLIENTS)),
            last_query: AtomicU64::new(u64::try_from(now).unwrap_or_default()),
            open: Mutex::default(),
            entries: Arc::default(),
            outbox,
            flushes: [events, changes],
            work: Mutex::new(Some(Work { queued, flushes: [of_events, of_changes] })),
            has_ended: AtomicBool::new(false),
            late: AtomicU64::new(0),
            refused: AtomicU64::new(0),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Messages {
    /// Sends a user event to all members, this agent included.
    pub(crate) async fn send(&self, name: String, payload: Vec<u8>) -> Result<Receipt, CallError> {
        self.outbox.send(name, payload).await
    }

    /// Asks the members of a target.
    pub(crate) fn ask(
        &self,
        cluster: &Cluster,
        target: Target,
        (name, payload): (String, Vec<u8>),
        within: Duration,
    ) -> Answers<Query> {
        let query = Query { name, ltime: self.query_clock.tick(), payload };
        cluster.request_all(target, &query).within(within)
    }

    /// Replaces the listeners of all handlers. The old ones still get what waits for them.
    pub(crate) fn set_handlers(&self, handlers: Vec<Listener>) {
        *lock(&self.handlers) = handlers;
    }

    /// Subscribes an HTTP client. Returns `None` if there are [`MAX_CLIENTS`] already.
    pub(crate) fn subscribe(&self, types: Vec<EventType>) -> Option<Client> {
        let permit = Arc::clone(&self.client_permits).try_acquire_owned().ok()?;
        let (listener, waiting) = Listener::new(types, Takes::All);
        lock(&self.clients).push(listener);
        Some(Client::new(waiting, permit))
    }

    /// Returns the query with this number, if a client may still answer it.
    pub(crate) fn open(&self, id: u64) -> Option<Arc<ReceivedQuery>> {
        lock(&self.open).get(&id)?.upgrade()
    }

    /// Returns the recent events, queries and failures, the oldest first, and those that are no
    /// longer stored.
    pub(crate) fn history(&self) -> (Vec<DecisionView>, Option<DroppedView>) {
        lock(&self.entries).read()
    }

    /// Waits until the listeners have all events and changes of members that the node has received.
    /// During a flood of events, it gives up after a few seconds.
    pub(crate) async fn flush(&self) {
        let flushing = async {
            for queue in &self.flushes {
                let (done, end) = oneshot::channel();
                // Both fail only if nothing is left.
                let _ = queue.send(done);
                let _ = end.await;
            }
        };
        let _ = tokio::time::timeout(order::PATIENCE + Duration::from_secs(1), flushing).await;
    }

    /// Ends all handlers and the streams of all clients. Later events are logged as dropped.
    pub(crate) fn end(&self) {
        self.has_ended.store(true, Ordering::Relaxed);
        lock(&self.handlers).clear();
        lock(&self.clients).clear();
    }

    /// Passes a notice on to all listeners that want it, and returns their number.
    fn pass_on(&self, notice: &Notice) -> usize {
        let (handlers, mut clients) = (lock(&self.handlers), lock(&self.clients));
        clients.retain(|client| !client.queue.is_closed());
        let listeners = handlers.iter().chain(&*clients).filter(|listener| listener.wants(notice));
        let push = |listener: &Listener| {
            if !listener.queue.push(notice.clone())
                && let Notice::Query(query) = notice
            {
                query.fail("too many queries wait for its listener".to_owned());
            }
        };
        listeners.map(push).count()
    }
}
