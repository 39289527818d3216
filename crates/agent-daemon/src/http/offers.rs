//! The services of this agent.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use mingle_services::Status;

use super::body::Body;
use super::parameters::{AgentState, Calling, Name, named};
use super::response::json;
use crate::agent::Agent;
use crate::agent::services::OwnCheck;
#[cfg(test)]
use crate::api::problem_docs::Problems;
use crate::api::services::{OfferView, ReportRequest, ServiceDefinition};
use crate::error::Error;
use crate::listener::caller::Caller;
use crate::settings::grants::Resource;

/// Lists this agent's services and their health checks, ordered by ID.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/offers",
    responses((status = 200, description = "The services", body = [OfferView]), Problems)
))]
pub(super) async fn offers(State(agent): AgentState, Extension(caller): Calling) -> Response {
    let mut views = agent.offers.views();
    views.retain(|view| caller.grant.sees(Resource::Service, &view.service));
    json(&views)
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
pub(super) async fn offer(
    State(agent): AgentState,
    Extension(caller): Calling,
    body: Body,
) -> Result<Response, Error> {
    let given: ServiceDefinition =
        body.explain(r#"{"name": "web", "port": 8080, "checks": [{"http": "/healthz"}]}"#)?;
    caller.check_registration(&agent, &given)?;
    announced(&agent, agent.offers.add(given).await?).await
}

/// Deregisters a service that was registered through the API.
#[cfg_attr(test, utoipa::path(
    delete,
    path = "/v1/offers/{id}",
    params(("id" = String, Path, description = "The service ID, percent-encoded")),
    responses((status = 200, description = "The service as it was", body = OfferView), Problems)
))]
pub(super) async fn withdraw(
    State(agent): AgentState,
    Extension(caller): Calling,
    id: Name,
) -> Result<Response, Error> {
    announced(&agent, agent.offers.remove(&own_id(&agent, &caller, id)?).await?).await
}

/// Drains a service (maintenance mode), so that it receives no new traffic regardless of its
/// health.
#[cfg_attr(test, utoipa::path(
    put,
    path = "/v1/offers/{id}/drain",
    params(("id" = String, Path, description = "The service ID")),
    responses((status = 200, description = "The service", body = OfferView), Problems)
))]
pub(super) async fn drain(
    State(agent): AgentState,
    Extension(caller): Calling,
    id: Name,
) -> Result<Response, Error> {
    announced(&agent, agent.offers.drain(&own_id(&agent, &caller, id)?, Some("")).await?).await
}

/// Resumes a drained service. It receives traffic once its checks have passed again, so a TTL check
/// needs a new report.
#[cfg_attr(test, utoipa::path(
    delete,
    path = "/v1/offers/{id}/drain",
    params(("id" = String, Path, description = "The service ID")),
    responses((status = 200, description = "The service", body = OfferView), Problems)
))]
pub(super) async fn resume(
    State(agent): AgentState,
    Extension(caller): Calling,
    id: Name,
) -> Result<Response, Error> {
    announced(&agent, agent.offers.resume(&own_id(&agent, &caller, id)?).await?).await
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
    Extension(caller): Calling,
    id: Name,
    body: Body,
) -> Result<Response, Error> {
    let ReportRequest { status, output } = body.explain(r#"{"status": "passing"}"#)?;
    let (id, status) = (own_id(&agent, &caller, id)?, status.unwrap_or(Status::Passing));
    // A report that repeats the status is a renewal.
    caller.record.set_change(agent.audit.is_on() && changes_status(&agent, &id, status));
    Ok(json(&agent.offers.report(&id, status, &output).await?))
}

fn changes_status(agent: &Agent, id: &str, status: Status) -> bool {
    agent.offers.checks().iter().any(|OwnCheck { check, status: old, .. }| {
        check.service.as_deref() == Some(id) && &*check.kind == "ttl" && *old != status
    })
}

/// Returns the ID in the path, if the caller may change that service.
fn own_id(agent: &Agent, caller: &Caller, id: Name) -> Result<String, Error> {
    let id = agent.offers.id(named(id)?);
    caller.check_service_id(agent, &id).map(|()| id)
}

/// Answers when the change is on its way, with the results that its checks have by then.
async fn announced(agent: &Agent, offer: OfferView) -> Result<Response, Error> {
    agent.offers.announced().await?;
    Ok(json(&agent.offers.views().into_iter().find(|it| it.id == offer.id).unwrap_or(offer)))
}
