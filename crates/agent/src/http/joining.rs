//! Requests to join, to leave, and to mark a dead member as left.

use axum::extract::State;
use axum::response::Response;

use super::body::Body;
use super::parameters::AgentState;
use super::problem::Problems;
use super::response::json;
use crate::agent::joining;
use crate::api::departures::{ForceLeaveBatchAnswer, ForceLeaveBatchRequest};
use crate::api::{
    ForceLeaveAnswer, ForceLeaveRequest, JoinAnswer, JoinRequest, LeaveAnswer, MemberView, Nothing,
};
use crate::error::Error;

/// Joins the cluster of the nodes at these addresses.
///
/// The agent exchanges its list of members with one address after another and reports the result of
/// each. If none answers, the status is still 200, and `joined` is `false`. If all take more than
/// 60 s, it is 504.
#[utoipa::path(
    post,
    path = "/v1/join",
    request_body = JoinRequest,
    responses(
        (status = 200, description = "The result for each address", body = JoinAnswer),
        Problems
    )
)]
pub(crate) async fn join(State(agent): AgentState, body: Body) -> Result<Response, Error> {
    let request: JoinRequest = body
        .read("the body is not a list of addresses; send {\"addresses\": [\"10.0.0.1:7946\"]}")?;
    Ok(json(&joining::join(&agent.cluster, request.addresses).await?))
}

/// Leaves the cluster and stops the agent.
///
/// Waits until three live members have confirmed it, or all if there are fewer, but at most 6 s. If
/// no member confirms, the status is still 200, and `left` is `false`. Fails with 409 if the agent
/// is already leaving. The body is empty or `{}`.
#[utoipa::path(
    post,
    path = "/v1/leave",
    request_body = Nothing,
    responses(
        (status = 200, description = "The agent has left and stops now", body = LeaveAnswer),
        Problems
    )
)]
pub(crate) async fn leave(State(agent): AgentState, body: Body) -> Result<Response, Error> {
    body.is_empty_for("leave")?;
    Ok(json(&agent.leave().await?))
}

/// Announces that the agent is leaving, so that other members stop sending it work.
///
/// The agent keeps running until `/v1/leave` or a signal. Members show it with `leaving`, and
/// `/readyz` fails. Only a restart takes this back. Fails with 409 if the agent has already left. The
/// body is empty or `{}`.
#[utoipa::path(
    post,
    path = "/v1/leaving",
    request_body = Nothing,
    responses((status = 200, description = "The agent as a member", body = MemberView), Problems)
)]
pub(super) async fn announce_leaving(
    State(agent): AgentState,
    body: Body,
) -> Result<Response, Error> {
    body.is_empty_for("announce leaving")?;
    Ok(json(&joining::announce_leaving(&agent.cluster).await?))
}

/// Marks a dead member as left, so that no member tries to reach it any longer.
///
/// Use it for a machine that will not come back. If the member is still alive after all, it rejoins
/// as soon as it learns of this. Members that run memberlist or Serf keep it as failed until they
/// forget it. Fails with 404 if the member is unknown, and with 409 if it is alive or suspect. Has
/// no effect on a member that has left. If the agent has a state directory, the change is on its disk
/// when it responds.
///
/// With `prune`, all members also remove a dead or left member from their lists, and so do Serf
/// agents. The response waits until they have confirmed it, or were given up.
#[utoipa::path(
    post,
    path = "/v1/force-leave",
    request_body = ForceLeaveRequest,
    responses(
        (status = 200, description = "The member has left", body = ForceLeaveAnswer),
        Problems
    )
)]
pub(super) async fn force_leave(State(agent): AgentState, body: Body) -> Result<Response, Error> {
    let request: ForceLeaveRequest = body.read(
        "the body has no member name, or an invalid field; send {\"name\": \"db-3\"} or \
         {\"name\": \"db-3\", \"prune\": true}",
    )?;
    Ok(json(&joining::force_leave(&agent.cluster, request).await?))
}

/// Marks several dead members as left, chosen by name or by how long they have been dead.
///
/// Each member is handled as by `POST /v1/force-leave`. The status is 200 even if that fails for some
/// of them, so check `failed`.
#[utoipa::path(
    post,
    path = "/v1/force-leave/batch",
    request_body = ForceLeaveBatchRequest,
    responses(
        (status = 200, description = "The result for each member", body = ForceLeaveBatchAnswer),
        Problems
    )
)]
pub(super) async fn force_leave_batch(
    State(agent): AgentState,
    body: Body,
) -> Result<Response, Error> {
    let request: ForceLeaveBatchRequest = body.read(
        "the body has an invalid field; send {\"names\": [\"db-3\", \"db-4\"]} or \
         {\"dead_for_ms\": 3600000}",
    )?;
    Ok(json(&joining::force_leave_batch(&agent.cluster, request).await?))
}
