//! Requests to one member, and to all members of a group.

use std::future::poll_fn;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;
use mingle_messaging::Outgoing;
use mingle_proto::Instant;
use mingle_wire::messaging::{Outcome, Purpose};
use tokio::task::JoinSet;

use super::reply::{Arrival, Reply};
use crate::driver::Handle;
use crate::messaging::Messaging;
use crate::messaging::codec::{Exchange, Payload, check_name};
use crate::messaging::error::{CallError, NotSent, Unclear};
use crate::messaging::publishing::sending::deliver_here;
use crate::messaging::sessions::calling::{Answered, Failure};
use crate::messaging::sessions::pool;
use crate::{Member, Target};

/// The time that a request may take by default.
const TIME_LIMIT: Duration = Duration::from_secs(10);

/// A request to one member, which is sent when you `await` it: [`Cluster::request`](crate::Cluster::request).
#[derive(Debug)]
#[must_use = "a request is only sent when it is awaited"]
pub struct Asking<R> {
    asker: Asker,
    kind: PhantomData<fn() -> R>,
}

/// Everything that is needed to send a request.
#[derive(Clone, Debug)]
pub(crate) struct Asker {
    pub(crate) node: Handle,
    pub(crate) messaging: Arc<Messaging>,
    pub(crate) target: Target,
    pub(crate) name: Arc<str>,
    pub(crate) payload: Result<Payload, NotSent>,
    pub(crate) within: Duration,
}

impl Asker {
    pub(crate) fn new(
        node: &Handle,
        messaging: &Arc<Messaging>,
        target: Target,
        name: &str,
        payload: Result<Payload, String>,
    ) -> Self {
        let encoding = |reason: String| NotSent::Encoding { reason: reason.into() };
        let payload =
            check_name(name).and_then(|()| payload.map_err(encoding)).and_then(Payload::pack);
        let (node, messaging, name) = (node.clone(), Arc::clone(messaging), name.into());
        Self { node, messaging, target, name, payload, within: TIME_LIMIT }
    }

    /// Sends the request to the best member. Tries the next one only if the request was certainly
    /// not carried out.
    pub(crate) async fn ask_one(
        &self,
        purpose: Purpose,
    ) -> Result<(Arc<Member>, Payload), CallError> {
        let payload = self.payload.clone();
        let payload = payload.map_err(|why| CallError::NotSent { member: None, why })?;
        let deadline = self.node.shared.clock.now() + self.within;
        let mut last = None;
        for member in self.messaging.best(&self.target) {
            match self.ask(&member, purpose, payload.clone(), deadline).await {
                Ok(answer) => return Ok((member, answer)),
                Err(error @ CallError::NotSent { .. }) => last = Some(error),
                Err(error) => return Err(error),
            }
            if self.node.shared.clock.until(deadline).is_zero() {
                break;
            }
        }
        let why = NotSent::no_member(&self.target);
        Err(last.unwrap_or(CallError::NotSent { member: None, why }))
    }

    /// Sends the request to one member.
    pub(crate) async fn ask(
        &self,
        member: &Arc<Member>,
        purpose: Purpose,
        payload: Payload,
        deadline: Instant,
    ) -> Result<Payload, CallError> {
        let name = member.name();
        let answered = if name == self.node.shared.published.name {
            match purpose {
                Purpose::Request => self.ask_locally(payload, deadline).await,
                _ => {
                    deliver_here(self, payload).await;
                    return Ok(Payload::default());
                }
            }
        } else {
            let Payload { codec, plain, bytes } = payload;
            let name = Arc::clone(&self.name);
            let message = Outgoing { name, purpose, codec, plain, payload: bytes };
            pool::call(&self.messaging.sessions, &self.node, member, message, deadline).await
        };
        match answered {
            Ok(Answered { outcome, payload }) => self.payload_of(name, outcome, payload),
            Err(Failure::NotSent(why)) => Err(CallError::not_sent(name, why)),
            Err(Failure::Unclear(why)) => Err(CallError::unclear(name, why)),
        }
    }

