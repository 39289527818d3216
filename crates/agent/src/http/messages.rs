//! Sends and receives user events and queries.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Query as Parameters, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use futures_util::stream;
use mingle::{Answer, Answers, CallError, Member, NotSent, Receipt, Target};
use tokio::time::timeout;

use super::body::Body;
use super::openapi::Refusals;
use super::problem::{Refusal, bad_request};
use super::response::json;
use super::{Agent, Pairs, events, members};
use crate::agent::messages::wire::{self, Query, QueryAnswer};
use crate::agent::messages::{KEEP_ALIVE, MAX_CLIENTS};
use crate::api::{
    AnswerRequest, AnswerView, EventAnswer, EventRequest, MAX_PAYLOAD, MissingMember, Nothing,
    Payload, QueryRequest, SKIPPED, StreamEvent,
};
use crate::settings::handlers::{EventType, USER};

/// The longest request body with a payload, in bytes. JSON can need six bytes for each byte of a
/// payload.
pub(super) const MAX_BODY: usize = 6 * MAX_PAYLOAD + super::MAX_BODY;

/// Sends a user event to all members, this agent included.
///
/// Handlers (`--on`) and clients of `GET /v1/events` react to it. The response comes when all
/// members have the event, or after about 10 s. It names the members that did not confirm it, and
/// those that were skipped because they count as dead. All members run the events of one agent in the
/// same order, so an event first waits for those that the agent is sending.
#[utoipa::path(
    post,
    path = "/v1/events",
    request_body = EventRequest,
    responses(
        (status = 200, description = "The members that have the event", body = EventAnswer),
        Refusals
    )
)]
pub(super) async fn send(State(running): Agent, body: Body) -> Result<Response, Refusal> {
    let EventRequest { name, payload, all } = body.read(
        "the body is not an event; send {\"name\": \"deploy\", \"payload\": \"version 2\"}",
    )?;
    let payload = bytes(&payload)?;
    wire::check(&name, &payload).map_err(bad_request)?;
    let before = running.cluster.members();
    let receipt = running.messages.send(name, payload).await;
    let Receipt { reached, missing, .. } =
        receipt.map_err(|error| Refusal::new(StatusCode::CONFLICT, error.to_string()))?;
    let sent: BTreeSet<&str> = reached
        .iter()
        .map(|name| &**name)
        .chain(missing.iter().filter_map(CallError::member))
        .collect();
    // A member may have failed while the event waited, or have come back while it was sent.
    let after = running.cluster.members();
    let dead = before.iter().chain(&after).filter(|member| is_dead(member));
    let skipped: BTreeSet<&str> =
        dead.map(|member| member.name()).filter(|name| !sent.contains(name)).collect();
    let required =
        skipped.iter().filter(|_| all).map(|&name| (name.to_owned(), SKIPPED.to_owned()));
    let missing = missing.iter().map(reason).chain(required);
    Ok(json(&EventAnswer {
        reached: reached.iter().map(ToString::to_string).collect(),
        missing: missing.map(|(name, error)| MissingMember { name, error }).collect(),
        skipped: skipped.iter().map(|&name| name.to_owned()).collect(),
    }))
}

fn is_dead(member: &Member) -> bool {
    member.state == mingle::State::Dead
}

fn bytes(payload: &Payload) -> Result<Vec<u8>, Refusal> {
    payload.bytes().ok_or_else(|| {
        bad_request("the payload is not valid base64; send text, or {\"base64\": \"AP8=\"}")
    })
}

/// Returns the name of a member that did not confirm a message, and the reason.
fn reason(error: &CallError) -> (String, String) {
    match error {
        CallError::NotSent { member, why } => {
            (member.as_deref().unwrap_or_default().to_owned(), why.to_string())
        }
        CallError::Unclear { member, why } => (member.to_string(), why.to_string()),
        error => (String::new(), error.to_string()),
    }
}

