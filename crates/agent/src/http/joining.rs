//! Requests to join, to leave, and to mark a dead member as left.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use mingle::SendError;
use tokio::sync::oneshot;

use super::Agent;
use super::body::Body;
use super::openapi::Refusals;
use super::problem::{Refusal, bad_request, unknown};
use super::response::json;
use crate::api::{
    ForceLeaveAnswer, ForceLeaveRequest, JoinAnswer, JoinRequest, LeaveAnswer, MAX_JOIN, Nothing,
};
use crate::daemon::joining;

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
        Refusals
    )
)]
pub(crate) async fn join(State(running): Agent, body: Body) -> Result<Response, Refusal> {
    let request: JoinRequest = body
        .read("the body is not a list of addresses; send {\"addresses\": [\"10.0.0.1:7946\"]}")?;
    if request.addresses.is_empty() || request.addresses.len() > MAX_JOIN {
        return Err(bad_request(format!("send between 1 and {MAX_JOIN} addresses")));
    }
    let report = running.cluster.join(request.addresses).await;
    Ok(json(&JoinAnswer { joined: report.succeeded(), attempts: joining::attempts(&report) }))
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
        Refusals
    )
)]
pub(crate) async fn leave(State(running): Agent, body: Body) -> Result<Response, Refusal> {
    body.is_empty_for("leave")?;
    let ending =
        || Refusal::new(StatusCode::CONFLICT, "the agent is already leaving; wait until it stops");
    let (reply, answer) = oneshot::channel();
    running.leave.try_send(reply).map_err(|_| ending())?;
    Ok(json(&answer.await.map_err(|_| ending())?))
}

/// Marks a dead member as left, so that no member tries to reach it any longer.
///
/// Use it for a machine that will not come back. If the member is still alive after all, it rejoins
/// as soon as it learns of this. Members that run memberlist or Serf keep it as failed until they
/// forget it. Fails with 404 if the member is unknown, and with 409 if it is alive or suspect. Has
/// no effect on a member that has left.
#[utoipa::path(
    post,
    path = "/v1/force-leave",
    request_body = ForceLeaveRequest,
    responses(
        (status = 200, description = "The member has left", body = ForceLeaveAnswer),
        Refusals
    )
)]
pub(super) async fn force_leave(State(running): Agent, body: Body) -> Result<Response, Refusal> {
    let ForceLeaveRequest { name } =
        body.read("the body has no member name; send {\"name\": \"db-3\"}")?;
    if running.cluster.member(&name).is_none() {
        return Err(unknown(&name));
    }
    let conflict = |error: SendError| Refusal::new(StatusCode::CONFLICT, error.to_string());
    running.cluster.force_leave(&name).await.map_err(conflict)?;
    Ok(json(&ForceLeaveAnswer { name, state: mingle::State::Left.as_str().to_owned() }))
}
