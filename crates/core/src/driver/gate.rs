//! Skips sources of work that have not woken the task.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// Polls sources only after one of them has woken the task. A node at rest wakes with cold caches,
/// so even a poll that finds nothing costs microseconds.
///
/// The sources must keep their waker between polls, and the gate must stay in one task.
pub(super) struct Gate {
    state: Arc<State>,
    waker: Waker,
}

struct State {
    is_open: AtomicBool,
    task: Waker,
}

impl Gate {
    /// Creates an open gate for the current task.
    pub(super) async fn new() -> Self {
        let task = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        let state = Arc::new(State { is_open: AtomicBool::new(true), task });
        Self { waker: Waker::from(Arc::clone(&state)), state }
    }

    /// Lets the next poll pass, for a source that can't wake the task.
    pub(super) fn open(&self) {
        self.state.is_open.store(true, Ordering::Release);
    }

    /// Returns `true` if the next poll passes.
    pub(super) fn is_open(&self) -> bool {
        self.state.is_open.load(Ordering::Acquire)
    }

    /// Polls `sources` once if the gate is open. It stays open until they have nothing left.
    pub(super) fn poll<R>(&self, sources: impl Future<Output = R>) -> Poll<R> {
        if !self.state.is_open.swap(false, Ordering::AcqRel) {
            return Poll::Pending;
        }
        let polled = pin!(sources).poll(&mut Context::from_waker(&self.waker));
        if polled.is_ready() {
            self.open();
        }
        polled
    }
}

impl Wake for State {
    fn wake(self: Arc<Self>) {
        self.is_open.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn a_source_is_polled_from_its_wake_until_it_is_empty() {
        let (gate, (sender, mut receiver)) = (Gate::new().await, mpsc::unbounded_channel());
        assert!(gate.poll(receiver.recv()).is_pending());
        assert!(gate.poll(std::future::ready(())).is_pending(), "nothing has woken it");
        tokio::spawn(async move { [1, 2].map(|number| sender.send(number)) });
        assert_eq!(poll_fn(|_| gate.poll(receiver.recv())).await, Some(1));
        assert_eq!(gate.poll(receiver.recv()), Poll::Ready(Some(2)));
    }
}
