//! Asks mingle members and Serf agents, and merges their responses.

use std::collections::{BTreeSet, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;
use mingle_serf_core::{Question, Reaction, Reply, is_agent};
use tokio::sync::mpsc;

use super::Serf;
use super::error::{MessageError, check};
use super::outbox::too_long;
use super::wire::{self, Ping, QueryAnswer};
use crate::messaging::{Answer, Answers, CallError, NotSent, Target, Unclear};

const TIME_LIMIT: Duration = Duration::from_secs(10);

impl Serf {
    /// Asks all members, this node included, when you `await` it.
    ///
    /// A mingle member always responds, if only that nobody listens. A Serf agent without a handler stays
    /// silent, so the last response then comes at the time limit. Drop the [`Responses`] when you have enough.
    pub fn query(&self, name: impl Into<String>, payload: impl Into<Vec<u8>>) -> SendingQuery {
        let (name, payload, timeout) = (name.into(), payload.into(), TIME_LIMIT);
        let question = Question { id: 0, time: 0, name, payload, timeout, relays: 0 };
        SendingQuery { serf: self.clone(), question, to: Target::all(), is_unhurried: false }
    }

    /// Tests whether this node reaches the live members of a target without a relay, and returns the result for each.
    ///
    /// # Errors
    ///
    /// Fails if the node has stopped.
    pub async fn reachability(
        &self,
        to: Target,
        within: Duration,
    ) -> Result<Vec<Answer<()>>, MessageError> {
        let (cluster, agents) = (&self.0.core.cluster, self.agents(&to));
        let mut pings = cluster.request_all(to.except(&agents), &Ping).within(within);
        let mut responses =
            self.query("_serf_ping", "").to(Target::members(&agents)).within(within).await?;
        let mut results = Vec::new();
        while let Some(Answer { member, result }) = pings.next().await {
            // Nobody subscribes, so that the node itself answers.
            let is_there =
                matches!(result, Err(CallError::NotSent { why: NotSent::NoSubscriber { .. }, .. }));
            let mut result = if is_there { Ok(()) } else { result };
            if cluster.node.shared.traffic.routes.connections(&member).relay().is_some() {
                let why = NotSent::Unreachable { kind: std::io::ErrorKind::HostUnreachable };
                result = Err(CallError::not_sent(&member, why));
            }
            results.push(Answer { member, result });
        }
        let mut waiting = agents;
        while !waiting.is_empty()
            && let Some(Answer { member, result }) = responses.next().await
        {
            if waiting.remove(&member) {
                results.push(Answer { member, result: result.map(drop) });
            }
        }
        results.sort_by(|one, other| one.member.cmp(&other.member));
        Ok(results)
    }

    fn agents(&self, among: &Target) -> BTreeSet<Arc<str>> {
        let members = self.0.core.cluster.select(among).into_iter();
        members.filter(|it| is_agent(it.versions())).map(|it| it.name().into()).collect()
    }
}

/// A query that is sent when you `await` it: [`Serf::query`].
#[must_use = "a query is only sent when it is awaited"]
#[expect(missing_debug_implementations, reason = "the payload can be a key")]
pub struct SendingQuery {
    serf: Serf,
    question: Question,
    to: Target,
    is_unhurried: bool,
}

impl SendingQuery {
    /// Asks only some members. This node chooses them by its view, so the target means the same for Serf agents.
    pub fn to(mut self, target: impl Into<Target>) -> Self {
        self.to = target.into();
        self
    }

    /// Sets the time that each member has to answer; 10 seconds by default.
    pub const fn within(mut self, time: Duration) -> Self {
        self.question.timeout = time;
        self
    }

    /// Asks Serf agents to send each response through so many other members too, against loss.
    pub const fn relays(mut self, count: u8) -> Self {
        self.question.relays = count;
        self
    }

    /// See [`Answers::unhurried`].
    pub(super) const fn unhurried(mut self) -> Self {
        self.is_unhurried = true;
        self
    }

    async fn send(self) -> Result<Responses, MessageError> {
        let Self { serf, mut question, to, is_unhurried } = self;
        check(&question.name, &question.payload)?;
        let (cluster, seen) =
            (&serf.0.core.cluster, serf.0.core.seen_query.load(Ordering::Relaxed));
        let time = cluster
            .serf()
            .call_with_node(&cluster.node, move |serf, now, node| serf.query_time(now, node, seen));
        question.time = time.await.ok_or(MessageError::Stopped)?;
        let agents = serf.agents(&to);
        let (name, payload) = (question.name.clone(), question.payload.clone());
        let query = wire::Query { name, ltime: question.time, payload };
        let members = cluster
            .request_all(to.except(&agents), &query)
            .within(question.timeout)
            .unhurried(is_unhurried);
        let mut responses =
            Responses { ready: VecDeque::new(), members, agents: mpsc::unbounded_channel().1 };
        if !agents.is_empty() {
            let (layer, names) = (Arc::clone(cluster.serf()), agents.clone());
            let asked = cluster.node.read_node(move |node| layer.ask(node, question, names));
            match asked.await.ok_or(MessageError::Stopped)? {
                Ok(replies) => responses.agents = replies,
                Err(error) => responses.ready.extend(agents.into_iter().map(|member| Answer {
                    result: Err(CallError::not_sent(&member, too_long(error))),
                    member,
                })),
            }
        }
        Ok(responses)
    }
}

impl IntoFuture for SendingQuery {
    type Output = Result<Responses, MessageError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.send())
    }
}

