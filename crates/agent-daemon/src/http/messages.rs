//! Sends and receives user events and queries.

use axum::Extension;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use futures_util::stream;

use super::body::{self, Body};
use super::events;
use super::parameters::{self, AgentState, Calling, Pairs};
use super::response::json;
#[cfg(test)]
use crate::api::EventAnswer;
#[cfg(test)]
use crate::api::problem_docs::Problems;
use crate::api::{AnswerRequest, EventRequest, MAX_PAYLOAD, Nothing, QueryRequest};
use crate::error::Error;
use crate::settings::grants::{Resource, Rule};
use crate::settings::handlers::{EventType, USER};

/// The longest request body with a payload, in bytes. JSON can need six bytes for each byte of a
/// payload.
pub(super) const MAX_BODY: usize = 6 * MAX_PAYLOAD + body::MAX_BODY;

/// Sends a user event to all members, this agent included, or to some.
///
/// Handlers (`--on`) and clients of `GET /v1/events` react to it. The agent responds when all
/// members have confirmed, or after about 10 s. The response lists the members that did not confirm
/// it, and the dead members that were skipped. All members run the events of one agent in the same
/// order, so an event first waits for those that the agent is sending.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/events",
    request_body = EventRequest,
    responses(
        (status = 200, description = "The members that have the event", body = EventAnswer),
        Problems
    )
))]
pub(super) async fn send(
    State(agent): AgentState,
    Extension(caller): Calling,
    body: Body,
) -> Result<Response, Error> {
    let request: EventRequest = body.read(
        "the body is not an event; send {\"name\": \"deploy\", \"payload\": \"version 2\"}",
    )?;
    caller.check_write(Resource::Event, &request.name)?;
    Ok(json(&agent.messages.send(request).await?))
}

/// Sends a query, and streams the responses as server-sent events.
///
/// - `answer`: a member's response, or the reason why there is none (`AnswerView`). There is one
///   for each member.
/// - `skipped`: a matching member is dead (`AnswerView`).
/// - `still`: no response arrived for a second.
/// - `end`: each member has responded, failed or timed out.
///
/// A mingle member without a listener for this query says so immediately, but a Serf agent stays
/// silent until the timeout. Fails with 404 if no member matches. A name that begins with `_serf_`
/// needs the scope `admin`, because such queries read and change keys.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/queries",
    request_body = QueryRequest,
    responses(
        (
            status = 200,
            description = "The responses as they arrive",
            body = String,
            content_type = "text/event-stream"
        ),
        Problems
    )
))]
pub(super) async fn ask(
    State(agent): AgentState,
    Extension(caller): Calling,
    body: Body,
) -> Result<Response, Error> {
    let request: QueryRequest =
        body.read("the body is not a query; send {\"name\": \"load\", \"tags\": [\"role=web\"]}")?;
    caller.check_write(Resource::Event, &request.name)?;
    if request.name.starts_with(mingle::serf::INTERNAL) {
        caller.grant.admit(Rule::ADMIN)?;
    }
    let query = agent.messages.ask(request).await?;
    let answers = stream::unfold(query, async |mut query| Some((query.next().await?, query)));
    Ok(events::answer(events::encoded(answers)))
}

/// Streams user events and queries as server-sent events.
///
/// - `user_event`: a member sent an event (`UserEventView`).
/// - `query`: a member sent a query (`QueryView`). Respond with `POST /v1/answers` and its `id`.
///   The first response counts.
/// - `gap`: `missed` events were dropped, because the client read too slowly or they arrived too
///   late. It also comes first if the request has `Last-Event-ID`.
/// - `still`: nothing arrived for a second.
/// - `end`: the agent stops. If a stream ends without it, connect again: the token may have
///   changed.
///
/// A client that receives queries should respond to each, because the sender waits. If the client
/// disconnects, its open queries fail immediately. At most 32 clients can listen; the next one gets
/// 503.
#[cfg_attr(test, utoipa::path(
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
        Problems
    )
))]
pub(super) async fn receive(
    State(agent): AgentState,
    Extension(caller): Calling,
    headers: HeaderMap,
    query: Pairs,
) -> Result<Response, Error> {
    let client = agent.messages.subscribe(types(query)?, &caller.grant)?;
    let events = stream::unfold(client, async |mut client| Some((client.next().await?, client)));
    Ok(events::from_now_on(&headers, events::encoded(events)))
}

fn types(query: Pairs) -> Result<Vec<EventType>, Error> {
    let pairs = parameters::pairs(query)?;
    if pairs.is_empty() {
        return Ok(vec![EventType::all_of(USER)]);
    }
    let one = |(key, text): (String, String)| {
        let of = text.parse::<EventType>().ok().filter(EventType::is_sent_by_members);
        of.filter(|_| key == "type").ok_or_else(|| {
            Error::invalid(format!(
                "{key}={text:?} is not an event type; use type=user, user:NAME, query or \
                 query:NAME"
            ))
        })
    };
    pairs.into_iter().map(one).collect()
}

/// Responds to a query received from `GET /v1/events`.
///
/// Fails with 409 if the query already has a response, or if the sender has stopped waiting.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/answers",
    request_body = AnswerRequest,
    responses((status = 200, description = "The response was sent", body = Nothing), Problems)
))]
pub(super) async fn answer(
    State(agent): AgentState,
    Extension(caller): Calling,
    body: Body,
) -> Result<Response, Error> {
    let request: AnswerRequest =
        body.read("the body is not a query response; send {\"id\": 1, \"payload\": \"0.5\"}")?;
    agent.messages.answer(&request, &caller.grant)?;
    Ok(json(&Nothing {}))
}
