//! The health checks for supervisors such as Kubernetes.

use axum::extract::State;

use super::parameters::AgentState;
use super::problem::Problems;
use crate::error::Error;

/// Checks that the agent works.
///
/// Fails with 503 if the thread that runs the protocol does not respond within 0.9 s. Other members
/// may then declare the agent dead. If this lasts, restart it.
#[utoipa::path(
    get,
    path = "/healthz",
    security(()),
    responses((status = 200, description = "The agent works", body = String), Problems)
)]
pub(super) async fn alive(State(agent): AgentState) -> Result<&'static str, Error> {
    agent.health_check.run(&agent.cluster).await.map(|()| "ok\n")
}

/// Checks that the agent is in the cluster.
///
/// Succeeds once a node has answered a join, or at once without `--join` and `--retry-join`. Fails
/// with 503 before that, while a store is behind because of its size, while the machine lacks an
/// advertised address that it had at startup, and when the agent leaves.
#[utoipa::path(
    get,
    path = "/readyz",
    security(()),
    responses((status = 200, description = "The agent is in the cluster", body = String), Problems)
)]
pub(super) async fn ready(State(agent): AgentState) -> Result<&'static str, Error> {
    agent.check_ready().map(|()| "ok\n")
}
