//! Changes of keys and settings while the agent runs.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;

use super::body::Body;
use super::parameters::{AgentState, Calling};
use super::response::json;
use crate::agent::{keys, reload};
use crate::api::KeysRequest;
#[cfg(test)]
use crate::api::problem_docs::Problems;
#[cfg(test)]
use crate::api::{KeysView, Nothing, ReloadAnswer};
use crate::error::Error;

/// Lists the fingerprints of the agent's gossip keys.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/keys",
    responses((status = 200, description = "The keys", body = KeysView), Problems)
))]
pub(super) async fn keys(State(agent): AgentState) -> Response {
    json(&keys::view(&agent).await)
}

/// Installs, uses or removes a key.
///
/// The agent writes the keyring file first. If that fails, the status is 409 and nothing has
/// changed. It is also 409 if the agent does not have the key, does not encrypt, or would lose the
/// primary key. An invalid key to install gets 422.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/keys",
    request_body = KeysRequest,
    responses((status = 200, description = "The keys after the change", body = KeysView), Problems)
))]
pub(super) async fn change_keys(
    State(agent): AgentState,
    Extension(caller): Calling,
    body: Body,
) -> Result<Response, Error> {
    let request: KeysRequest = body.read(
        "the body is not a key change; send {\"install\": KEY}, {\"use\": KEY} or {\"remove\": \
         KEY}",
    )?;
    caller.record.set_resource(request.verb());
    Ok(json(&keys::change(&agent, request).await?))
}

/// Reloads the configuration: command line, environment, files, keys, token and certificate.
///
/// SIGHUP does the same. `log_level`, `tag`, `join`, `retry_join`, `on`, `on_timeout`, the keys,
/// and the token and certificate for HTTP change immediately; all other settings need a restart. If
/// a setting is invalid, nothing changes: the status is 422, or 409 if the certificate has expired.
/// The body is empty or `{}`.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/reload",
    request_body = Nothing,
    responses((status = 200, description = "The changed settings", body = ReloadAnswer), Problems)
))]
pub(super) async fn reload(State(agent): AgentState, body: Body) -> Result<Response, Error> {
    body.is_empty_for("reload")?;
    Ok(json(&reload::reload(&agent).await?))
}
