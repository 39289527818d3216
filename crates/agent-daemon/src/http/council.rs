//! Founds the council, shows it, and changes its voters.

use std::mem;
use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use futures_util::{Stream, StreamExt, TryStreamExt, stream};

use super::body::Body;
use super::parameters::{AgentState, Calling, Name, named};
use super::response::json;
use crate::agent::Agent;
use crate::agent::council::{self, Change};
#[cfg(test)]
use crate::api::council::BacklogView;
use crate::api::council::{CouncilView, HeldView, InitRequest, RECOVERY_RISK, RecoverRequest};
#[cfg(test)]
use crate::api::problem_docs::Problems;
use crate::error::Error;
use crate::listener::caller::Caller;
use crate::listener::pieces::JSON;
use crate::output::JsonList;
use crate::settings::grants::{Grant, Resource};

/// Returns the voters, the Raft leader, and all lock holders and waiters.
///
/// Fails with 503 if the cluster has no council.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/council",
    responses((status = 200, description = "The council", body = CouncilView), Problems)
))]
pub(super) async fn status(
    State(agent): AgentState,
    Extension(caller): Calling,
) -> Result<Response, Error> {
    visible_status(&agent, caller.grant).await
}

async fn visible_status(agent: &Agent, grant: Arc<Grant>) -> Result<Response, Error> {
    let (mut view, next) = council::status(&agent.cluster, &agent.council).await?;
    view.runs.retain(|run| grant.sees(Resource::Lock, &run.name));
    view.held.retain(|held| grant.sees(Resource::Lock, &held.name));
    let visible = move |mut page: Vec<HeldView>| {
        page.retain(|held| grant.sees(Resource::Lock, &held.name));
        page
    };
    Ok(if next.is_some() {
        in_pages(view, council::pages(next).map_ok(visible))
    } else {
        json(&view)
    })
}

/// Continues the holders of a view while the client reads. If the leader fails, the response breaks
/// off, so that it cannot pass as complete.
fn in_pages(
    mut view: CouncilView,
    rest: impl Stream<Item = Result<Vec<HeldView>, Error>> + Send + 'static,
) -> Response {
    let pages = stream::iter([Ok(mem::take(&mut view.held))]).chain(rest);
    let mut list = JsonList::last_field_of(&view);
    let text = pages.map_ok(Some).chain(stream::iter([Ok(None)])).map_ok(move |page| match page {
        Some(page) => page.iter().map(|held| list.item(held)).collect(),
        None => list.end(),
    });
    ([JSON], axum::body::Body::from_stream(text)).into_response()
}

/// Bootstraps the council.
///
/// Fails with 409 if a council exists, or if a member cannot be a voter.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/council",
    request_body = InitRequest,
    responses((status = 200, description = "The new council", body = CouncilView), Problems)
))]
pub(super) async fn init(
    agent: AgentState,
    Extension(caller): Calling,
    body: Body,
) -> Result<Response, Error> {
    let InitRequest { voters } =
        body.read("the body is not a list of voters; send {\"voters\": [\"a\", \"b\", \"c\"]}")?;
    caller.record.set_resource(voters.join(","));
    change(agent, caller, Change::Found(voters)).await
}

/// Makes a member a voter, or replaces a voter that has lost its disk.
///
/// The response follows when the member has fetched the council's state. That may take longer than the
/// usual 60 s, for as long as the member makes progress.
#[cfg_attr(test, utoipa::path(
    put,
    path = "/v1/council/voters/{name}",
    params(("name" = String, Path, description = "The member name")),
    responses((status = 200, description = "The changed council", body = CouncilView), Problems)
))]
pub(super) async fn add_voter(
    agent: AgentState,
    Extension(caller): Calling,
    name: Name,
) -> Result<Response, Error> {
    change(agent, caller, Change::AddVoter(named(name)?)).await
}

/// Returns the progress of adding a voter.
///
/// Fails with 409 while a voter runs mingle 0.5 or older.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/council/voters/{name}",
    params(("name" = String, Path, description = "The member name")),
    responses((status = 200, description = "The progress", body = BacklogView), Problems)
))]
pub(super) async fn backlog(State(agent): AgentState, name: Name) -> Result<Response, Error> {
    Ok(json(&council::backlog(&agent.council, &named(name)?).await?))
}

/// Removes a voter.
#[cfg_attr(test, utoipa::path(
    delete,
    path = "/v1/council/voters/{name}",
    params(("name" = String, Path, description = "The name of the voter")),
    responses((status = 200, description = "The changed council", body = CouncilView), Problems)
))]
pub(super) async fn remove_voter(
    agent: AgentState,
    Extension(caller): Calling,
    name: Name,
) -> Result<Response, Error> {
    change(agent, caller, Change::RemoveVoter(named(name)?)).await
}

/// Recovers the council after a permanent loss of quorum.
///
/// This agent becomes the only voter. Locks unknown to this agent are lost, so two holders can
/// overlap. Fails with 409 if the council still works.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/council/recover",
    request_body = RecoverRequest,
    responses((status = 200, description = "The new council", body = CouncilView), Problems)
))]
pub(super) async fn recover(
    agent: AgentState,
    Extension(caller): Calling,
    body: Body,
) -> Result<Response, Error> {
    let usage = format!("{RECOVERY_RISK}; send {{\"accept_loss\": true}} to accept that");
    if !body.read::<RecoverRequest>(&usage)?.accept_loss {
        return Err(Error::invalid(usage));
    }
    change(agent, caller, Change::Recover).await
}

/// Makes a change, and returns the council after it.
async fn change(agent: AgentState, caller: Caller, change: Change) -> Result<Response, Error> {
    council::change(&agent.council, change).await?;
    visible_status(&agent, caller.grant).await
}
