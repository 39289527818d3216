//! Starts the agent's tasks.

use futures_util::FutureExt as _;
use tokio::task::JoinHandle;

/// Spawns a task. It is boxed, because tokio's machinery for tasks is compiled again for each type of future.
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(work.boxed())
}
