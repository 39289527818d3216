//! Requests to one member, and to all members of a group.

use std::future::poll_fn;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;
use mingle_wire::messaging::Purpose;

use super::window::{self, Window};
use crate::host::runtime::JoinSet;
use crate::messaging::Exchange;
use crate::messaging::dispatch::{Dispatch, undecodable};
use crate::messaging::error::{CallError, NotSent};
use crate::messaging::payload::Payload;
use crate::messaging::sessions::calling::Priority;
use crate::messaging::sessions::pool::Reuse;

/// A request to one member, which is sent when you `await` it:
/// [`Cluster::request`](crate::Cluster::request).
#[derive(Debug)]
#[must_use = "a request is only sent when it is awaited"]
pub struct Requesting<R> {
    dispatch: Dispatch,
    kind: PhantomData<fn() -> R>,
}

impl<R: Exchange> Requesting<R> {
    pub(crate) fn new(dispatch: Dispatch) -> Self {
        Self { dispatch, kind: PhantomData }
    }

    /// Sets how long the request may take in total. By default, it fails after 10 seconds without progress.
    pub fn within(mut self, time: Duration) -> Self {
        self.dispatch.limit_total(time);
        self
    }

    /// Sets how long the request may take without progress. This is for mingle's own crates, and may change
    /// with any version.
    #[doc(hidden)]
    pub const fn stall_timeout(mut self, time: Duration) -> Self {
        self.dispatch.limit_stall(time);
        self
    }

    /// Uses one of the connections that carry no bulk traffic. This is for mingle's own crates, and may
    /// change with any version.
    #[doc(hidden)]
    pub const fn urgent(mut self, connection: u8) -> Self {
        self.dispatch.options.priority = Priority::Urgent(connection);
        self
    }

    /// Closes the connection after the answer, if it was opened for this request.
    pub(crate) const fn once(mut self) -> Self {
        self.dispatch.options.reuse = Reuse::Unlikely;
        self
    }

    async fn call(self) -> Result<R::Answer, CallError> {
        let (member, payload) = self.dispatch.call_one(Purpose::Request).await?;
        R::decode_answer(payload).map_err(|reason| undecodable(member.name(), reason))
    }
}

impl<R: Exchange> IntoFuture for Requesting<R> {
    type Output = Result<R::Answer, CallError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.call())
    }
}

/// The answers of several members, as they arrive: [`Cluster::request_all`](crate::Cluster::request_all).
///
/// There is one [`Answer`] for each member, with the reason if it did not answer. The request is sent
/// when you wait for the first one. It is also a [`Stream`].
#[derive(Debug)]
#[must_use = "the request is only sent when you wait for the first answer"]
pub struct Answers<R> {
    /// `None` when the request has been sent.
    dispatch: Option<Dispatch>,
    is_unhurried: bool,
    running: JoinSet<Answer<Payload>>,
    kind: PhantomData<fn() -> R>,
}

/// The answer of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Answer<T> {
    /// The name of the member.
    pub member: Arc<str>,
    /// The answer of the member, or the error.
    pub result: Result<T, CallError>,
}

impl<R: Exchange> Answers<R> {
    pub(crate) fn new(dispatch: Dispatch) -> Self {
        Self {
            dispatch: Some(dispatch),
            is_unhurried: false,
            running: JoinSet::new(),
            kind: PhantomData,
        }
    }

    /// Sets how long the request may take in total. By default, it fails after 10 seconds without
    /// progress. Has no effect after the first answer.
    pub fn within(mut self, time: Duration) -> Self {
        if let Some(dispatch) = &mut self.dispatch {
            dispatch.limit_total(time);
        }
        self
    }

    /// Sets how long the request to each member may take without progress.
    pub(crate) const fn stall_timeout(mut self, time: Duration) -> Self {
        if let Some(dispatch) = &mut self.dispatch {
            dispatch.limit_stall(time);
        }
        self
    }

    /// Prefers few connections to speed. Each member's time limit starts with its turn, and a series of
    /// requests to very many members keeps no sessions.
    pub(crate) const fn unhurried(mut self, is_unhurried: bool) -> Self {
        self.is_unhurried = is_unhurried;
        self
    }

    /// Waits for the next answer. Returns `None` when each member has answered, has failed, or has run
    /// out of time.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Answer<R::Answer>> {
        poll_fn(|context| self.poll(context)).await
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Answer<R::Answer>>> {
        if let Some(dispatch) = self.dispatch.take() {
            self.call(dispatch);
        }
        match ready!(self.running.poll_join_next(context)) {
            Some(Ok(Answer { member, result })) => {
                let decode = |payload| {
                    R::decode_answer(payload).map_err(|reason| undecodable(&member, reason))
                };
                let result = result.and_then(decode);
                Poll::Ready(Some(Answer { member, result }))
            }
            Some(Err(failed)) if failed.is_panic() => {
                std::panic::resume_unwind(failed.into_panic())
            }
            // The runtime is shutting down.
            Some(Err(_)) | None => Poll::Ready(None),
        }
    }

    fn call(&mut self, mut dispatch: Dispatch) {
        let now = dispatch.node.shared.clock.now();
        let (is_unhurried, members) =
            (self.is_unhurried, dispatch.messaging.select(&dispatch.target));
        if members.len() > window::SIZE {
            let sessions = &dispatch.messaging.sessions;
            dispatch.options.reuse =
                if is_unhurried { Reuse::Unlikely } else { sessions.note_wide_request(now) };
        }
        let window = if is_unhurried {
            Window::unhurried(dispatch.within)
        } else {
            Window::new(members.len(), dispatch.within)
        };
        for name in dispatch.target.names_without(&members) {
            let why = NotSent::no_member(&(&*name).into());
            let result = Err(CallError::not_sent(&name, why));
            self.running.spawn(std::future::ready(Answer { member: name, result }));
        }
        let payload = dispatch.pack(&members);
        for member in members {
            let (dispatch, payload, window) = (dispatch.clone(), payload.clone(), window.clone());
            self.running.spawn(async move {
                let name: Arc<str> = member.name().into();
                let result = match payload {
                    Ok(payload) => {
                        let call = async {
                            let began =
                                if is_unhurried { dispatch.node.shared.clock.now() } else { now };
                            let deadline = began + dispatch.within;
                            dispatch.call(&member, Purpose::Request, payload, deadline, None).await
                        };
                        window.run(call).await
                    }
                    Err(why) => Err(CallError::not_sent(&name, why)),
                };
                Answer { member: name, result }
            });
        }
    }
}

impl<R: Exchange> Stream for Answers<R> {
    type Item = Answer<R::Answer>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll(context)
    }
}
