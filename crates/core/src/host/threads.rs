//! Work that blocks its thread.

use std::any::Any;
use std::{io, thread};

use tokio::runtime;
use tokio::task::{self, JoinError};
use tracing::{Instrument, Span};

use super::clock::is_paused;
use super::runtime::{borrow, sleep, spawn};
use super::simulation;

/// Runs blocking work on tokio's pool of threads. Once it has begun, it goes on even if the caller
/// is cancelled.
///
/// # Errors
///
/// Fails if the work panics, or if the runtime shuts down first.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    // Without its types, all work shares one instance of tokio's code for tasks.
    let result = blocking_any(Box::new(move || Box::new(work()))).await?;
    Ok(*result.downcast().expect("the work returns this type"))
}

type Outcome = Box<dyn Any + Send>;

async fn blocking_any(work: Box<dyn FnOnce() -> Outcome + Send>) -> Result<Outcome, JoinError> {
    if simulation().is_some() {
        return Ok(Box::pin(blocking_here(work)).await);
    }
    let span = Span::current();
    let running = {
        let _runtime = borrow();
        task::spawn_blocking(move || span.in_scope(work))
    };
    running.await
}

/// Runs blocking work in a task of [`spawn_thread`], which may block its thread.
pub(crate) async fn blocking_here<T>(work: impl FnOnce() -> T) -> T {
    let Some(simulation) = simulation() else { return work() };
    let (mut work, mut result) = (Some(work), None);
    let time = simulation.disk().schedule(&mut || result = work.take().map(|work| work()));
    sleep(time).await;
    result.expect("a disk runs the work once")
}

/// Runs a task on a thread of its own, so that it neither waits for the caller's runtime nor ends
/// with it. The task has timers, but no sockets.
pub(crate) fn spawn_thread(
    name: &str,
    task: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()> {
    // A paused clock would skip ahead while the thread works.
    if is_paused() {
        spawn(task);
        return Ok(());
    }
    let task = task.in_current_span();
    let run = move || {
        let runtime = runtime::Builder::new_current_thread().enable_time().build();
        runtime.expect("a runtime without sockets needs nothing from the system").block_on(task);
    };
    thread::Builder::new().name(name.to_owned()).spawn(run).map(drop)
}
