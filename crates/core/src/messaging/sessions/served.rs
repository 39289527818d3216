//! The open calls of a peer, which the task of its session and their replies share.

use std::sync::Mutex;
use std::task::{Context, Poll, Waker};

use mingle_messaging::{Answer, Responder};
use tokio::time::Instant;

use crate::sync::lock;

/// A session that a peer opened, as its requests see it.
#[derive(Debug, Default)]
pub(super) struct Served(pub(super) Mutex<State>);

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) responder: Responder,
    /// The task of the session while it sleeps.
    pub(super) task: Option<Waker>,
    /// Subscribers that want to know when a call is cancelled.
    watchers: Vec<(u32, Waker)>,
    is_closed: bool,
    /// The number of requests that the application works on; `None` before the first.
    handlers: Option<usize>,
    /// The time at which the application last finished a request.
    last_response: Option<Instant>,
    /// `true` if the node shuts down.
    is_finishing: bool,
}

impl State {
    /// Returns `true` once the last response before a shutdown has been written.
    pub(super) fn is_finished(&self) -> bool {
        self.is_finishing && self.handlers == Some(0) && !self.responder.has_output()
    }
}

impl Served {
    pub(super) fn begin_handler(&self) {
        *lock(&self.0).handlers.get_or_insert(0) += 1;
    }

    pub(super) fn end_handler(&self) {
        self.change(|state| {
            state.handlers = state.handlers.map(|count| count - 1);
            state.last_response = Some(Instant::now());
        });
    }

    /// Forgets the responses so far, if the last one is older than this.
    pub(super) fn forget_before(&self, time: Instant) {
        let mut state = lock(&self.0);
        if state.handlers == Some(0) && state.last_response < Some(time) {
            state.handlers = None;
        }
    }

    /// Returns `true` if the application has taken any request of this session.
    pub(super) fn has_served(&self) -> bool {
        lock(&self.0).handlers.is_some()
    }

    pub(super) fn finish(&self) {
        self.change(|state| state.is_finishing = true);
    }

    /// Notes that a subscriber has taken a call. Returns `false` if nobody waits for the answer.
    pub(super) fn taken(&self, id: u32) -> bool {
        self.change(|state| state.responder.taken(id))
    }

    /// Answers a call. Returns `false` if nobody waits for the answer.
    pub(super) fn answer(&self, id: u32, answer: Answer) -> bool {
        let is_awaited = self.change(|state| state.responder.answer(id, answer));
        // Every call ends here, and a waker that stayed would keep its whole task in memory.
        self.cancel(Some(id));
        is_awaited
    }

    fn change<R>(&self, change: impl FnOnce(&mut State) -> R) -> R {
        let mut state = lock(&self.0);
        let result = change(&mut state);
        let has_work = state.responder.has_output() || state.is_finished();
        let task = if has_work { state.task.take() } else { None };
        drop(state);
        if let Some(task) = task {
            task.wake();
        }
        result
    }

    pub(super) fn poll_cancelled(&self, id: u32, context: &Context<'_>) -> Poll<()> {
        let mut state = lock(&self.0);
        if state.is_closed || !state.responder.is_awaited(id) {
            return Poll::Ready(());
        }
        state.watchers.retain(|(of, waker)| *of != id || !waker.will_wake(context.waker()));
        state.watchers.push((id, context.waker().clone()));
        Poll::Pending
    }

    /// Wakes and forgets the subscribers that work on a call that is over, or on any call.
    pub(super) fn cancel(&self, id: Option<u32>) {
        let mut state = lock(&self.0);
        state.is_closed |= id.is_none();
        let is_over = |(of, _): &mut (u32, Waker)| id.is_none_or(|id| id == *of);
        let over: Vec<_> = state.watchers.extract_if(.., is_over).collect();
        drop(state);
        over.into_iter().for_each(|(_, watcher)| watcher.wake());
    }
}
