//! Examinations of the cluster.

use axum::extract::State;
use axum::response::Response;

use super::body::Body;
use super::parameters::{AgentState, Name, named};
use super::response::json;
use crate::agent::doctor;
#[cfg(test)]
use crate::api::Nothing;
#[cfg(test)]
use crate::api::findings::{DiagnosticsView, DoctorView};
#[cfg(test)]
use crate::api::problem_docs::Problems;
use crate::error::Error;

/// Collects the problems of all agents, and tests the network between them.
///
/// The status is 200 even if there are problems. Unresponsive members add 15 to 25 s. The body
/// is empty or `{}`. `GET /v1/self` returns the findings of this agent alone.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/doctor",
    request_body = Nothing,
    responses((status = 200, description = "The result", body = DoctorView), Problems)
))]
pub(super) async fn examine(State(agent): AgentState, body: Body) -> Result<Response, Error> {
    body.is_empty_for("doctor")?;
    Ok(json(&doctor::examine(&agent).await))
}

/// Returns another agent's diagnostics for a bug report.
///
/// Fails with 404 for an unknown member, and with 409 if the member does not respond or is not an
/// agent of mingle 0.4 or newer.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/members/{name}/diagnostics",
    params(("name" = String, Path, description = "The member's name, percent-encoded")),
    responses((status = 200, description = "Its state", body = DiagnosticsView), Problems)
))]
pub(super) async fn diagnostics(State(agent): AgentState, name: Name) -> Result<Response, Error> {
    Ok(json(&doctor::diagnostics(&agent, &named(name)?).await?))
}
