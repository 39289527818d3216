//! Timers and tasks that work on any thread. The library crates use these instead of tokio's.
//!
//! Each belongs to the tokio runtime of its caller. A caller without one borrows a runtime that the
//! process starts on demand. The node's runtime would not do, because its timers panic after its end.

use std::future::{pending, poll_fn};
use std::ops::{Deref, DerefMut};
use std::pin::Pin;
use std::sync::LazyLock;
use std::thread;
use std::time::Duration;

use tokio::runtime::{self, EnterGuard, Handle};
use tokio::task::{self, AbortHandle, JoinHandle};
use tokio::time::{self, Instant, Interval, Sleep, Timeout};
use tracing::{Instrument, Span};

/// The runtime that runs the tasks of a node, and the span that names the node in their log lines.
#[derive(Clone, Debug)]
pub struct Runtime {
    handle: Handle,
    span: Span,
}

impl Runtime {
    pub(crate) const fn new(handle: Handle, span: Span) -> Self {
        Self { handle, span }
    }

    /// Calls a function, so that the tasks which it spawns belong to the node.
    pub fn enter<T>(&self, work: impl FnOnce() -> T) -> T {
        let _runtime = self.handle.enter();
        self.span.in_scope(work)
    }

    /// Starts a task of the node. It is dropped without a poll if the runtime has ended.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        self.enter(|| spawn(work))
    }
}

static STANDBY: LazyLock<Handle> = LazyLock::new(|| {
    let runtime = runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("the system has descriptors for a runtime");
    let (handle, thread) = (runtime.handle().clone(), thread::Builder::new().name("mingle".into()));
    thread
        .spawn(move || runtime.block_on(pending::<()>()))
        .expect("the system has room for a thread");
    handle
});

/// Lends a runtime to a thread that has none, until the guard is dropped.
pub(super) fn borrow() -> Option<EnterGuard<'static>> {
    Handle::try_current().is_err().then(|| STANDBY.enter())
}

/// Awaits a future that uses tokio directly, such as one that opens a socket.
pub(crate) async fn anywhere<T>(mut work: Pin<&mut (dyn Future<Output = T> + Send)>) -> T {
    poll_fn(|context| {
        let _runtime = borrow();
        work.as_mut().poll(context)
    })
    .await
}

/// Waits for some time.
pub fn sleep(time: Duration) -> Sleep {
    let _runtime = borrow();
    time::sleep(time)
}

/// Waits until a deadline.
pub fn sleep_until(deadline: Instant) -> Sleep {
    let _runtime = borrow();
    time::sleep_until(deadline)
}

/// Limits the time of a future.
pub fn timeout<F: IntoFuture>(time: Duration, work: F) -> Timeout<F::IntoFuture> {
    let _runtime = borrow();
    time::timeout(time, work)
}

/// Gives a future a deadline.
pub fn timeout_at<F: IntoFuture>(deadline: Instant, work: F) -> Timeout<F::IntoFuture> {
    let _runtime = borrow();
    time::timeout_at(deadline, work)
}

/// Ticks now, and then once in each period.
#[must_use]
pub fn interval(period: Duration) -> Interval {
    let _runtime = borrow();
    time::interval(period)
}

/// Work for a task. With one type for each result, tokio's code for tasks is compiled only a few times.
type Work<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Starts a task in the span of the caller.
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let (_runtime, work): (_, Work<T>) = (borrow(), Box::pin(work));
    tokio::spawn(work.in_current_span())
}

/// Tasks that end when the set is dropped. Each starts like one of [`spawn`].
#[derive(Debug)]
pub struct JoinSet<T>(task::JoinSet<T>);

impl<T> JoinSet<T> {
    /// Creates an empty set.
    #[must_use]
    pub fn new() -> Self {
        Self(task::JoinSet::new())
    }
}

impl<T: Send + 'static> JoinSet<T> {
    /// Starts a task.
    pub fn spawn(&mut self, work: impl Future<Output = T> + Send + 'static) -> AbortHandle {
        let (_runtime, work): (_, Work<T>) = (borrow(), Box::pin(work));
        self.0.spawn(work.in_current_span())
    }

    /// Waits for the results of all tasks. It leaves out those whose runtime has ended.
    pub async fn join_all(mut self) -> Vec<T> {
        let mut results = Vec::with_capacity(self.len());
        while let Some(result) = self.join_next().await {
            match result {
                Ok(result) => results.push(result),
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                Err(_) => {}
            }
        }
        results
    }
}

impl<T> Default for JoinSet<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<F: Future<Output: Send + 'static> + Send + 'static> FromIterator<F> for JoinSet<F::Output> {
    fn from_iter<I: IntoIterator<Item = F>>(all: I) -> Self {
        let mut tasks = Self::new();
        for work in all {
            tasks.spawn(work);
        }
        tasks
    }
}

impl<T> Deref for JoinSet<T> {
    type Target = task::JoinSet<T>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<T> DerefMut for JoinSet<T> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}
