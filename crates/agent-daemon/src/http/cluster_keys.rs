//! The keys of all members.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use futures_util::{StreamExt, stream};

use super::body::Body;
use super::events;
use super::parameters::{AgentState, Calling};
use super::response::json;
use crate::agent::cluster_keys;
use crate::api::StreamEvent;
#[cfg(test)]
use crate::api::keys::ClusterKeysView;
use crate::api::keys::{ClusterKeysRequest, RotationRequest};
#[cfg(test)]
use crate::api::problem_docs::Problems;
use crate::error::{Code, Error};

/// Lists the key fingerprints of all members, including Serf agents.
///
/// Takes up to 10 s if a member does not respond.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/cluster/keys",
    responses((status = 200, description = "The keys", body = ClusterKeysView), Problems)
))]
pub(super) async fn list(State(agent): AgentState) -> Result<Response, Error> {
    Ok(json(&cluster_keys::list(&agent.messages.serf).await?))
}

/// Installs, uses or removes a key on all members.
///
/// Fails with 409, and changes nothing, if that could lock a member out. A member that rejects the
/// change has an `error` in the response.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/cluster/keys",
    request_body = ClusterKeysRequest,
    responses((status = 200, description = "The keys after the change", body = ClusterKeysView), Problems)
))]
pub(super) async fn change(
    State(agent): AgentState,
    Extension(caller): Calling,
    body: Body,
) -> Result<Response, Error> {
    let ClusterKeysRequest { change, force } =
        body.read("the body is not a key change; send {\"change\": {\"install\": KEY}}")?;
    caller.record.set_resource(change.verb());
    let view = cluster_keys::change(&agent, &change, force).await?;
    if view.members.iter().any(|member| member.error.is_some()) {
        caller.record.fail(Code::Unconfirmed);
    }
    Ok(json(&view))
}

/// Rotates the gossip key on all members, and streams the steps as server-sent events.
///
/// - `rotation`: a step, or the result (`RotationStep`).
/// - `still`: no step has finished for a second.
/// - `end`: follows the result, or the agent stops.
///
/// The rotation stops if the client disconnects. Fails with 409 if encryption is off.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/cluster/keys/rotate",
    request_body = RotationRequest,
    responses(
        (status = 200, description = "The steps as they finish", body = String, content_type = "text/event-stream"),
        Problems
    )
))]
pub(super) async fn rotate(
    State(agent): AgentState,
    Extension(caller): Calling,
    body: Body,
) -> Result<Response, Error> {
    let request: RotationRequest = body.read("the body is not a rotation; send {}")?;
    let mut steps = cluster_keys::rotate(&agent, request, caller.record)?;
    let steps = stream::poll_fn(move |context| steps.poll_recv(context));
    let texts = steps.map(|step| events::text(&StreamEvent::Rotation(Box::new(step))));
    Ok(events::answer(events::with_keep_alive(&agent.followers, texts)))
}
