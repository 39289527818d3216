//! User events and queries: sends them to other agents, and passes received ones on to handlers and
//! clients.

mod client;
mod drops;
mod events;
mod journal;
mod members;
pub mod notice;
mod queries;
mod queue;
mod receiving;
mod showing;
mod targets;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mingle::Cluster;
use mingle::serf::Serf;
use mingle::sync::lock;
use tokio::sync::{Semaphore, mpsc, oneshot};

use self::client::MAX_CLIENTS;
pub use self::client::{Client, KEEP_ALIVE};
use self::drops::Drops;
pub(crate) use self::journal::Journal;
use self::notice::{Notice, ReceivedQuery};
pub use self::queue::{Delivery, QueueReceiver};
use self::queue::{QueueSender, queue};
use super::feed::Feed;
use crate::error::{Code, Error};
use crate::settings::grants::{Grant, Resource};
use crate::settings::handlers::EventType;

/// The state that sending and receiving share.
pub struct Messages {
    cluster: Cluster,
    pub serf: Serf,
    pub journal: Journal,
    /// The notices for which a handler had no room. Clients learn of their own gaps.
    pub(crate) drops: Drops,
    handlers: Mutex<Vec<Listener>>,
    clients: Mutex<Vec<Listener>>,
    client_permits: Arc<Semaphore>,
    /// The number of the last query. It begins with the time, so that a late answer does not fit a
    /// query after a restart.
    last_query: AtomicU64,
    /// The queries that clients may answer.
    open: Mutex<BTreeMap<u64, Weak<ReceivedQuery>>>,
    /// The queues of [`Messages::flush`]: for events, and for changes of members.
    flushes: [mpsc::UnboundedSender<oneshot::Sender<()>>; 2],
    /// `None` once [`Messages::start`] was called.
    work: Mutex<Option<[Flushes; 2]>>,
    has_ended: AtomicBool,
    /// The number of events that were dropped because they arrived too late.
    pub late: AtomicU64,
    /// The number of events and queries with an invalid name or payload.
    pub refused: AtomicU64,
}

/// Longer than the 3 s for which the library may ask a sender about an event.
const FLUSH_TIME: Duration = Duration::from_secs(4);

/// Requests to report when nothing is left to pass on. Dropping one answers it.
type Flushes = mpsc::UnboundedReceiver<oneshot::Sender<()>>;

/// A handler or a client.
pub struct Listener {
    types: Vec<EventType>,
    takes: Takes,
    /// The permissions of a client.
    grant: Option<Arc<Grant>>,
    queue: QueueSender,
}

/// The part of the matching events that a listener takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Takes {
    All,
    Events,
    Queries,
}

impl Listener {
    pub fn new(types: Vec<EventType>, takes: Takes) -> (Self, QueueReceiver) {
        let (queue, waiting) = queue();
        (Self { types, takes, grant: None, queue }, waiting)
    }

    fn wants(&self, notice: &Notice) -> bool {
        let is_query = matches!(notice, Notice::Query(_));
        let is_taken = match self.takes {
            Takes::All => true,
            Takes::Events => !is_query,
            Takes::Queries => is_query,
        };
        let named = self.grant.as_ref().zip(notice.name());
        let is_visible = named.is_none_or(|(grant, name)| grant.sees(Resource::Event, name));
        is_taken
            && is_visible
            && self.types.iter().any(|of| of.matches(notice.kind(), notice.name()))
    }
}

impl Messages {
    pub(super) fn new(cluster: Cluster, feed: Arc<Feed>) -> Arc<Self> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let [(events, of_events), (changes, of_changes)] =
            [(); 2].map(|()| mpsc::unbounded_channel());
        Arc::new(Self {
            serf: Serf::open(&cluster),
            cluster,
            journal: Journal::new(feed),
            drops: Drops::default(),
            handlers: Mutex::default(),
            clients: Mutex::default(),
            client_permits: Arc::new(Semaphore::new(MAX_CLIENTS)),
            last_query: AtomicU64::new(u64::try_from(now).unwrap_or_default()),
            open: Mutex::default(),
            flushes: [events, changes],
            work: Mutex::new(Some([of_events, of_changes])),
            has_ended: AtomicBool::new(false),
            late: AtomicU64::new(0),
            refused: AtomicU64::new(0),
        })
    }

    /// Replaces the listeners of all handlers. The old ones still get what waits for them.
    pub(crate) fn set_handlers(&self, handlers: Vec<Listener>) {
        *lock(&self.handlers) = handlers;
    }

    /// Subscribes a client. Fails if there are [`MAX_CLIENTS`] already.
    pub fn subscribe(&self, types: Vec<EventType>, grant: &Arc<Grant>) -> Result<Client, Error> {
        let mut names = types.iter().filter_map(EventType::name);
        names.try_for_each(|name| grant.check_write(Resource::Event, name))?;
        if types.iter().any(EventType::is_sent_by_members) {
            grant.check_any_write(Resource::Event)?;
        }
        let permit = Arc::clone(&self.client_permits).try_acquire_owned().map_err(|_| {
            let detail = format!(
                "{MAX_CLIENTS} clients are already listening; close one of them, or use another \
                 agent"
            );
            Error::new(Code::TooManyRequests, detail)
        })?;
        let (listener, waiting) = Listener::new(types, Takes::All);
        lock(&self.clients).push(Listener { grant: Some(Arc::clone(grant)), ..listener });
        Ok(Client::new(waiting, permit))
    }

    /// Waits until the listeners have all events and changes of members that the node has received.
    /// During a flood of events, it gives up after a few seconds.
    pub async fn flush(&self) {
        let flushing = async {
            self.serf.flush().await;
            for queue in &self.flushes {
                let (done, end) = oneshot::channel();
                // Both fail only if nothing is left.
                let _ = queue.send(done);
                let _ = end.await;
            }
        };
        let _ = tokio::time::timeout(FLUSH_TIME, flushing).await;
    }

    /// Ends all handlers and the streams of all clients. Later events are logged as dropped.
    pub fn end(&self) {
        self.has_ended.store(true, Ordering::Relaxed);
        lock(&self.handlers).clear();
        lock(&self.clients).clear();
    }

    /// Passes a notice on to all listeners that want it, and returns their number.
    fn pass_on(&self, notice: &Notice) -> usize {
        let (handlers, mut clients) = (lock(&self.handlers), lock(&self.clients));
        clients.retain(|client| !client.queue.is_closed());
        if let Notice::Query(query) = notice {
            query.expect_handlers(handlers.iter().filter(|it| it.wants(notice)).count());
        }
        let listeners = handlers.iter().map(|it| (it, true));
        let listeners = listeners.chain(clients.iter().map(|it| (it, false)));
        let push = |(listener, is_handler): (&Listener, bool)| {
            for dropped in listener.queue.push(notice.clone()) {
                if is_handler {
                    self.drops.note(&dropped);
                }
                if let Notice::Query(query) = dropped {
                    query.fail("too many queries wait for its listener".to_owned());
                }
            }
        };
        listeners.filter(|(listener, _)| listener.wants(notice)).map(push).count()
    }
}
