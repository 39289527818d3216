//! Runs the commands of `--on` for events and queries.
//!
//! Each handler has a queue for events, which it handles in order, and one for queries. A handler
//! that hangs therefore delays only itself, and queries do not wait for events.

mod contact;
mod input;
mod runner;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use self::contact::Contact;
use self::runner::Runner;
use crate::agent::messages::{Listener, Messages, Takes};
use crate::daemon::lifecycle::Running;
use crate::settings::handlers::{Handler, HandlerArgs};

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::handlers";

/// The most queries that one handler answers at the same time.
const MAX_QUERIES: usize = 8;
/// The time between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(2);
/// The time in which handlers can finish their queues when the agent stops.
const LAST_EVENTS: Duration = Duration::from_secs(5);

/// The running handlers.
#[derive(Default)]
pub(crate) struct Handlers {
    state: Mutex<State>,
    /// `true` when commands must end, and no further one may start.
    cut: watch::Sender<bool>,
    contact: Contact,
    pub(crate) counters: Counters,
}

#[derive(Default)]
struct State {
    /// The tasks of the current handlers, and of replaced ones that may still work.
    workers: Vec<Worker>,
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
pub(crate) struct Counters {
    pub(crate) succeeded: AtomicU64,
    pub(crate) failed: AtomicU64,
    pub(crate) killed: AtomicU64,
    /// The events and queries that were dropped because too many were waiting.
    pub(crate) missed: AtomicU64,
    /// The bytes of output that were dropped.
    pub(crate) output_dropped: AtomicU64,
}

impl Handlers {
    /// Replaces all handlers. The old ones first finish what waits for them.
    pub(crate) fn set(&self, running: &Arc<Running>, settings: &HandlerArgs) {
        let mut state = self.state();
        if state.is_stopping {
            return;
        }
        state.workers.retain(|worker| worker.alive.has_changed().is_ok());
        let (old, mut listeners) = (state.workers.clone(), Vec::new());
        for handler in &settings.on {
            let (time_limit, running) = (settings.on_timeout, Arc::clone(running));
            let runner = Arc::new(Runner { handler: handler.clone(), time_limit, running });
            for (takes, at_once) in [(Takes::Events, 1), (Takes::Queries, MAX_QUERIES)] {
                let (listener, waiting) = Listener::new(handler.types.clone(), takes);
                let is_before = |old: &&Worker| {
                    [takes, old.takes] == [Takes::Events; 2]
                        && handler.continues(&old.handler, &settings.on)
                };
                let before = old.iter().filter(is_before).cloned().collect();
                let ((life, alive), runner) = (watch::channel(()), Arc::clone(&runner));
                tokio::spawn(async move {
                    tokio::select! {
                        () = finished(before) => {}
                        () = runner.running.handlers.cut_off() => {}
                    }
                    runner.serve(waiting, at_once).await;
                    drop(life);
                });
                state.workers.push(Worker { handler: handler.clone(), takes, alive });
                listeners.push(listener);
            }
        }
        running.messages.set_handlers(listeners);
    }

    /// Lets the handlers finish all that the node has received, and ends those that take too long.
    pub(crate) async fn finish(&self, messages: &Messages) {
        let finishing = async {
            messages.flush().await;
            finished(self.close(messages)).await;
        };
        let _ = timeout(LAST_EVENTS, finishing).await;
        self.cut(messages, GRACE + Duration::from_secs(1)).await;
    }

    /// Ends all commands, and only waits until the log has what was dropped. Their supervisors end
    /// the commands even if the agent is gone by then.
    pub(crate) async fn abort(&self, messages: &Messages) {
        self.cut(messages, Duration::from_millis(500)).await;
    }

    async fn cut(&self, messages: &Messages, patience: Duration) {
        let workers = self.close(messages);
        self.cut.send_replace(true);
        if timeout(patience, finished(workers)).await.is_err() {
            tracing::warn!(target: TARGET, "stopping while a handler is still being ended");
        }
        self.contact.close().await;
    }

    /// Closes the queues, and returns their tasks.
    fn close(&self, messages: &Messages) -> Vec<Worker> {
        let mut state = self.state();
        state.is_stopping = true;
        messages.end();
        state.workers.clone()
    }

    async fn cut_off(&self) {
        let _ = self.cut.subscribe().wait_for(|&is_cut| is_cut).await;
    }

    fn is_cut_off(&self) -> bool {
        *self.cut.borrow()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn finished(workers: Vec<Worker>) {
    for mut worker in workers {
        let _ = worker.alive.changed().await;
    }
}
