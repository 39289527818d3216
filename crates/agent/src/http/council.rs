//! Founds the council, shows it, and changes its voters.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};
use mingle_council::{Council, Error, Held, Holder, NextPage, Status, VoterStatus};

use super::body::Body;
use super::openapi::Refusals;
use super::problem::{Refusal, bad_request};
use super::response::{JSON, json};
use super::{Agent, Name, named};
use crate::api::council::{
    CouncilView, HeldView, HolderView, InitRequest, RECOVERY_RISK, RecoverRequest, VoterView,
};
use crate::daemon::lifecycle::Running;
use crate::output;

/// Shows the voters, their leader, and all holders and waiters.
///
/// Fails with 503 if the cluster has no council.
#[utoipa::path(
    get,
    path = "/v1/council",
    responses((status = 200, description = "The council", body = CouncilView), Refusals)
)]
pub(super) async fn status(State(running): Agent) -> Result<Response, Refusal> {
    let (Status { voters, leader, held, .. }, next) = council(&running)?.status_in_pages().await?;
    let voter =
        |it: VoterStatus| VoterView { name: it.name, problem: it.problem.map(|it| it.to_string()) };
    let (voters, held) = (voters.into_iter().map(voter), held.into_iter().map(HeldView::from));
    let view = CouncilView { voters: voters.collect(), leader, held: held.collect() };
    Ok(if next.is_some() { in_pages(&view, next) } else { json(&view) })
}

/// Continues the holders of a view while the client reads. If the leader fails, the response breaks
/// off, so that it cannot pass as complete.
fn in_pages(view: &CouncilView, next: Option<NextPage>) -> Response {
    const INDENT: &str = "\n    ";
    let mut first = output::json(view);
    let end = first.split_off(first.rfind("\n  ]").expect("the holders are the last field"));
    let item = |held: Held| {
        format!(",{INDENT}{}", output::json(&HeldView::from(held)).trim_end().replace('\n', INDENT))
    };
    let pages = stream::try_unfold(next, move |next| async move {
        let Some(page) = next else { return Ok::<_, Error>(None) };
        let (held, next) = page.fetch().await?;
        Ok(Some((held.into_iter().map(item).collect::<String>(), next)))
    });
    let text = stream::iter([Ok(first)]).chain(pages).chain(stream::iter([Ok(end)]));
    ([JSON], axum::body::Body::from_stream(text)).into_response()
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

impl From<Held> for HeldView {
    fn from(Held { name, holder, waiters, .. }: Held) -> Self {
        Self {
            kind: if name.is_election { "election" } else { "lock" }.to_owned(),
            name: name.text,
            among: name.group.map(|(tag, value)| format!("{tag}={value}")),
            holder: holder.into(),
            waiters,
        }
    }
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