    /// Passes the request to a subscriber of this node.
    async fn ask_locally(&self, payload: Payload, deadline: Instant) -> Result<Answered, Failure> {
        let shared = &self.node.shared;
        let no_subscriber = || NotSent::NoSubscriber { name: Arc::clone(&self.name) };
        let line = self.messaging.requests.get(&self.name);
        let line = line.ok_or_else(|| Failure::NotSent(no_subscriber()))?;
        let (reply, answer) = Reply::local();
        let from = shared.published.name.as_str().into();
        line.push(Arrival { from, deadline, payload, reply });
        drop(line);
        let answer = tokio::time::timeout(shared.clock.until(deadline), answer).await;
        match answer {
            Ok(Ok((outcome, payload))) => Ok(Answered { outcome, payload }),
            Ok(Err(_)) => Err(Failure::Unclear(Unclear::Stopped)),
            Err(_) => Err(Failure::Unclear(Unclear::TimedOut)),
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
                return payload.unpack().map_err(|reason| undecodable(member, reason));
            }
            Outcome::Unanswered => return Err(CallError::unclear(member, Unclear::Unanswered)),
            Outcome::NoSubscriber => NotSent::NoSubscriber { name: Arc::clone(&self.name) },
            Outcome::Expired => NotSent::TimedOut,
            Outcome::Undecodable => {
                let reason = String::from_utf8_lossy(&payload.bytes);
                NotSent::Undecodable {
                    reason: reason.chars().take(MAX_REASON).collect::<String>().into(),
                }
            }
            _ => NotSent::Busy,
        };
        Err(CallError::not_sent(member, why))
    }
}

/// The most characters of a reason that a member sent.
const MAX_REASON: usize = 500;

fn undecodable(member: &str, reason: String) -> CallError {
    CallError::unclear(member, Unclear::Undecodable { reason: reason.into() })
}

impl<R: Exchange> Asking<R> {
    pub(crate) fn new(asker: Asker) -> Self {
        Self { asker, kind: PhantomData }
    }

    /// Sets how long the request may take; 10 seconds by default.
    pub fn within(mut self, time: Duration) -> Self {
        self.asker.within = time;
        self
    }

    async fn ask(self) -> Result<R::Answer, CallError> {
        let (member, payload) = self.asker.ask_one(Purpose::Request).await?;
        R::decode_answer(&payload).map_err(|reason| undecodable(member.name(), reason))
    }
}

impl<R: Exchange> IntoFuture for Asking<R> {
    type Output = Result<R::Answer, CallError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.ask())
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
    asker: Option<Asker>,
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
    pub(crate) fn new(asker: Asker) -> Self {
        Self { asker: Some(asker), running: JoinSet::new(), kind: PhantomData }
    }

    /// Sets how long the request may take; 10 seconds by default. Has no effect after the first
    /// answer.
    pub fn within(mut self, time: Duration) -> Self {
        if let Some(asker) = &mut self.asker {
            asker.within = time;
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
        if let Some(asker) = self.asker.take() {
            self.ask(&asker);
        }
        match ready!(self.running.poll_join_next(context)) {
            Some(Ok(Answer { member, result })) => {
                let decode = |payload| {
                    R::decode_answer(&payload).map_err(|reason| undecodable(&member, reason))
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

    fn ask(&mut self, asker: &Asker) {
        let deadline = asker.node.shared.clock.now() + asker.within;
        let members = asker.messaging.select(&asker.target);
        for name in asker.target.names_without(&members) {
            let why = NotSent::no_member(&(&*name).into());
            let result = Err(CallError::not_sent(&name, why));
            self.running.spawn(std::future::ready(Answer { member: name, result }));
        }
        for member in members {
            let asker = asker.clone();
            self.running.spawn(async move {
                let name: Arc<str> = member.name().into();
                let payload = asker.payload.clone().map_err(|why| CallError::not_sent(&name, why));
                let result = match payload {
                    Ok(payload) => asker.ask(&member, Purpose::Request, payload, deadline).await,
                    Err(error) => Err(error),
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
