//! Sends a request or a message to one member, which may be this node.

use std::pin::pin;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use mingle_messaging::Outgoing;
use mingle_proto::Instant;
use mingle_wire::messaging::{Outcome, Purpose};

use super::codec::check_name;
use super::error::{CallError, NotSent, Unclear, shortened};
use super::failover::Candidates;
use super::payload::{Format, Payload};
use super::publishing::topics::TopicMessage;
use super::sessions::calling::{CallFailure, Priority, Response};
use super::sessions::pool::{self, Options, Reuse, Tracker};
use super::sessions::reply::{IncomingRequest, ReplyTo};
use super::{Messaging, Target};
use crate::driver::Handle;
use crate::history::member::Member;
use crate::host::runtime::timeout;

/// The time that a request may take without progress by default.
pub(crate) const TIME_LIMIT: Duration = Duration::from_secs(10);
/// Stands for all longer time limits, so that no path has to guard its arithmetic against overflow.
const FOREVER: Duration = Duration::from_secs(1 << 30);

const fn bounded(time: Duration) -> Duration {
    if time.as_secs() < FOREVER.as_secs() { time } else { FOREVER }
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
    pub(crate) options: Options,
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
        let options =
            Options { reuse: Reuse::Likely, priority: Priority::Normal, stall: Some(TIME_LIMIT) };
        Self { node, messaging, target, name, payload, within: TIME_LIMIT, options }
    }

    /// Limits the total time, regardless of progress.
    pub(crate) const fn limit_total(&mut self, time: Duration) {
        (self.within, self.options.stall) = (bounded(time), None);
    }

    /// Limits the time without progress.
    pub(crate) const fn limit_stall(&mut self, time: Duration) {
        (self.within, self.options.stall) = (bounded(time), Some(bounded(time)));
    }

    /// Returns the limit of the total time, if the caller has set one.
    pub(crate) fn total(&self) -> Option<Duration> {
        self.options.stall.is_none().then_some(self.within)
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
        let mut candidates =
            Candidates::new(&self.node, &self.messaging, &self.target, self.within);
        while let Some(member) = candidates.pop() {
            let payload = self.pack(slice::from_ref(&member)).map_err(not_sent)?;
            let grace = member.round_trips.measured_allowance().min(self.within / 2);
            let tracker = Tracker::new(&self.node.shared.clock, grace);
            let call = pin!(self.call(&member, purpose, payload, deadline, Some(&tracker)));
            let Some(result) = candidates.supervise(&member, &tracker, call).await else {
                continue;
            };
            match result {
                Ok(answer) => return Ok((Arc::clone(&member), answer)),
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
        tracker: Option<&Tracker<'_>>,
    ) -> Result<Payload, CallError> {
        let name = member.name();
        let response = if name == self.node.shared.published.name {
            match purpose {
                Purpose::Request => self.call_locally(payload, deadline).await,
                _ => {
                    return self.deliver_here(payload, deadline).await.map(|()| Payload::default());
                }
            }
        } else {
            self.check_version(member).map_err(|why| CallError::not_sent(name, why))?;
            let Payload { codec, plain, bytes } = payload;
            let name = Arc::clone(&self.name);
            let message = Outgoing { name, purpose, codec, plain, payload: bytes };
            let stall =
                self.options.stall.map(|time| time + member.round_trips.measured_allowance());
            let options = Options { stall, ..self.options };
            let sessions = &self.messaging.sessions;
            pool::call(sessions, &self.node, member, message, deadline, options, tracker).await
        };
        match response {
            Ok(Response { outcome, payload }) => self.payload_of(name, outcome, payload),
            Err(CallFailure::NotSent(why)) => Err(CallError::not_sent(name, why)),
            Err(CallFailure::Unclear(why)) => Err(CallError::unclear(name, why)),
        }
    }

    /// Passes the message to the subscribers of this node.
    pub(crate) async fn deliver_here(
        &self,
        payload: Payload,
        deadline: Instant,
    ) -> Result<(), CallError> {
        let shared = &self.node.shared;
        let (reply, delivered) = ReplyTo::local();
        let from = shared.published.name.as_str().into();
        self.messaging.topics.deliver(&self.name, TopicMessage { from, payload }, Some(reply));
        let delivered = timeout(shared.clock.until(deadline), delivered).await;
        delivered
            .map(drop)
            .map_err(|_| CallError::unclear(&shared.published.name, Unclear::TimedOut))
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
        let answer = timeout(shared.clock.until(deadline), answer).await;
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

pub(super) fn undecodable(member: &str, reason: String) -> CallError {
    CallError::unclear(member, Unclear::Undecodable { reason: reason.into() })
}

pub(crate) fn supports_messages(member: &Member) -> bool {
    member.versions().dialect() >= Some(1)
}
