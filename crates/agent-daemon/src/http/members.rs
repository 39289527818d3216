use std::iter;

use axum::extract::State;
use axum::response::Response;

use super::parameters::{self, AgentState, Name, Pairs, named};
use super::response::json;
use crate::agent::{Agent, members, views};
#[cfg(test)]
use crate::api::MemberView;
#[cfg(test)]
use crate::api::problem_docs::Problems;
use crate::error::Error;
use crate::listener::pieces;

/// Lists the members that the agent knows, itself included, ordered by name.
///
/// Dead and left members stay in the list until the agent reaps them. With parameters, only members
/// that match all of them are listed. A regular expression must match the whole value; its syntax
/// is that of the Rust crate `regex`.
///
/// A query may have 64 parameters and 8 KiB. A compiled expression may take 1 MiB, and all together
/// 4 MiB, in equal shares. Larger queries get 400.
#[cfg_attr(test, utoipa::path(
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
    responses((status = 200, description = "The members", body = [MemberView]), Problems)
))]
pub(super) async fn list(State(agent): AgentState, query: Pairs) -> Result<Response, Error> {
    let pairs = parameters::pairs(query)?;
    let members = members::select(&agent.cluster, pairs).await?;
    let list =
        pieces::list(members.into_iter(), |it, list| iter::once(list.item(&views::member(&it))));
    Ok(pieces::json(list))
}

/// Returns one member.
///
/// Fails with 404 if the agent does not know the name.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/members/{name}",
    params(("name" = String, Path, description = "The member's name, percent-encoded")),
    responses((status = 200, description = "The member", body = MemberView), Problems)
))]
pub(super) fn one(agent: &Agent, name: Name) -> Result<Response, Error> {
    let member = members::find(&agent.cluster, &named(name)?)?;
    Ok(json(&views::member(&member)))
}
