//! Asks members for a client, and takes the answers of clients to the queries of others.

use std::collections::VecDeque;
use std::sync::Weak;
use std::time::Duration;

use mingle::join::Census;
use mingle::messaging::Unclear;
use mingle::serf::{MessageError, Response, Responses};
use mingle::sync::lock;
use mingle::{Answer, CallError, NotSent};
use tokio::time::timeout;

use super::events::bytes;
use super::targets::{Chosen, choose};
use super::{KEEP_ALIVE, Messages};
use crate::api::{
    AnswerRequest, AnswerView, MAX_PAYLOAD, Payload, QueryRequest, SKIPPED, StreamEvent,
};
use crate::error::{Code, Error};
use crate::settings::grants::{Grant, Resource};

impl Messages {
    /// Asks the live members that match.
    pub async fn ask(&self, request: QueryRequest) -> Result<PendingQuery, Error> {
        let QueryRequest { name, payload, nodes, tags, timeout_ms, all } = request;
        let payload = bytes(&payload)?;
        let within = timeout_ms.map_or(TIME_LIMIT, Duration::from_millis);
        if within.is_zero() || within > MAX_TIME_LIMIT {
            return Err(Error::invalid("timeout_ms must be from 1 to 3600000"));
        }
        if nodes.is_empty() {
            // Its own answer would look like that of the cluster.
            Census::take_from(&self.cluster, 0).await?;
        }
        let Chosen { live, dead, absent } = choose(&self.cluster, &nodes, tags, all).await?;
        let outcome = if all { "failed" } else { "skipped" };
        let dead = dead.into_iter().map(|name| view(name, outcome, SKIPPED.to_owned()));
        let first = dead.chain(absent.into_iter().map(|it| failed(it.name, it.error))).collect();
        let answers = self.serf.query(name, payload).to(live).within(within).await?;
        Ok(PendingQuery { first, answers: Some(answers) })
    }

    /// Answers a query that a [`Client`](super::Client) has received.
    pub fn answer(&self, request: &AnswerRequest, grant: &Grant) -> Result<(), Error> {
        let AnswerRequest { id, payload } = request;
        let payload = bytes(payload)?;
        if payload.len() > MAX_PAYLOAD {
            return Err(MessageError::Payload(payload.len()).into());
        }
        let query = lock(&self.open).get(id).and_then(Weak::upgrade);
        // Numbers are easy to guess, and the error must not reveal the name of the query.
        let query = query.filter(|query| grant.sees(Resource::Event, query.call.name()));
        let sent = query.is_some_and(|query| query.answer(payload, 0).is_ok());
        if !sent {
            let detail = format!(
                "the query {id} already has a response, or has timed out; respond within left_ms"
            );
            return Err(Error::new(Code::QueryClosed, detail));
        }
        Ok(())
    }
}

/// The time that a query may take by default.
const TIME_LIMIT: Duration = Duration::from_secs(10);
const MAX_TIME_LIMIT: Duration = Duration::from_secs(3600);

fn failed(member: String, error: String) -> AnswerView {
    view(member, "failed", error)
}

fn view(member: String, outcome: &str, error: String) -> AnswerView {
    let (outcome, payload) = (outcome.to_owned(), Payload::default());
    AnswerView { member, outcome, payload, dropped_bytes: 0, error: Some(error) }
}

/// A query that waits for answers.
pub struct PendingQuery {
    first: VecDeque<AnswerView>,
    /// `None` after the last answer.
    answers: Option<Responses>,
}

impl PendingQuery {
    /// Waits for the next event of the stream. Returns `None` after the end.
    pub async fn next(&mut self) -> Option<StreamEvent> {
        let event = match (self.first.pop_front(), &mut self.answers) {
            (Some(answer), _) => StreamEvent::Answer(Box::new(answer)),
            (None, None) => return None,
            (None, Some(answers)) => match timeout(KEEP_ALIVE, next_answer(answers)).await {
                Ok(Some(answer)) => StreamEvent::Answer(Box::new(answer)),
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

async fn next_answer(responses: &mut Responses) -> Option<AnswerView> {
    loop {
        let Answer { member, result, .. } = responses.next().await?;
        let member = member.to_string();
        let unheard = |why: &str| view(member.clone(), "unheard", why.to_owned());
        return Some(match result {
            Ok(Response::Answered { payload, dropped }) => AnswerView {
                member,
                outcome: "answered".to_owned(),
                payload: Payload::new(&payload),
                dropped_bytes: dropped,
                error: None,
            },
            Ok(Response::Failed { reason, payload, dropped }) => AnswerView {
                payload: Payload::new(&payload),
                dropped_bytes: dropped,
                ..failed(member, reason)
            },
            Ok(Response::Unheard) => unheard("no handler for this query"),
            Ok(Response::Silent) => unheard(
                "this Serf agent received the query but did not respond; its handler is missing, \
                 failed, timed out, or printed nothing or more than about 980 bytes",
            ),
            Ok(_) => continue,
            Err(error @ CallError::NotSent { why: NotSent::Unsupported, .. }) => {
                unheard(&error.reason())
            }
            Err(
                error @ CallError::Unclear {
                    why: Unclear::TimedOut | Unclear::Disconnected | Unclear::MemberGone,
                    ..
                },
            ) => failed(member, format!("{}; its handler may have run", error.reason())),
            Err(error) => failed(member, error.reason()),
        });
    }
}
