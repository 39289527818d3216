//! Round-trip times and direct ways between members.

use axum::extract::State;
use axum::response::Response;

use super::body::Body;
use super::parameters::{self, AgentState, Pairs};
use super::response::json;
use crate::agent::network;
#[cfg(test)]
use crate::api::Nothing;
#[cfg(test)]
use crate::api::network::{CoordinatesView, ReachabilityView, RttView};
#[cfg(test)]
use crate::api::problem_docs::Problems;
use crate::error::Error;

/// Returns the round-trip time between two members.
///
/// Fails with 404 for an unknown member, and with 409 if one is not alive or has not been probed yet.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/rtt",
    params(
        ("member" = String, Query, description = "The member name"),
        ("other" = Option<String>, Query, description = "The name of another one. The default is this agent.")
    ),
    responses((status = 200, description = "The time", body = RttView), Problems)
))]
pub(super) async fn rtt(State(agent): AgentState, query: Pairs) -> Result<Response, Error> {
    let usage = || Error::invalid("name the members, as in /v1/rtt?member=db-1&other=web-2");
    let (mut member, mut other) = (None, None);
    for (key, name) in parameters::pairs(query)? {
        match key.as_str() {
            "member" if member.is_none() => member = Some(name),
            "other" if other.is_none() => other = Some(name),
            _ => return Err(usage()),
        }
    }
    Ok(json(&network::rtt(&agent, member.ok_or_else(usage)?, other).await?))
}

/// Returns the network coordinates of all members.
///
/// Compare only coordinates from the same response. Without Serf agents, the agent computes them
/// from what up to 33 members have measured, at most every 10 s.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/coordinates",
    responses((status = 200, description = "The coordinates", body = CoordinatesView), Problems)
))]
pub(super) async fn coordinates(State(agent): AgentState) -> Response {
    json(&network::coordinates(&agent).await)
}

/// Tests whether the agent can reach each live member directly.
///
/// It takes up to 5 s. The body is empty or `{}`.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/reachability",
    request_body = Nothing,
    responses((status = 200, description = "The result", body = ReachabilityView), Problems)
))]
pub(super) async fn reachability(State(agent): AgentState, body: Body) -> Result<Response, Error> {
    body.is_empty_for("reachability")?;
    Ok(json(&network::reachability(&agent).await?))
}
