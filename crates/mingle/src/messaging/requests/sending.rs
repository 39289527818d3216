//! Requests to one member, and to all members of a group.

use std::future::poll_fn;
use std::marker::PhantomData;
use std::pin::Pin;
use std::slice;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;
use mingle_messaging::Outgoing;
use mingle_proto::Instant;
use mingle_wire::messaging::{Outcome, Purpose};
use tokio::task::JoinSet;

use super::reply::{IncomingRequest, ReplyTo};
use crate::driver::Handle;
use crate::history::member::Member;
use crate::messaging::codec::check_name;
use crate::messaging::error::{CallError, NotSent, Unclear, shortened};
use crate::messaging::payload::{Format, Payload};
use crate::messaging::publishing::sending::{deliver_here, supports_messages};
use crate::messaging::sessions::calling::{CallFailure, Response};
use crate::messaging::sessions::pool;
use crate::messaging::{Exchange, Messaging, Target};

/// The time that a request may take by default.
const TIME_LIMIT: Duration = Duration::from_secs(10);

/// A request to one member, which is sent when you `await` it:
/// [`Cluster::request`](crate::Cluster::request).
#[derive(Debug)]
#[must_use = "a request is only sent when it is awaited"]
pub struct Requesting<R> {
    dispatch: Dispatch,
    kind: PhantomData<fn() -> R>,
}

/// Everything that is needed to send a request or to publish a message.
#[derive(Clone, Debug)]
pub(crate) struct Dispatch {
    pub(crate) node: Handle,
    pub(crate) messaging: Arc<Messaging>,
    pub(crate) target: Target,
    pub(crate) name: Arc<str>,
    /// The message before compression, which depends on the receivers.
    pub(crate) payload: Result<Payload, NotSent>,
    pub(crate) within: Duration,
}

impl Dispatch {
    pub(crate) fn new(
        node: &Handle,
        messaging: &Arc<Messaging>,
        target: Target,
        name: &str,
        payload: Result<Payload, String>,
    ) -> Self {
        let encoding = |reason: String| NotSent::Encoding { reason: reason.into() };
        let payload =
            check_name(name).and_then(|()| payload.map_err(encoding)).and_then(Payload::checked);
        let (node, messaging, name) = (node.clone(), Arc::clone(messaging), name.into());
        Self { node, messaging, target, name, payload, within: TIME_LIMIT }
    }

    /// Returns the message as it is sent to these members.
    pub(crate) fn pack(&self, members: &[Arc<Member>]) -> Result<Payload, NotSent> {
        self.messaging.compression.pack(self.payload.clone()?, members.iter().cloned().map(Some))
    }

    /// Checks that the version of another member can read the message.
    pub(crate) fn check_version(&self, member: &Member) -> Result<(), NotSent> {
        if !supports_messages(member) {
            return Err(NotSent::Unsupported);
        }
        if member.versions().dialect() < Some(2)
            && let Ok(Ok(Format::Custom(codec))) = self.payload.as_ref().map(Payload::format)
        {
            return Err(NotSent::UnsupportedCodec { codec: codec.into() });
        }
        Ok(())
    }

    /// Sends the request to the best member. Tries the next one only if the request was certainly
    /// not carried out.
    pub(crate) async fn call_one(
        &self,
        purpose: Purpose,
    ) -> Result<(Arc<Member>, Payload), CallError> {
        let not_sent = |why| CallError::NotSent { member: None, why };
        self.payload.as_ref().map_err(|why| not_sent(why.clone()))?;
        let deadline = self.node.shared.clock.now() + self.within;
        let mut last = None;
        for member in self.messaging.best(&self.target) {
            let payload = self.pack(slice::from_ref(&member)).map_err(not_sent)?;
            match self.call(&member, purpose, payload, deadline).await {
                Ok(answer) => return Ok((member, answer)),
                Err(error @ CallError::NotSent { .. }) => last = Some(error),
                Err(error) => return Err(error),
            }
            if self.node.shared.clock.until(deadline).is_zero() {
                break;
            }
        }
        Err(last.unwrap_or_else(|| not_sent(NotSent::no_member(&self.target))))
    }

