//! Runs the commands of `--on` for events, queries, services and keys.
//!
//! Each handler has a queue for events, which it handles in order, and one for queries. A handler
//! that hangs therefore delays only itself, and queries do not wait for events.

mod following;
mod input;
mod runner;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::FutureExt as _;
use mingle::Cluster;
use mingle::sync::lock;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;

use self::runner::Runner;
use crate::advice::Advice;
use crate::agent::messages::{Listener, Messages, Takes};
use crate::agent::services::Catalogue;
use crate::agent::stores::Stores;
use crate::process::{GRACE, Variables};
use crate::settings::handlers::{Handler, HandlerArgs};
use crate::task::spawn;

/// The target of log lines. It stays when the module moves, because operators filter by it.
pub const TARGET: &str = "mingle::handlers";

/// The most queries that one handler answers at the same time.
const MAX_QUERIES: usize = 8;
/// The time in which handlers can finish their queues when the agent stops.
const LAST_EVENTS: Duration = Duration::from_secs(5);

/// The running handlers.
pub struct Handlers {
    cluster: Cluster,
    messages: Arc<Messages>,
    catalogue: Arc<Catalogue>,
    stores: Stores,
    state: Mutex<State>,
    /// `true` when commands must end, and no further one may start.
    cut: watch::Sender<bool>,
    contact: mpsc::UnboundedSender<ContactRequest>,
    pub counters: Counters,
}

/// A request for the variables with which `mingle` commands in a handler reach their agent. The
/// daemon answers it, because it has the listeners.
pub type ContactRequest = oneshot::Sender<Variables>;

#[derive(Default)]
struct State {
    /// The tasks of the current handlers, and of replaced ones that may still work.
    workers: Vec<Worker>,
    /// The current handlers.
    runners: Vec<Weak<Runner>>,
    /// Replacing it ends the handlers that follow services or keys, which have no queue to close.
    generation: watch::Sender<()>,
    is_stopping: bool,
}

/// The task that serves one queue of a handler.
#[derive(Clone)]
struct Worker {
    handler: Handler,
    takes: Takes,
    /// A channel that closes when the task ends.
    alive: watch::Receiver<()>,
}

/// The numbers of commands by their result, and of what was dropped.
#[derive(Debug, Default)]
pub struct Counters {
    pub succeeded: AtomicU64,
    pub failed: AtomicU64,
    pub killed: AtomicU64,
    /// The events and queries that were dropped because too many were waiting.
    pub missed: AtomicU64,
    /// The bytes of output that were dropped.
    pub(crate) output_dropped: AtomicU64,
}

impl Handlers {
    pub fn new(
        cluster: Cluster,
        messages: Arc<Messages>,
        catalogue: Arc<Catalogue>,
        stores: Stores,
        contact: mpsc::UnboundedSender<ContactRequest>,
    ) -> Arc<Self> {
        let (state, cut, counters) = Default::default();
        Arc::new(Self { cluster, messages, catalogue, stores, state, cut, contact, counters })
    }

    /// Replaces all handlers. The old ones first finish what waits for them.
    pub fn set(self: &Arc<Self>, settings: &HandlerArgs) {
        let mut state = lock(&self.state);
        if state.is_stopping {
            return;
        }
        state.workers.retain(|worker| worker.alive.has_changed().is_ok());
        state.runners.clear();
        state.generation = watch::Sender::default();
        let (old, mut listeners) = (state.workers.clone(), Vec::new());
        for handler in &settings.on {
            let (time_limit, handlers) = (settings.on_timeout, Arc::clone(self));
            let failures = Mutex::default();
            let runner =
                Arc::new(Runner { handler: handler.clone(), time_limit, handlers, failures });
            state.runners.push(Arc::downgrade(&runner));
            let mut works = Vec::new();
            if let Some(subject) = handler.subject() {
                let following = following::run(runner, subject, state.generation.subscribe());
                works.push((Takes::Events, following.boxed()));
            } else {
                for (takes, at_once) in [(Takes::Events, 1), (Takes::Queries, MAX_QUERIES)] {
                    let (listener, waiting) = Listener::new(handler.types.clone(), takes);
                    works.push((takes, Arc::clone(&runner).serve(waiting, at_once).boxed()));
                    listeners.push(listener);
                }
            }
            for (takes, work) in works {
                let is_before = |old: &&Worker| {
                    [takes, old.takes] == [Takes::Events; 2]
                        && handler.continues(&old.handler, &settings.on)
                };
                let before = old.iter().filter(is_before).cloned().collect();
                let ((life, alive), handlers) = (watch::channel(()), Arc::clone(self));
                spawn(async move {
                    tokio::select! {
                        () = finished(before) => {}
                        () = handlers.cut_off() => {}
                    }
                    work.await;
                    drop(life);
                });
                state.workers.push(Worker { handler: handler.clone(), takes, alive });
            }
        }
        self.messages.set_handlers(listeners);
    }

    pub fn exist(&self) -> bool {
        !lock(&self.state).runners.is_empty()
    }

    /// Returns a warning for each handler that keeps failing.
    pub(crate) fn failing(&self) -> Vec<Advice> {
        let runners = lock(&self.state).runners.clone();
        runners.iter().filter_map(|runner| runner.upgrade()?.warning()).collect()
    }

    pub(crate) fn forget_failures(&self) {
        for runner in lock(&self.state).runners.iter().filter_map(Weak::upgrade) {
            *lock(&runner.failures) = Default::default();
        }
    }

    /// Lets the handlers finish all that the node has received, and ends those that take too long.
    pub async fn finish(&self) {
        let finishing = async {
            self.messages.flush().await;
            finished(self.close()).await;
        };
        let _ = timeout(LAST_EVENTS, finishing).await;
        self.cut(GRACE + Duration::from_secs(1)).await;
    }

    /// Ends all commands, and only waits until the log has what was dropped. Their supervisors end
    /// the commands even if the agent is gone by then.
    pub async fn abort(&self) {
        self.cut(Duration::from_millis(500)).await;
    }

    async fn cut(&self, patience: Duration) {
        let workers = self.close();
        self.cut.send_replace(true);
        if timeout(patience, finished(workers)).await.is_err() {
            tracing::warn!(target: TARGET, "stopping while a handler is still being terminated");
        }
    }

    /// Closes the queues, and returns their tasks.
    fn close(&self) -> Vec<Worker> {
        let mut state = lock(&self.state);
        (state.is_stopping, state.generation) = (true, watch::Sender::default());
        self.messages.end();
        state.workers.clone()
    }

    async fn contact(&self) -> Variables {
        let (request, answer) = oneshot::channel();
        // Both fail only while the process ends.
        let _ = self.contact.send(request);
        answer.await.unwrap_or_default()
    }

    async fn cut_off(&self) {
        let _ = self.cut.subscribe().wait_for(|&is_cut| is_cut).await;
    }

    fn is_cut_off(&self) -> bool {
        *self.cut.borrow()
    }
}

async fn finished(workers: Vec<Worker>) {
    for mut worker in workers {
        let _ = worker.alive.changed().await;
    }
}
