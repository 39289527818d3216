//! Waits for changes of one service, or of any.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use mingle_catalogue::Instances;
use tokio::sync::watch::Receiver;

use crate::shared::Shared;

/// Reports that some service has changed. Returned by [`Services::changes`](crate::Services::changes).
pub struct Changes {
    shared: Arc<Shared>,
    name: Option<Arc<str>>,
    /// `None` after the end.
    next_change: Option<NextChange>,
}

/// A receiver cannot be polled, so this future owns it, and returns it after a change.
type NextChange = Pin<Box<dyn Future<Output = Option<Receiver<()>>> + Send + Sync>>;

fn next_change(mut receiver: Receiver<()>) -> NextChange {
    Box::pin(async move { receiver.changed().await.is_ok().then_some(receiver) })
}

impl Changes {
    pub(crate) fn new(shared: &Arc<Shared>, name: Option<Arc<str>>) -> Self {
        let mut receiver = shared.lock().subscribe(name.clone());
        receiver.mark_changed();
        Self { shared: Arc::clone(shared), name, next_change: Some(next_change(receiver)) }
    }

    /// Returns at once the first time, and then waits for a change. Several changes since the last
    /// call count as one. Returns `None` when the node has stopped, or the last handle is gone.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<()> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for Changes {
    type Item = ();

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Some(change) = &mut self.next_change else { return Poll::Ready(None) };
        self.next_change = ready!(change.as_mut().poll(context)).map(next_change);
        Poll::Ready(self.next_change.is_some().then_some(()))
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        state.unsubscribe(&self.name);
        // Under the lock, so that the last of two watchers that end together sees that it is.
        self.next_change = None;
    }
}

/// Follows the instances of one service. Returned by [`Services::watch`](crate::Services::watch).
///
/// Changes of other services do not wake it. A slow reader costs nothing, and gets the latest list.
#[derive(Debug)]
pub struct Watch {
    changes: Changes,
    name: Arc<str>,
    has_hosts: bool,
    version: Option<u64>,
}

impl Watch {
    pub(crate) fn new(shared: &Arc<Shared>, name: Arc<str>, has_hosts: bool) -> Self {
        let changes = Changes::new(shared, Some(Arc::clone(&name)));
        Self { changes, name, has_hosts, version: None }
    }

    /// Returns the present instances the first time, and then waits until they have changed. Returns
    /// `None` when the node has stopped, or the last handle is gone.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Instances> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for Watch {
    type Item = Instances;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while ready!(Pin::new(&mut self.changes).poll_next(context)).is_some() {
            let instances = self.changes.shared.lock().instances(&self.name, self.has_hosts);
            if self.version.replace(instances.version()) != Some(instances.version()) {
                return Poll::Ready(Some(instances));
            }
        }
        Poll::Ready(None)
    }
}
