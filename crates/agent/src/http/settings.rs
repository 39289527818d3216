//! Changes of keys and settings while the agent runs.

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;

use super::Agent;
use super::body::Body;
use super::openapi::Refusals;
use super::problem::Refusal;
use super::response::json;
use crate::agent::reload;
use crate::api::{KeysRequest, KeysView, Nothing, ReloadAnswer};
use crate::exit::Failure;
use crate::settings::keys;

/// Lists the keys of the agent by their fingerprints.
#[utoipa::path(
    get,
    path = "/v1/keys",
    responses((status = 200, description = "The keys", body = KeysView), Refusals)
)]
pub(super) async fn keys(State(running): Agent) -> Response {
    json(&keys::view(&running).await)
}

/// Installs, uses or removes a key.
///
/// The agent writes the keyring file first. If that fails, the status is 409 and nothing has
/// changed. It is also 409 if the agent does not have the key, does not encrypt, or would lose the
/// key that encrypts. An invalid key to install gets 422.
#[utoipa::path(
    post,
    path = "/v1/keys",
    request_body = KeysRequest,
    responses((status = 200, description = "The keys after the change", body = KeysView), Refusals)
)]
pub(super) async fn change_keys(State(running): Agent, body: Body) -> Result<Response, Refusal> {
    let request: KeysRequest = body.read(
        "the body is not a change of keys; send {\"install\": KEY}, {\"use\": KEY} or {\"remove\": \
         KEY}",
    )?;
    keys::change(&running, request).await.map_err(refusal)?;
    Ok(json(&keys::view(&running).await))
}

/// Reads the settings again: command line, environment, files, keys, token and certificate.
///
/// SIGHUP does the same. `log_level`, `tag`, `join`, `retry_join`, `on`, `on_timeout`, the keys, and
/// the token and certificate for HTTP change at once; all other settings need a restart. If a setting
/// is invalid, nothing changes: the status is 422, or 409 if the certificate has expired. The body is
/// empty or `{}`.
#[utoipa::path(
    post,
    path = "/v1/reload",
    request_body = Nothing,
    responses((status = 200, description = "The changed settings", body = ReloadAnswer), Refusals)
)]
pub(super) async fn reload(State(running): Agent, body: Body) -> Result<Response, Refusal> {
    body.is_empty_for("reload")?;
    Ok(json(&reload::reload(&running).await.map_err(refusal)?))
}

/// Returns the response for a failure.
fn refusal(failure: Failure) -> Refusal {
    match failure {
        Failure::Invalid(sentence) => Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, sentence),
        Failure::Failed(sentence)
        | Failure::Unreachable(sentence)
        | Failure::Refused(_, sentence)
        | Failure::Exit(_, sentence) => Refusal::new(StatusCode::CONFLICT, sentence),
    }
}
