//! Founds the council, shows it, and changes its voters.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use mingle_council::{Council, Error, Held, Holder, Status, VoterStatus};

use super::answer::json;
use super::body::Body;
use super::openapi::Refusals;
use super::problem::{Refusal, bad_request};
use super::{Agent, Name, named};
use crate::api::council::{
    CouncilView, HeldView, HolderView, InitRequest, RECOVERY_RISK, RecoverRequest, VoterView,
};
use crate::daemon::agent::Running;

/// Shows the voters, their leader, and all holders and waiters.
///
/// Fails with 503 if the cluster has no council.
#[utoipa::path(
    get,
    path = "/v1/council",
    responses((status = 200, description = "The council", body = CouncilView), Refusals)
)]
pub(super) async fn status(State(running): Agent) -> Result<Response, Refusal> {
    let Status { voters, leader, held, .. } = council(&running)?.status().await?;
    let voter =
        |it: VoterStatus| VoterView { name: it.name, problem: it.problem.map(|it| it.to_string()) };
    let held = held.into_iter().map(|Held { name, holder, waiters, .. }| HeldView {
        kind: if name.is_election { "election" } else { "lock" }.to_owned(),
        name: name.text,
        among: name.group.map(|(tag, value)| format!("{tag}={value}")),
        holder: holder.into(),
        waiters,
    });
    Ok(json(&CouncilView {
        voters: voters.into_iter().map(voter).collect(),
        leader,
        held: held.collect(),
    }))
}

/// Founds the council.
///
/// Fails with 409 if there is one, or if a member can't be a voter.
#[utoipa::path(
    post,
    path = "/v1/council",
    request_body = InitRequest,
    responses((status = 200, description = "The new council", body = CouncilView), Refusals)
)]
pub(super) async fn init(running: Agent, body: Body) -> Result<Response, Refusal> {
    let InitRequest { voters } =
        body.read("the body is not a list of voters; send {\"voters\": [\"a\", \"b\", \"c\"]}")?;
    change(running, |council| async move { council.create(voters).await }).await
}

/// Makes a member a voter, or replaces a voter that has lost its disk.
#[utoipa::path(
    put,
    path = "/v1/council/voters/{name}",
    params(("name" = String, Path, description = "The name of the member")),
    responses((status = 200, description = "The changed council", body = CouncilView), Refusals)
)]
pub(super) async fn add_voter(running: Agent, name: Name) -> Result<Response, Refusal> {
    let name = named(name)?;
    change(running, |council| async move { council.add_voter(&name).await }).await
}

/// Removes a voter.
#[utoipa::path(
    delete,
    path = "/v1/council/voters/{name}",
    params(("name" = String, Path, description = "The name of the voter")),
    responses((status = 200, description = "The changed council", body = CouncilView), Refusals)
)]
pub(super) async fn remove_voter(running: Agent, name: Name) -> Result<Response, Refusal> {
    let name = named(name)?;
    change(running, |council| async move { council.remove_voter(&name).await }).await
}

/// Replaces a council whose majority is gone for good.
///
/// This agent becomes the only voter. Locks that it does not know are forgotten, so two holders can
/// overlap. Fails with 409 if the council still works.
#[utoipa::path(
    post,
    path = "/v1/council/recover",
    request_body = RecoverRequest,
    responses((status = 200, description = "The new council", body = CouncilView), Refusals)
)]
pub(super) async fn recover(running: Agent, body: Body) -> Result<Response, Refusal> {
    let usage = format!("{RECOVERY_RISK}; send {{\"accept_loss\": true}} to accept that");
    if !body.read::<RecoverRequest>(&usage)?.accept_loss {
        return Err(bad_request(usage));
    }
    change(running, |council| async move { council.recover().await }).await
}

/// Makes a change, which finishes even if the client disconnects.
async fn change<F>(running: Agent, change: impl FnOnce(Council) -> F) -> Result<Response, Refusal>
where
    F: Future<Output = Result<(), Error>> + Send + 'static,
{
    tokio::spawn(change(council(&running)?.clone())).await.expect("a change does not panic")?;
    status(running).await
}

pub(super) fn council(running: &Running) -> Result<&Council, Refusal> {
    let detail = "the agents of the demo have no council; start one with \"mingle agent\"";
    running.council.as_ref().ok_or_else(|| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, detail))
}

impl From<Holder> for HolderView {
    fn from(Holder { member, value, fence, .. }: Holder) -> Self {
        Self { member, value, fence }
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        let status = match error {
            Error::Ttl(_) | Error::Length | Error::Voters { .. } => StatusCode::BAD_REQUEST,
            Error::Busy(_) => StatusCode::LOCKED,
            Error::Lost => StatusCode::GONE,
            Error::NotInGroup { .. }
            | Error::Exists { .. }
            | Error::Member { .. }
            | Error::WouldLoseMajority { .. } => StatusCode::CONFLICT,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error.to_string())
    }
}
