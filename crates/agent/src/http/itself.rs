//! The agent itself, its statistics and its tags.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use mingle::MetaError;

use super::Agent;
use super::body::Body;
use super::openapi::Refusals;
use super::problem::{Refusal, bad_request};
use super::response::json;
use crate::agent::views;
use crate::api::{Listening, SelfView, StatView, TagsAnswer, TagsRequest};
use crate::daemon::ready;

/// Describes the agent itself: its addresses, health, view of the cluster and warnings.
#[utoipa::path(
    get,
    path = "/v1/self",
    responses((status = 200, description = "The agent itself", body = SelfView), Refusals)
)]
pub(crate) async fn itself(State(running): Agent) -> Response {
    let stats = running.cluster.stats().await;
    let number = |name| stats.get(name).unwrap_or_default();
    let local = running.cluster.local();
    json(&SelfView {
        name: local.name().to_owned(),
        address: local.address(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        state: local.state.as_str().to_owned(),
        incarnation: local.incarnation.get(),
        tags: local.tags(),
        health: number("health_score"),
        members: views::counts(&running),
        view: views::view_summary(&stats),
        missing: views::missing(&stats),
        encrypted: running.security.is_encrypted(),
        label: Some(running.label.clone()).filter(|label| !label.is_empty()),
        profile: running.profile.as_str().to_owned(),
        listening: Listening {
            gossip: running.cluster.local_addr(),
            transport: running.transport.as_str().to_owned(),
            http: running.http.to_string(),
            tls: running.access.tls().is_some(),
        },
        receive_buffer: running.cluster.receive_buffer().map(views::receive_buffer),
        state_file: running.cluster.state_file().as_ref().map(views::state_file),
        uptime_seconds: running.started.elapsed().as_secs(),
        join_command: ready::join_command(&running),
        stores: running.stores.views(),
        voters: running.council_status().voters,
        warnings: running.warnings(),
    })
}

/// Lists all counters and gauges.
///
/// `GET /metrics` has them in the format of Prometheus.
#[utoipa::path(
    get,
    path = "/v1/stats",
    responses((status = 200, description = "All counters and gauges", body = [StatView]), Refusals)
)]
pub(super) async fn stats(State(running): Agent) -> Response {
    let stats = running.cluster.stats().await;
    json(&stats.iter().map(views::stat).collect::<Vec<_>>())
}

/// Changes the agent's own tags until it stops.
///
/// Fails with 400 if all tags together take more than 512 bytes, and with 409 if the agent runs
/// with `--delegate none` or is leaving.
#[utoipa::path(
    post,
    path = "/v1/tags",
    request_body = TagsRequest,
    responses(
        (status = 200, description = "The agent's tags after the change", body = TagsAnswer),
        Refusals
    )
)]
pub(super) async fn tags(State(running): Agent, body: Body) -> Result<Response, Refusal> {
    let request: TagsRequest = body.read(
        "the body is not a change of tags; send {\"set\": {\"role\": \"web\"}, \"delete\": \
         [\"dc\"]}",
    )?;
    if !running.advertises_tags {
        let detail = "this agent has no tags because of --delegate none; restart it without that \
                      flag";
        return Err(Refusal::new(StatusCode::CONFLICT, detail));
    }
    // Without the lock, one of two concurrent changes could undo the other.
    let _guard = running.changing.lock().await;
    let mut tags = running.cluster.local().tags();
    tags.retain(|key, _| !request.delete.contains(key));
    tags.extend(request.set);
    running.cluster.set_tags(&tags).await.map_err(|error| match error {
        MetaError::TooLong { .. } => bad_request(error.to_string()),
        _ => Refusal::new(StatusCode::CONFLICT, error.to_string()),
    })?;
    Ok(json(&TagsAnswer { tags }))
}
