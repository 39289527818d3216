use axum::extract::State;
use axum::response::Response;

use super::parameters::{AgentState, Name, named};
use super::response::json;
use crate::agent::{Agent, why};
#[cfg(test)]
use crate::api::problem_docs::Problems;
#[cfg(test)]
use crate::api::{RecorderView, WhyView};
use crate::error::Error;

/// Explains why a member is in its state, with the evidence and hints about what to check.
///
/// This is the view of one agent; others may know more. Fails with 404 if no member has the name
/// and the agent stores no event about it.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/members/{name}/why",
    params(("name" = String, Path, description = "The member's name, percent-encoded")),
    responses((status = 200, description = "The explanation", body = WhyView), Problems)
))]
pub(crate) async fn of(State(agent): AgentState, name: Name) -> Result<Response, Error> {
    Ok(json(&why::explain(&agent.cluster, &agent.messages.journal, &named(name)?).await?))
}

/// Lists the agent's recent events about all members and itself.
///
/// The agent stores at most 256 events and 256 KiB. When full, it drops the oldest event of the
/// most frequent kind, so that many events of one kind do not push out all others. It also stores
/// at least the last 32 each of user events, queries, dropped events and failed handlers.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/recorder",
    responses((status = 200, description = "The events", body = RecorderView), Problems)
))]
pub(crate) fn recorder(agent: &Agent) -> Response {
    json(&why::recorder(&agent.cluster, &agent.messages.journal))
}