/// The reaction of a member that has received a query.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Response {
    /// A Serf agent has the query. Another response of it follows.
    Acknowledged,
    /// The answer.
    Answered {
        /// Its content.
        payload: Vec<u8>,
        /// The number of further bytes that were cut off.
        dropped: u64,
    },
    /// A handler or a program has failed.
    Failed {
        /// The reason. Escape it before you show it.
        reason: String,
        /// The output until then.
        payload: Vec<u8>,
        /// The number of further bytes that were cut off.
        dropped: u64,
    },
    /// Nothing on the member listens to queries with this name.
    Unheard,
    /// A Serf agent has not answered in time. It has no handler, or that has failed, or written nothing or too much.
    Silent,
}

/// The responses to a query, as they arrive.
#[must_use = "mingle members are only asked when you wait for the first response"]
#[expect(missing_debug_implementations, reason = "the payloads can be keys")]
pub struct Responses {
    ready: VecDeque<Answer<Response>>,
    members: Answers<wire::Query>,
    /// It has at most two items for each agent.
    agents: mpsc::UnboundedReceiver<Reply>,
}

impl Responses {
    /// Returns the reason why the Serf agents cannot be asked, if it is among the next responses. Drop the
    /// responses then if no member may get the query.
    #[must_use]
    pub fn refusal(&self) -> Option<&CallError> {
        self.ready.front()?.result.as_ref().err()
    }

    /// Waits for the next response. Returns `None` after the last one of all members. Dropping the future loses
    /// nothing.
    pub async fn next(&mut self) -> Option<Answer<Response>> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for Responses {
    type Item = Answer<Response>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(answer) = self.ready.pop_front() {
            return Poll::Ready(Some(answer));
        }
        let members = Pin::new(&mut self.members).poll_next(context);
        if let Poll::Ready(Some(Answer { member, result })) = members {
            return Poll::Ready(Some(Answer { member, result: of_member(result) }));
        }
        match ready!(self.agents.poll_recv(context)) {
            Some(Reply { member, reaction, .. }) => {
                Poll::Ready(Some(Answer { result: of_agent(&member, reaction), member }))
            }
            None if members.is_pending() => Poll::Pending,
            None => Poll::Ready(None),
        }
    }
}

fn of_member(result: Result<QueryAnswer, CallError>) -> Result<Response, CallError> {
    Ok(match result {
        Ok(QueryAnswer::Answered { payload, dropped }) => Response::Answered { payload, dropped },
        Ok(QueryAnswer::Failed { reason }) => {
            Response::Failed { reason, payload: Vec::new(), dropped: 0 }
        }
        Ok(QueryAnswer::FailedWith { reason, payload, dropped }) => {
            Response::Failed { reason, payload, dropped }
        }
        Ok(QueryAnswer::Unheard)
        | Err(CallError::NotSent { why: NotSent::NoSubscriber { .. }, .. }) => Response::Unheard,
        Err(error) => return Err(error),
    })
}

fn of_agent(member: &str, reaction: Reaction) -> Result<Response, CallError> {
    match reaction {
        Reaction::Acknowledged => Ok(Response::Acknowledged),
        Reaction::Answered(payload) => Ok(Response::Answered { payload, dropped: 0 }),
        Reaction::Silent => Ok(Response::Silent),
        Reaction::Unreached => Err(CallError::unclear(member, Unclear::TimedOut)),
    }
}
