//! The address of `--metrics`, which needs no token and therefore has none of the API.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::get;
use tokio::sync::oneshot;

use super::parameters::{self, AgentState, Pairs};
use super::response::json;
use super::{health, metrics};
use crate::agent::{Agent, targets};
use crate::error::{Code, Error};
use crate::listener::slots::Purpose;
use crate::listener::{self, Connections, guards};

pub(crate) async fn serve(
    connections: Connections,
    agent: Arc<Agent>,
    stop: oneshot::Receiver<()>,
) {
    let router = Router::new()
        .route("/metrics", get(metrics::page))
        .route("/healthz", get(health::alive))
        .route("/readyz", get(health::ready))
        .route("/v1/targets", get(agents))
        .fallback(|| ready(elsewhere()))
        .layer(from_fn_with_state(Arc::clone(&agent), guard))
        .with_state(agent);
    listener::serve(connections, router, stop).await;
}

async fn guard(State(agent): AgentState, request: Request, next: Next) -> Response {
    let result = guards::answer(request, next, Purpose::Read, Duration::ZERO).await;
    guards::protect(result.unwrap_or_else(|error| guards::reject::<Error>(&agent.access, error)))
}

async fn agents(State(agent): AgentState, query: Pairs) -> Result<Response, Error> {
    let [agents] = parameters::read(query, ["agents"]).map_err(|_| elsewhere())?;
    if !parameters::flag("agents", agents.as_deref())? {
        return Err(elsewhere());
    }
    // Prometheus keeps its last list after an error, but would drop all targets for a short one.
    agent.catalogue.check_met()?;
    Ok(json(&targets::agents(&agent.cluster).await))
}

fn elsewhere() -> Error {
    Error::new(
        Code::UnknownPath,
        "this address serves only /metrics, /healthz, /readyz and /v1/targets?agents; the API is \
         at the address of --http",
    )
}
