//! The services of this agent.

use axum::extract::State;
use axum::response::Response;
use mingle_services::Status;

use super::body::Body;
use super::parameters::{AgentState, Name, named};
use super::response::json;
use crate::agent::Agent;
#[cfg(test)]
use crate::api::problem_docs::Problems;
use crate::api::services::{OfferView, ReportRequest, ServiceDefinition};
use crate::error::Error;

/// Lists this agent's services and their health checks, ordered by ID.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/offers",
    responses((status = 200, description = "The services", body = [OfferView]), Problems)
))]
pub(super) async fn offers(State(agent): AgentState) -> Response {
    json(&agent.offers.views())
}

/// Registers a service, replacing any service registered through the API with the same ID.
///
/// The service keeps its status unless its address changes, so the request is safe to retry. The
/// agent saves every service change in its state directory, and responds once it has started to
/// announce the change.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/offers",
    request_body = ServiceDefinition,
    responses((status = 200, description = "The service", body = OfferView), Problems)
))]
pub(super) async fn offer(State(agent): AgentState, body: Body) -> Result<Response, Error> {
    let given: ServiceDefinition =
        body.explain(r#"{"name": "web", "port": 8080, "checks": [{"http": "/healthz"}]}"#)?;
    announced(&agent, agent.offers.add(given).await?).await
}

/// Deregisters a service that was registered through the API.
#[cfg_attr(test, utoipa::path(
    delete,
    path = "/v1/offers/{id}",
    params(("id" = String, Path, description = "The service ID, percent-encoded")),
    responses((status = 200, description = "The service as it was", body = OfferView), Problems)
))]
pub(super) async fn withdraw(State(agent): AgentState, id: Name) -> Result<Response, Error> {
    announced(&agent, agent.offers.remove(&agent.offers.id(named(id)?)).await?).await
}

/// Drains a service (maintenance mode), so that it receives no new traffic regardless of its
/// health.
#[cfg_attr(test, utoipa::path(
    put,
    path = "/v1/offers/{id}/drain",
    params(("id" = String, Path, description = "The service ID")),
    responses((status = 200, description = "The service", body = OfferView), Problems)
))]
pub(super) async fn drain(State(agent): AgentState, id: Name) -> Result<Response, Error> {
    announced(&agent, agent.offers.drain(&agent.offers.id(named(id)?), Some("")).await?).await
}

/// Resumes a drained service. It receives traffic once its checks have passed again, so a TTL check
/// needs a new report.
#[cfg_attr(test, utoipa::path(
    delete,
    path = "/v1/offers/{id}/drain",
    params(("id" = String, Path, description = "The service ID")),
    responses((status = 200, description = "The service", body = OfferView), Problems)
))]
pub(super) async fn resume(State(agent): AgentState, id: Name) -> Result<Response, Error> {
    announced(&agent, agent.offers.resume(&agent.offers.id(named(id)?)).await?).await
}

/// Updates a service's TTL checks, and responds immediately.
#[cfg_attr(test, utoipa::path(
    post,
    path = "/v1/offers/{id}/report",
    params(("id" = String, Path, description = "The service ID")),
    request_body = ReportRequest,
    responses((status = 200, description = "The service", body = OfferView), Problems)
))]
pub(super) async fn report(
    State(agent): AgentState,
    id: Name,
    body: Body,
) -> Result<Response, Error> {
    let ReportRequest { status, output } = body.explain(r#"{"status": "passing"}"#)?;
    let (id, status) = (agent.offers.id(named(id)?), status.unwrap_or(Status::Passing));
    Ok(json(&agent.offers.report(&id, status, &output).await?))
}

/// Answers when the change is on its way, with the results that its checks have by then.
async fn announced(agent: &Agent, offer: OfferView) -> Result<Response, Error> {
    agent.offers.announced().await?;
    Ok(json(&agent.offers.views().into_iter().find(|it| it.id == offer.id).unwrap_or(offer)))
}
