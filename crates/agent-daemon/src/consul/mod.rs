//! Consul's HTTP routes for discovery, so that its clients work with only the address changed.
//!
//! A request that mingle cannot answer as Consul would gets an error, and never a result that is wrong.

mod blocking;
mod checks;
mod filter;
mod guard;
mod parameters;
mod reading;
mod registering;
mod response;
mod rules;
mod views;

use std::sync::Arc;

use axum::extract::{DefaultBodyLimit, Request};
use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, put};
use axum::{Extension, Router};
use tokio::sync::oneshot;

pub(crate) use self::parameters::LONGEST_WAIT;
use crate::agent::Agent;
use crate::error::{Code, Error};
use crate::listener::caller::Caller;
use crate::listener::{self, Connections};
use crate::{output, secrets};

/// The state of the handlers.
struct Consul {
    agent: Arc<Agent>,
    datacenter: String,
}

/// The longest body, with room for the escapes in the longest definition.
const MAX_BODY: usize = 256 << 10;
/// The route for reports to a time to live.
const REPORT: &str = "/v1/agent/check/{verb}/{*id}";

/// Serves requests until `stop` is triggered, and then waits for those in progress.
pub(crate) async fn serve(
    connections: Connections,
    agent: Arc<Agent>,
    datacenter: String,
    stop: oneshot::Receiver<()>,
) {
    let consul = Arc::new(Consul { agent, datacenter });
    let router = Router::new()
        // Checks use this to see that the agent runs.
        .route("/", get(async || "mingle's Consul-compatible API\n"))
        .route("/v1/catalog/services", get(reading::services))
        .route("/v1/catalog/service/{name}", get(reading::service))
        .route("/v1/catalog/nodes", get(reading::nodes))
        .route("/v1/catalog/node/{name}", get(reading::node))
        .route("/v1/catalog/datacenters", get(reading::datacenters))
        .route("/v1/health/service/{name}", get(reading::health))
        .route("/v1/health/checks/{name}", get(reading::checks_of_service))
        .route("/v1/health/node/{name}", get(reading::checks_of_node))
        .route("/v1/health/state/{state}", get(reading::checks_in_state))
        .route("/v1/status/leader", get(reading::leader))
        .route("/v1/agent/self", get(reading::itself))
        .route("/v1/agent/members", get(reading::members))
        .route("/v1/agent/services", get(registering::services))
        .route("/v1/agent/checks", get(registering::checks))
        .route("/v1/agent/service/{id}", get(registering::service))
        .route("/v1/agent/service/register", put(registering::register))
        .route("/v1/agent/service/deregister/{*id}", put(registering::deregister))
        .route("/v1/agent/service/maintenance/{*id}", put(registering::maintenance))
        .route("/v1/agent/maintenance", put(registering::node_maintenance))
        .route("/v1/agent/check/register", put(registering::register_check))
        .route("/v1/agent/check/deregister/{*id}", put(registering::deregister_check))
        .route(REPORT, put(registering::report))
        .fallback(unsupported)
        .layer(DefaultBodyLimit::max(MAX_BODY))
        .layer(from_fn_with_state(Arc::clone(&consul), guard::guard))
        .with_state(consul);
    listener::serve(connections, router, stop).await;
}

/// Not 404, which clients take for a key that does not exist.
async fn unsupported(request: Request) -> Response {
    let text = format!(
        "mingle does not support {}; it serves only Consul's service discovery endpoints: \
         catalog, health, and the agent's services and checks",
        output::escape(request.uri().path())
    );
    (StatusCode::NOT_IMPLEMENTED, text).into_response()
}

/// An error in plain text, as Consul sends them.
struct Refusal(Error);

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Self(error)
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let status = match self.0.code {
            Code::InvalidRequest | Code::InvalidBody | Code::Conflict | Code::TagsDisabled => {
                StatusCode::BAD_REQUEST
            }
            Code::Unauthorized | Code::MissingScope | Code::ForeignSite => StatusCode::FORBIDDEN,
            Code::UnknownService => StatusCode::NOT_FOUND,
            Code::TooManyRequests => StatusCode::TOO_MANY_REQUESTS,
            Code::NotJoined | Code::Stopping => StatusCode::SERVICE_UNAVAILABLE,
            Code::TimedOut => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        (status, Extension(self.0.code), output::printable(&secrets::hide(&self.0.detail)))
            .into_response()
    }
}

type Calling = Extension<Caller>;
type Answer = Result<Response, Refusal>;
