//! The health checks for supervisors such as Kubernetes.

use axum::extract::State;

use super::parameters::{self, AgentState, Pairs};
#[cfg(test)]
use crate::api::problem_docs::Problems;
use crate::error::Error;

/// Checks the agent's liveness.
///
/// Fails with 503 if the protocol thread does not respond within 0.9 s. Other members may then
/// declare the agent dead. If this persists, restart the agent.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/healthz",
    security(()),
    responses((status = 200, description = "The agent works", body = String), Problems)
))]
pub(super) async fn alive(State(agent): AgentState) -> Result<&'static str, Error> {
    agent.health_check.run(&agent.cluster).await.map(|()| "ok\n")
}

/// Checks the agent's readiness.
///
/// Succeeds once the agent has joined the cluster, or immediately without `--join` and
/// `--retry-join`, or if all other members have left. Fails with 503 before that, while a store is behind because of its size, while
/// the machine lacks an advertised address that it had at startup, and when the agent leaves.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/readyz",
    params(("synced" = Option<bool>, Query, description = "`true` to fail also until all key-value stores have finished their first sync")),
    security(()),
    responses((status = 200, description = "The agent is in the cluster", body = String), Problems)
))]
pub(super) async fn ready(State(agent): AgentState, query: Pairs) -> Result<&'static str, Error> {
    // Deployed probes may send other parameters, which must not make them fail.
    let pairs = parameters::pairs(query).unwrap_or_default();
    let synced = pairs.iter().find(|(name, _)| name == "synced").map(|(_, value)| value.as_str());
    let needs_sync = parameters::flag("synced", synced)?;
    agent.check_ready()?;
    if needs_sync {
        agent.stores.check_all_synced(&agent.cluster, &agent.catalogue)?;
    }
    Ok("ok\n")
}