/// Asks members, and streams their answers as server-sent events.
///
/// - `answer`: the answer of one member, or the reason why it has not answered (`AnswerView`). There
///   is one for each member.
/// - `skipped`: a member matches, but was not asked because it counts as dead (`AnswerView`).
/// - `still`: no answer arrived for a second.
/// - `end`: each member has answered, has failed, or has run out of time.
///
/// A member without a listener for this query says so at once. Fails with 404 if no member
/// matches.
#[utoipa::path(
    post,
    path = "/v1/queries",
    request_body = QueryRequest,
    responses(
        (
            status = 200,
            description = "The answers as they arrive",
            body = String,
            content_type = "text/event-stream"
        ),
        Refusals
    )
)]
pub(super) async fn ask(
    running: Agent,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Refusal> {
    let request: QueryRequest =
        body.read("the body is not a query; send {\"name\": \"load\", \"tags\": [\"role=web\"]}")?;
    let QueryRequest { name, payload, nodes, tags, timeout_ms, all } = request;
    let payload = bytes(&payload)?;
    wire::check(&name, &payload).map_err(bad_request)?;
    let within = timeout_ms.map_or(TIME_LIMIT, Duration::from_millis);
    if within.is_zero() || within > MAX_TIME_LIMIT {
        return Err(bad_request("timeout_ms must be from 1 to 3600000"));
    }
    let (target, mut first) = target(&running, nodes, tags).await?;
    if all {
        first.iter_mut().for_each(|answer| "failed".clone_into(&mut answer.outcome));
    }
    let answers = running.messages.ask(&running.cluster, target, (name, payload), within);
    let asked = PendingQuery { first: first.into(), answers: Some(answers) };
    let answers = stream::unfold(asked, async |mut asked| Some((asked.next().await?, asked)));
    Ok(events::answer(running, &headers, answers))
}

/// The time that a query may take by default.
const TIME_LIMIT: Duration = Duration::from_secs(10);
const MAX_TIME_LIMIT: Duration = Duration::from_secs(3600);

/// Returns the live members to ask, and an answer for each that is named or dead, and is not asked.
async fn target(
    State(running): &Agent,
    nodes: Vec<String>,
    tags: Vec<String>,
) -> Result<(Target, Vec<AnswerView>), Refusal> {
    let pairs = tags.into_iter().map(|tag| ("tag".to_owned(), tag)).collect();
    let mut members = members::select(&running.cluster, pairs).await?;
    let skip = |member: &Arc<Member>| view(member.name().to_owned(), "skipped", SKIPPED.to_owned());
    let absent = |name: &String| {
        let error = match running.cluster.member(name) {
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
        return Err(Refusal::new(StatusCode::NOT_FOUND, detail));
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
struct PendingQuery {
    first: VecDeque<AnswerView>,
    /// `None` after the last answer.
    answers: Option<Answers<Query>>,
}

impl PendingQuery {
    /// Waits for the next event of the stream. Returns `None` after the end.
    async fn next(&mut self) -> Option<Bytes> {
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
        Some(event.as_server_sent().into())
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

/// Streams user events and queries as server-sent events.
///
/// - `user_event`: a member sent an event (`UserEventView`).
/// - `query`: a member asks (`QueryView`). Answer it with `POST /v1/answers` and its `id`. The first
///   answer counts.
/// - `gap`: `missed` events were dropped, because the client read too slowly or they arrived too late.
///   It also comes first if the request has `Last-Event-ID`.
/// - `still`: nothing arrived for a second.
/// - `end`: the agent stops. If a stream ends without it, connect again: the token may have
///   changed.
///
/// A client that receives queries should answer each of them, because the asking member waits. If
/// the client disconnects, its open queries fail at once. At most 32 clients can listen; the next one
/// gets 503.
#[utoipa::path(
    get,
    path = "/v1/events",
    params(
        (
            "type" = Option<Vec<String>>,
            Query,
            description = "`user`, `user:NAME`, `query` or `query:NAME`. Repeat it to include several. \
                           The default is `user`."
        )
    ),
    responses(
        (
            status = 200,
            description = "The events, until the agent stops or its token changes",
            body = String,
            content_type = "text/event-stream"
        ),
        Refusals
    )
)]
pub(super) async fn receive(
    running: Agent,
    headers: HeaderMap,
    query: Pairs,
) -> Result<Response, Refusal> {
    let client = running.messages.subscribe(types(query)?).ok_or_else(|| {
        let detail = format!(
            "{MAX_CLIENTS} clients already listen; close one of them, or use another agent"
        );
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, detail)
    })?;
    let events = stream::unfold(client, async |mut client| Some((client.next().await?, client)));
    Ok(events::from_now_on(running, &headers, events))
}

fn types(query: Pairs) -> Result<Vec<EventType>, Refusal> {
    let Parameters(pairs) =
        query.map_err(|_| bad_request("the query is not a list of names and values"))?;
    if pairs.is_empty() {
        return Ok(vec![EventType::all_of(USER)]);
    }
    let one = |(key, text): (String, String)| {
        let of = text.parse::<EventType>().ok().filter(EventType::is_sent_by_members);
        of.filter(|_| key == "type").ok_or_else(|| {
            bad_request(format!(
                "{key}={text:?} is not a type of events; use type=user, user:NAME, query or \
                 query:NAME"
            ))
        })
    };
    pairs.into_iter().map(one).collect()
}

/// Answers a query that `GET /v1/events` has sent.
///
/// Fails with 409 if there is an answer already, or if the asking member no longer waits.
#[utoipa::path(
    post,
    path = "/v1/answers",
    request_body = AnswerRequest,
    responses((status = 200, description = "The answer was sent", body = Nothing), Refusals)
)]
pub(super) async fn answer(State(running): Agent, body: Body) -> Result<Response, Refusal> {
    let AnswerRequest { id, payload } =
        body.read("the body is not an answer; send {\"id\": 1, \"payload\": \"0.5\"}")?;
    let payload = bytes(&payload)?;
    wire::check_payload(&payload).map_err(bad_request)?;
    let query = running.messages.open(id);
    let sent = query.is_some_and(|query| query.answer(payload, 0).is_ok());
    if !sent {
        let detail = format!(
            "the query {id} has an answer already, or its time is over; answer within left_ms"
        );
        return Err(Refusal::new(StatusCode::CONFLICT, detail));
    }
    Ok(json(&Nothing {}))
}
