use std::iter;
use std::sync::Arc;

use axum::extract::{Query, State};
use axum::response::Response;
use mingle::{Cluster, Member, Selection};
use tokio::sync::{Semaphore, oneshot};

use super::openapi::Refusals;
use super::problem::{Refusal, bad_request, unknown};
use super::response::{json, pieces};
use super::{Agent, Name, Pairs, named};
use crate::agent::views;
use crate::api::MemberView;
use crate::daemon::lifecycle::Running;

/// Lists the members that the agent knows, itself included, ordered by name.
///
/// Dead and left members stay in the list until the agent forgets them. With parameters, only
/// members that match all of them are listed. A regular expression must match the whole value; its
/// syntax is that of the Rust crate `regex`.
///
/// A query may have 64 parameters and 8 KiB. A compiled expression may take 1 MiB, and all together
/// 4 MiB, in equal shares. Larger queries get 400.
#[utoipa::path(
    get,
    path = "/v1/members",
    params(
        (
            "state" = Option<Vec<String>>,
            Query,
            description = "`alive`, `suspect`, `dead` or `left`. Repeat it to include several."
        ),
        ("name" = Option<String>, Query, description = "A regular expression for the name"),
        (
            "tag" = Option<Vec<String>>,
            Query,
            pattern = "^[^=]+=",
            description = "`KEY=REGEX`, for the value of a tag. Repeat it to require several."
        ),
    ),
    responses((status = 200, description = "The members", body = [MemberView]), Refusals)
)]
pub(super) async fn list(State(running): Agent, query: Pairs) -> Result<Response, Refusal> {
    let Query(pairs) =
        query.map_err(|_| bad_request("the query is not a list of names and values"))?;
    let members = select(&running.cluster, pairs).await?;
    let list =
        pieces::list(members.into_iter(), |it, list| iter::once(list.item(&views::member(&it))));
    Ok(pieces::json(list))
}

/// Limits the queries that are evaluated at the same time. Others wait.
static SELECTING: Semaphore = Semaphore::const_new(2);

/// Returns the members that match. Clients choose the expressions, so this may take long. It runs
/// on a thread for blocking work, and stops early if the client disconnects.
pub(super) async fn select(
    cluster: &Cluster,
    pairs: Vec<(String, String)>,
) -> Result<Vec<Arc<Member>>, Refusal> {
    if pairs.is_empty() {
        return Ok(cluster.members());
    }
    Selection::check(&pairs).map_err(|error| bad_request(error.to_string()))?;
    let permit = SELECTING.acquire().await.expect("the semaphore is never closed");
    let (reply, answer) = oneshot::channel();
    let cluster = cluster.clone();
    tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let selected = Selection::new(pairs).map(|selection| {
            let members = cluster.members().into_iter().take_while(|_| !reply.is_closed());
            members.filter(|member| selection.matches(member)).collect()
        });
        let _ = reply.send(selected);
    });
    let selected = answer.await.expect("selecting does not panic");
    selected.map_err(|error| bad_request(error.to_string()))
}

/// Returns one member.
///
/// Fails with 404 if the agent does not know the name.
#[utoipa::path(
    get,
    path = "/v1/members/{name}",
    params(("name" = String, Path, description = "The member's name, percent-encoded")),
    responses((status = 200, description = "The member", body = MemberView), Refusals)
)]
pub(super) fn one(running: &Running, name: Name) -> Result<Response, Refusal> {
    let name = named(name)?;
    let member = running.cluster.member(&name).ok_or_else(|| unknown(&name))?;
    Ok(json(&views::member(&member)))
}
