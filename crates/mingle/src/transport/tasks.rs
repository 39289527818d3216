use std::pin::Pin;

use tokio::sync::watch;

/// Runs a task until the sender of `running` is dropped. The work is boxed, because the task would reserve
/// memory for it twice, and tokio's machinery would be compiled for each kind of it.
pub(super) fn spawn(running: &watch::Receiver<()>, work: Pin<Box<dyn Future<Output = ()> + Send>>) {
    let mut running = running.clone();
    tokio::spawn(async move {
        tokio::select! {
            _ = running.changed() => {}
            () = work => {}
        }
    });
}
