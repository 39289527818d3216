//! The handle, and the state that it shares with its tasks.

use std::fmt;
use std::pin::Pin;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_core::Stream;
use tokio::sync::{mpsc, oneshot};

use super::coordinates::{self, Survey};
use super::keys::KeyQuery;
use super::outbox::Outbox;
use super::receiving::{self, Incoming};
use crate::cluster::features::Participant;
use crate::cluster::{Cluster, census};
use crate::host::runtime::JoinSet;
use crate::queues::fanout::{Item, Subscription, Topic};
use crate::sync::lock;

/// Sends and receives named events and queries, as `mingle event`, `mingle query` and Serf do.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use mingle::serf::{Incoming, Response, Serf};
/// use mingle::{Cluster, Item};
///
/// let web = Cluster::builder("web").bind("127.0.0.1:0").start().await?;
/// let mut listener = Serf::open(&web).listen();
/// tokio::spawn(async move {
///     while let Some(item) = listener.next().await {
///         match item {
///             Item::Item(Incoming::Event(event)) => println!("{:?} from {:?}", event.name, event.from),
///             Item::Item(Incoming::Query(query)) if query.name() == "load" => drop(query.answer("0.42")),
///             _ => {}
///         }
///     }
/// });
///
/// let admin = Cluster::builder("admin").bind("127.0.0.1:0").start().await?;
/// assert!(admin.join([web.local_addr()]).await.succeeded());
/// let serf = Serf::open(&admin);
/// assert!(serf.event("deploy", "v2").await?.missing.is_empty());
///
/// let mut responses = serf.query("load", "").to("web").await?;
/// let answer = responses.next().await.ok_or("no member")?;
/// assert!(matches!(answer.result?, Response::Answered { payload, .. } if payload == b"0.42"));
/// # Ok(())
/// # }
/// ```
///
/// Rust programs, mingle agents and Serf agents all take part. A node without this handle passes the messages
/// of Serf agents on, and acknowledges their queries.
#[derive(Clone)]
pub struct Serf(pub(super) Arc<Owner>);

/// Ends the tasks when the last handle is dropped, so that they do not keep the node running.
pub(super) struct Owner {
    pub(super) core: Arc<Core>,
    tasks: Mutex<JoinSet<()>>,
    /// The requests of [`Serf::flush`], once there is a listener.
    flushes: OnceLock<mpsc::UnboundedSender<oneshot::Sender<()>>>,
}

impl Participant for Owner {
    fn flush_events(&self) -> Option<oneshot::Receiver<()>> {
        let (done, end) = oneshot::channel();
        self.flushes.get()?.send(done).ok().map(|()| end)
    }
}

pub(super) struct Core {
    pub(super) cluster: Cluster,
    pub(super) outbox: Outbox,
    pub(super) incoming: Topic<Incoming>,
    /// Lets events and queries take turns at the room in `incoming`.
    pub(super) turn: tokio::sync::Mutex<()>,
    pub(super) keys: Topic<KeyQuery>,
    /// The highest Lamport time in the queries of mingle members.
    pub(super) seen_query: AtomicU64,
    pub(super) survey: Survey,
}

/// The time for which events wait for a listener that does not read.
pub(super) const PATIENCE: Duration = Duration::from_secs(2);

impl Serf {
    /// Returns the handle of this node. All handles of a node share their listeners and tasks.
    #[must_use]
    pub fn open(cluster: &Cluster) -> Self {
        Self(cluster.feature(|_| Self::start(cluster)))
    }

    fn start(cluster: &Cluster) -> Arc<Owner> {
        let (outbox, queued) = Outbox::new();
        let core = Arc::new(Core {
            cluster: cluster.clone(),
            outbox,
            incoming: Topic::with_patience(PATIENCE),
            turn: tokio::sync::Mutex::default(),
            keys: Topic::new(),
            seen_query: AtomicU64::new(0),
            survey: Survey::default(),
        });
        let mut tasks = JoinSet::new();
        let (sending, questions) = (Arc::clone(&core), (cluster.requests(), cluster.subscribe()));
        tasks.spawn(async move { sending.outbox.run(&sending.cluster, queued, questions).await });
        tasks.spawn(coordinates::answer(cluster.clone(), cluster.requests()));
        tasks.spawn(census::answer(cluster.clone(), cluster.requests(), cluster.requests()));
        let owner = Arc::new(Owner { core, tasks: Mutex::new(tasks), flushes: OnceLock::new() });
        cluster.add_participant(Arc::<Owner>::downgrade(&owner));
        owner
    }

    /// Subscribes to the events and queries that arrive from now on, including this node's own.
    ///
    /// Each event comes once, and those of one mingle member come in order. With a
    /// [state folder](crate::Builder::state), none comes again after a restart, and the first listener gets
    /// those in Serf's gossip that the node has missed meanwhile.
    #[must_use]
    pub fn listen(&self) -> Listener<Incoming> {
        self.listener(self.0.core.incoming.subscribe())
    }

    pub(super) fn listener<T>(&self, items: Subscription<T>) -> Listener<T> {
        self.0.flushes.get_or_init(|| {
            let (sender, flushes) = mpsc::unbounded_channel();
            let receive = receiving::start(Arc::clone(&self.0.core), flushes);
            self.0.core.cluster.runtime().enter(|| lock(&self.0.tasks).spawn(receive));
            sender
        });
        Listener { items, _serf: self.clone() }
    }

    /// Waits until the listeners have all events that the node has received, also those that wait to be
    /// coalesced. Call it before a program stops. A flood of events can delay it without end.
    pub async fn flush(&self) {
        if let Some(end) = self.0.flush_events() {
            let _ = end.await;
        }
    }

    /// Returns the Lamport times of the next intent, event and query; `None` if the node has stopped.
    pub async fn times(&self) -> Option<[u64; 3]> {
        let cluster = &self.0.core.cluster;
        cluster.serf().call(&cluster.node, |serf, _| serf.times()).await
    }
}

impl fmt::Debug for Serf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Serf").field(&self.0.core.cluster).finish()
    }
}

/// A [`Subscription`] that keeps its [`Serf`] open.
#[derive(Debug)]
pub struct Listener<T> {
    items: Subscription<T>,
    _serf: Serf,
}

impl<T> Listener<T> {
    /// Waits for the next item. Returns `None` when the node has stopped. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Item<T>> {
        self.items.next().await
    }
}

impl<T> Stream for Listener<T> {
    type Item = Item<T>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Pin::new(&mut self.items).poll_next(context)
    }
}
