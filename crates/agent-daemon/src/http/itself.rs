//! The agent itself, its statistics and its tags.

use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};

use super::body::Body;
use super::parameters::{AgentState, Calling};
use super::response::json;
use crate::agent::views;
#[cfg(test)]
use crate::api::problem_docs::Problems;
#[cfg(test)]
use crate::api::{SelfView, StatView, TagsAnswer};
use crate::api::{TagsRequest, document};
use crate::error::Error;
use crate::listener::pieces::JSON;

/// Describes the agent itself: its addresses, health, view of the cluster and warnings.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/self",
    responses((status = 200, description = "The agent itself", body = SelfView), Problems)
))]
pub(crate) async fn itself(State(agent): AgentState, Extension(caller): Calling) -> Response {
    json(&agent.describe_for(&caller.grant).await)
}

/// Lists all counters and gauges.
///
/// `GET /metrics` returns them in Prometheus format.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/stats",
    responses((status = 200, description = "All counters and gauges", body = [StatView]), Problems)
))]
pub(super) async fn stats(State(agent): AgentState) -> Response {
    let stats = agent.cluster.stats().await;
    json(&stats.iter().map(views::stat).collect::<Vec<_>>())
}

/// Changes the agent's own tags until it stops.
///
/// Fails with 400 if all tags together take more than 512 bytes, and with 409 if the agent runs
/// with `--delegate none` or is leaving.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/tags",
    request_body = TagsRequest,
    responses(
        (status = 200, description = "The agent's tags after the change", body = TagsAnswer),
        Problems
    )
))]
pub(super) async fn tags(
    State(agent): AgentState,
    Extension(caller): Calling,
    body: Body,
) -> Result<Response, Error> {
    let request: TagsRequest = body.read(
        "the body is not a tag change; send {\"set\": {\"role\": \"web\"}, \"delete\": [\"dc\"]}",
    )?;
    Ok(json(&agent.change_tags(request, &caller.record).await?))
}

/// Returns the `OpenAPI` 3.1 document for this API.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/openapi.json",
    responses((status = 200, description = "The OpenAPI document", body = Object), Problems)
))]
pub(super) fn document() -> Response {
    ([JSON], document::TEXT).into_response()
}
