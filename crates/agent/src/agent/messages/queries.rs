//! Asks members for a client, and takes the answers of clients to the queries of others.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mingle::{Answer, Answers, CallError, Cluster, Member, NotSent, Target};
use tokio::time::timeout;

use super::events::{bytes, is_dead, reason};
use super::wire::{self, Query, QueryAnswer};
use super::{KEEP_ALIVE, Messages, lock};
use crate::agent::members;
use crate::api::{AnswerRequest, AnswerView, Payload, QueryRequest, SKIPPED, StreamEvent};
use crate::error::{Code, Error};

impl Messages {
    /// Asks the live members that match.
    pub(crate) async fn ask(&self, request: QueryRequest) -> Result<PendingQuery, Error> {
        let QueryRequest { name, payload, nodes, tags, timeout_ms, all } = request;
        let payload = bytes(&payload)?;
        wire::check(&name, &payload).map_err(Error::invalid)?;
        let within = timeout_ms.map_or(TIME_LIMIT, Duration::from_millis);
        if within.is_zero() || within > MAX_TIME_LIMIT {
            return Err(Error::invalid("timeout_ms must be from 1 to 3600000"));
        }
        let (target, mut first) = target(&self.cluster, nodes, tags).await?;
        if all {
            first.iter_mut().for_each(|answer| "failed".clone_into(&mut answer.outcome));
        }
        let query = Query { name, ltime: self.query_clock.tick(), payload };
        let answers = self.cluster.request_all(target, &query).within(within);
        Ok(PendingQuery { first: first.into(), answers: Some(answers) })
    }

    /// Answers a query that a [`Client`](super::Client) has received.
    pub(crate) fn answer(
        &self,
        AnswerRequest { id, payload }: &AnswerRequest,
    ) -> Result<(), Error> {
        let payload = bytes(payload)?;
        wire::check_payload(&payload).map_err(Error::invalid)?;
        let query = lock(&self.open).get(id).and_then(Weak::upgrade);
        let sent = query.is_some_and(|query| query.answer(payload, 0).is_ok());
        if !sent {
            let detail = format!(
                "the query {id} has an answer already, or its time is over; answer within left_ms"
            );
            return Err(Error::new(Code::QueryClosed, detail));
        }
        Ok(())
    }
}

/// The time that a query may take by default.
const TIME_LIMIT: Duration = Duration::from_secs(10);
const MAX_TIME_LIMIT: Duration = Duration::from_secs(3600);

/// Returns the live members to ask, and an answer for each that is named or dead, and is not asked.
async fn target(
    cluster: &Cluster,
    nodes: Vec<String>,
    tags: Vec<String>,
) -> Result<(Target, Vec<AnswerView>), Error> {
    let pairs = tags.into_iter().map(|tag| ("tag".to_owned(), tag)).collect();
    let mut members = members::select(cluster, pairs).await?;
    let skip = |member: &Arc<Member>| view(member.name().to_owned(), "skipped", SKIPPED.to_owned());
    let absent = |name: &String| {
        let error = match cluster.member(name) {
            Some(member) if member.state.is_live() => return None,
            Some(member) if is_dead(&member) => SKIPPED,
            Some(_) | None => "no live member has this name; see \"mingle members\"",
        };
        Some(failed(name.clone(), error.to_owned()))
    };
    let unasked: Vec<_> = if nodes.is_empty() {
        members.iter().filter(|member| is_dead(member)).map(skip).collect()
    } else {
        nodes.iter().filter_map(absent).collect()
    };
    members.retain(|member| {
        let is_named = nodes.is_empty() || nodes.iter().any(|name| name == member.name());
        member.state.is_live() && is_named
    });
    if members.is_empty() && unasked.is_empty() {
        let detail = "no live member matches; see \"mingle members\"";
        return Err(Error::new(Code::NoMatchingMember, detail));
    }
    Ok((Target::members(members.iter().map(|member| member.name())), unasked))
}

fn failed(member: String, error: String) -> AnswerView {
    view(member, "failed", error)
}

fn view(member: String, outcome: &str, error: String) -> AnswerView {
    let (outcome, payload) = (outcome.to_owned(), Payload::default());
    AnswerView { member, outcome, payload, dropped_bytes: 0, error: Some(error) }
}

/// A query that waits for answers.
pub(crate) struct PendingQuery {
    first: VecDeque<AnswerView>,
    /// `None` after the last answer.
    answers: Option<Answers<Query>>,
}

impl PendingQuery {
    /// Waits for the next event of the stream. Returns `None` after the end.
    pub(crate) async fn next(&mut self) -> Option<StreamEvent> {
        let event = match (self.first.pop_front(), &mut self.answers) {
            (Some(answer), _) => StreamEvent::Answer(Box::new(answer)),
            (None, None) => return None,
            (None, Some(answers)) => match timeout(KEEP_ALIVE, answers.next()).await {
                Ok(Some(answer)) => StreamEvent::Answer(Box::new(answer.into())),
                Ok(None) => {
                    self.answers = None;
                    StreamEvent::End
                }
                Err(_) => StreamEvent::Still,
            },
        };
        Some(event)
    }
}

impl From<Answer<QueryAnswer>> for AnswerView {
    fn from(Answer { member, result, .. }: Answer<QueryAnswer>) -> Self {
        let member = member.to_string();
        let unheard = "nothing there listens to this query";
        match result {
            Ok(QueryAnswer::Answered { payload, dropped }) => Self {
                member,
                outcome: "answered".to_owned(),
                payload: Payload::new(&payload),
                dropped_bytes: dropped,
                error: None,
            },
            Ok(QueryAnswer::Unheard)
            | Err(CallError::NotSent { why: NotSent::NoSubscriber { .. }, .. }) => {
                view(member, "unheard", unheard.to_owned())
            }
            Err(CallError::NotSent { why: why @ NotSent::Unsupported, .. }) => {
                view(member, "unheard", why.to_string())
            }
            Ok(QueryAnswer::Failed { reason }) => failed(member, reason),
            Ok(QueryAnswer::FailedWith { reason, payload, dropped }) => Self {
                payload: Payload::new(&payload),
                dropped_bytes: dropped,
                ..failed(member, reason)
            },
            Err(error) => failed(member, reason(&error).1),
        }
    }
}