    /// Sends the request to one member.
    pub(crate) async fn call(
        &self,
        member: &Arc<Member>,
        purpose: Purpose,
        payload: Payload,
        deadline: Instant,
    ) -> Result<Payload, CallError> {
        let name = member.name();
        let response = if name == self.node.shared.published.name {
            match purpose {
                Purpose::Request => self.call_locally(payload, deadline).await,
                _ => {
                    deliver_here(self, payload).await;
                    return Ok(Payload::default());
                }
            }
        } else {
            self.check_version(member).map_err(|why| CallError::not_sent(name, why))?;
            let Payload { codec, plain, bytes } = payload;
            let name = Arc::clone(&self.name);
            let message = Outgoing { name, purpose, codec, plain, payload: bytes };
            pool::call(&self.messaging.sessions, &self.node, member, message, deadline).await
        };
        match response {
            Ok(Response { outcome, payload }) => self.payload_of(name, outcome, payload),
            Err(CallFailure::NotSent(why)) => Err(CallError::not_sent(name, why)),
            Err(CallFailure::Unclear(why)) => Err(CallError::unclear(name, why)),
        }
    }

    /// Passes the request to a subscriber of this node.
    async fn call_locally(
        &self,
        payload: Payload,
        deadline: Instant,
    ) -> Result<Response, CallFailure> {
        let shared = &self.node.shared;
        let no_subscriber = || NotSent::NoSubscriber { name: Arc::clone(&self.name) };
        let queue = self.messaging.requests.get(&self.name);
        let queue = queue.ok_or_else(|| CallFailure::NotSent(no_subscriber()))?;
        let (reply, answer) = ReplyTo::local();
        let from = shared.published.name.as_str().into();
        queue.push(IncomingRequest { from, deadline, payload, reply });
        drop(queue);
        let answer = tokio::time::timeout(shared.clock.until(deadline), answer).await;
        match answer {
            Ok(Ok((outcome, payload))) => Ok(Response { outcome, payload }),
            Ok(Err(_)) => Err(CallFailure::Unclear(Unclear::Stopped)),
            Err(_) => Err(CallFailure::Unclear(Unclear::TimedOut)),
        }
    }

    /// Returns the answer, or the error that the outcome stands for.
    fn payload_of(
        &self,
        member: &str,
        outcome: Outcome,
        payload: Payload,
    ) -> Result<Payload, CallError> {
        let why = match outcome {
            Outcome::Done => {
                let answer = self.messaging.compression.unpack(payload);
                return answer.map_err(|reason| undecodable(member, reason));
            }
            Outcome::Unanswered => return Err(CallError::unclear(member, Unclear::Unanswered)),
            Outcome::NoSubscriber => NotSent::NoSubscriber { name: Arc::clone(&self.name) },
            Outcome::Expired => NotSent::TimedOut,
            Outcome::Undecodable => {
                NotSent::Undecodable { reason: shortened(&String::from_utf8_lossy(&payload.bytes)) }
            }
            _ => NotSent::Busy,
        };
        Err(CallError::not_sent(member, why))
    }
}

fn undecodable(member: &str, reason: String) -> CallError {
    CallError::unclear(member, Unclear::Undecodable { reason: reason.into() })
}

impl<R: Exchange> Requesting<R> {
    pub(crate) fn new(dispatch: Dispatch) -> Self {
        Self { dispatch, kind: PhantomData }
    }

    /// Sets how long the request may take; 10 seconds by default.
    pub fn within(mut self, time: Duration) -> Self {
        self.dispatch.within = time;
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
        Self { dispatch: Some(dispatch), running: JoinSet::new(), kind: PhantomData }
    }

    /// Sets how long the request may take; 10 seconds by default. Has no effect after the first
    /// answer.
    pub fn within(mut self, time: Duration) -> Self {
        if let Some(dispatch) = &mut self.dispatch {
            dispatch.within = time;
        }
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
            self.call(&dispatch);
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

    fn call(&mut self, dispatch: &Dispatch) {
        let deadline = dispatch.node.shared.clock.now() + dispatch.within;
        let members = dispatch.messaging.select(&dispatch.target);
        for name in dispatch.target.names_without(&members) {
            let why = NotSent::no_member(&(&*name).into());
            let result = Err(CallError::not_sent(&name, why));
            self.running.spawn(std::future::ready(Answer { member: name, result }));
        }
        let payload = dispatch.pack(&members);
        for member in members {
            let (dispatch, payload) = (dispatch.clone(), payload.clone());
            self.running.spawn(async move {
                let name: Arc<str> = member.name().into();
                let result = match payload {
                    Ok(payload) => {
                        dispatch.call(&member, Purpose::Request, payload, deadline).await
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
