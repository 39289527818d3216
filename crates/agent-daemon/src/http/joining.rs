//! Requests to join, to leave, and to mark a dead member as left.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;

use super::body::Body;
use super::parameters::{AgentState, Calling};
use super::response::json;
use crate::agent::joining;
#[cfg(test)]
use crate::api::departures::ForceLeaveBatchAnswer;
use crate::api::departures::ForceLeaveBatchRequest;
#[cfg(test)]
use crate::api::problem_docs::Problems;
#[cfg(test)]
use crate::api::{ForceLeaveAnswer, JoinAnswer, LeaveAnswer, MemberView, Nothing};
use crate::api::{ForceLeaveRequest, JoinRequest};
use crate::error::Error;

/// Joins a cluster through the given addresses.
///
/// The agent exchanges member lists with each address in turn, and reports each result. If none
/// responds, the status is still 200, and `joined` is `false`. Fails with 504 after 60 s.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/join",
    request_body = JoinRequest,
    responses(
        (status = 200, description = "The result for each address", body = JoinAnswer),
        Problems
    )
))]
pub(crate) async fn join(
    State(agent): AgentState,
    Extension(caller): Calling,
    body: Body,
) -> Result<Response, Error> {
    let request: JoinRequest = body
        .read("the body is not a list of addresses; send {\"addresses\": [\"10.0.0.1:7946\"]}")?;
    Ok(json(&joining::join_for(&agent.cluster, request.addresses, &caller.record).await?))
}

/// Leaves the cluster gracefully and stops the agent.
///
/// Hands over the last writes, and waits until three live members have confirmed the leave, or all if
/// there are fewer. That takes at most 10 s. The status is 200 even if a step fails, so check `left`
/// and `unfinished`. Fails with 409 if the agent is already leaving. The body is empty or `{}`.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/leave",
    request_body = Nothing,
    responses(
        (status = 200, description = "The agent has left and stops now", body = LeaveAnswer),
        Problems
    )
))]
pub(crate) async fn leave(State(agent): AgentState, body: Body) -> Result<Response, Error> {
    body.is_empty_for("leave")?;
    Ok(json(&agent.leave().await?))
}

/// Announces that the agent is leaving, so that other members stop sending it work.
///
/// The agent keeps running until `/v1/leave` or a signal. Members show it with `leaving`, and
/// `/readyz` fails. Only a restart undoes this. Fails with 409 if the agent has already left. The
/// body is empty or `{}`.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/leaving",
    request_body = Nothing,
    responses((status = 200, description = "The agent as a member", body = MemberView), Problems)
))]
pub(super) async fn announce_leaving(
    State(agent): AgentState,
    body: Body,
) -> Result<Response, Error> {
    body.is_empty_for("announce leaving")?;
    Ok(json(&joining::announce_leaving(&agent.cluster).await?))
}

/// Marks a dead member as left, so that members stop trying to reach it.
///
/// Use this for a machine that will not return. A member that is still alive rejoins. memberlist
/// and Serf nodes list the member as failed until they reap it. Fails with 404 if the member is
/// unknown, and with 409 if it is alive or suspect. Has no effect on a member that has left. An
/// agent with a state directory saves the change before responding.
///
/// With `prune`, all members, including Serf agents, also remove a dead or left member from their
/// lists. The agent responds once they have confirmed or timed out.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/force-leave",
    request_body = ForceLeaveRequest,
    responses(
        (status = 200, description = "The member has left", body = ForceLeaveAnswer),
        Problems
    )
))]
pub(super) async fn force_leave(
    State(agent): AgentState,
    Extension(caller): Calling,
    body: Body,
) -> Result<Response, Error> {
    let request: ForceLeaveRequest = body.read(
        "the body has no member name, or an invalid field; send {\"name\": \"db-3\"} or \
         {\"name\": \"db-3\", \"prune\": true}",
    )?;
    caller.record.set_resource(&request.name);
    Ok(json(&joining::force_leave(&agent.cluster, request).await?))
}

/// Marks several dead members as left, chosen by name or by how long they have been dead.
///
/// Each member is handled as by `POST /v1/force-leave`. The status is 200 even if that fails for some
/// of them, so check `failed`.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/force-leave/batch",
    request_body = ForceLeaveBatchRequest,
    responses(
        (status = 200, description = "The result for each member", body = ForceLeaveBatchAnswer),
        Problems
    )
))]
pub(super) async fn force_leave_batch(
    State(agent): AgentState,
    Extension(caller): Calling,
    body: Body,
) -> Result<Response, Error> {
    let request: ForceLeaveBatchRequest = body.read(
        "the body has an invalid field; send {\"names\": [\"db-3\", \"db-4\"]} or \
         {\"dead_for_ms\": 3600000}",
    )?;
    let dead = request.dead_for_ms.map(|time| format!("all dead for {time} ms"));
    caller.record.set_resource(dead.unwrap_or_else(|| request.names.join(",")));
    Ok(json(&joining::force_leave_batch(&agent.cluster, request).await?))
}
