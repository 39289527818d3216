//! The stream of updates.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_core::Stream;
use tokio::sync::oneshot;

use super::Update;
use super::task::Shared;

/// Follows a prefix in the states of all members: [`MemberState::watch`](super::MemberState::watch).
///
/// If you read slowly, the waiting updates of each member are merged. Applying all updates therefore
/// always results in the current states. A watch keeps the state open, and is also a [`Stream`].
pub struct Watch {
    pub(super) shared: Arc<Shared>,
    pub(super) id: u64,
    pub(super) _open: Arc<oneshot::Sender<()>>,
}

impl Watch {
    /// Waits for the next update. Returns `None` when the node has stopped.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Update> {
        // A program that writes in response to its own updates would otherwise never yield.
        tokio::task::coop::consume_budget().await;
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for Watch {
    type Item = Update;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Update>> {
        let table = &mut self.shared.lock().table;
        match (table.next_update(self.id), table.watches.get_mut(&self.id)) {
            (None, Some(backlog)) if !self.shared.has_stopped() => {
                backlog.waker = Some(context.waker().clone());
                Poll::Pending
            }
            (update, _) => Poll::Ready(update),
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.shared.lock().table.watches.remove(&self.id);
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").finish_non_exhaustive()
    }
}
