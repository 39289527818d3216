//! The routes for the services and checks of this agent.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{Extension, Path, State};
use axum::response::{IntoResponse as _, Response};
use mingle_services::Status;
use serde_json::Value;

use super::parameters::Parameters;
use super::response::json;
use super::views::{self, Check};
use super::{Answer, Consul};
use crate::api::services::CheckDefinition;
use crate::error::{Code, Error};
use crate::settings::services::consul::{self, Fields};

type Shared = State<Arc<Consul>>;

pub(super) async fn services(State(consul): Shared) -> Response {
    let all = consul.agent.offers.services();
    json(&all.iter().map(|(service, _)| (service.id.clone(), views::service(service))).collect())
}

pub(super) async fn service(State(consul): Shared, Path(id): Path<String>) -> Answer {
    let found = consul.agent.offers.services().into_iter().find(|(service, _)| service.id == id);
    let unknown = || Error::new(Code::UnknownService, format!("this agent has no service {id:?}"));
    Ok(json(&views::service(&found.ok_or_else(unknown)?.0)))
}

pub(super) async fn checks(State(consul): Shared) -> Response {
    let (node, all) = (consul.agent.cluster.name(), consul.agent.offers.services());
    let checks = all.iter().flat_map(|(service, offer)| {
        let is_drained = offer.status == Status::Draining.as_str();
        let own = offer.checks.iter().map(move |it| Check {
            node,
            id: it.id.clone(),
            status: &it.status,
            output: it.output.clone(),
            service: Some(service),
        });
        own.chain(is_drained.then(|| Check::maintenance(node, service)))
    });
    json(&checks.map(|check| (check.id.clone(), check.view(0))).collect())
}

pub(super) async fn register(
    State(consul): Shared,
    Extension(asked): Extension<Parameters>,
    body: Bytes,
) -> Answer {
    let given = consul::service(parse(&body)?).map_err(Error::invalid)?;
    let offers = &consul.agent.offers;
    done(if asked.replaces_checks {
        offers.add(given).await
    } else {
        offers.add_keeping_checks(given).await
    })
}

/// Succeeds for an unknown service, so that a client can repeat it.
pub(super) async fn deregister(State(consul): Shared, Path(id): Path<String>) -> Answer {
    match consul.agent.offers.remove(&id).await {
        Err(Error { code: Code::UnknownService, .. }) => done(Ok(())),
        // The client may stop its service as soon as it has the answer.
        removed => done(removed.and(consul.agent.offers.announced().await)),
    }
}

pub(super) async fn maintenance(
    State(consul): Shared,
    Path(id): Path<String>,
    Extension(asked): Extension<Parameters>,
) -> Answer {
    let enable = asked.enable.ok_or_else(|| Error::invalid("add enable=true or enable=false"))?;
    consul.agent.offers.drain(&id, enable).await?;
    done(if enable { consul.agent.offers.announced().await } else { Ok(()) })
}

pub(super) async fn register_check(State(consul): Shared, body: Bytes) -> Answer {
    let (service, check) = consul::check_of_service(parse(&body)?).map_err(Error::invalid)?;
    let replace = |all: &mut Vec<_>| {
        all.retain(|known: &CheckDefinition| known.id != check.id);
        all.push(check);
    };
    done(consul.agent.offers.change_checks(&service, replace).await)
}

pub(super) async fn deregister_check(State(consul): Shared, Path(id): Path<String>) -> Answer {
    let (offers, service) = (&consul.agent.offers, owner(&consul, &id)?);
    done(offers.change_checks(&service, |all| all.retain(|it| it.id.as_ref() != Some(&id))).await)
}

pub(super) async fn report(
    State(consul): Shared,
    Path((verb, id)): Path<(String, String)>,
    Extension(asked): Extension<Parameters>,
    body: Bytes,
) -> Answer {
    let (status, output) = match verb.as_str() {
        "pass" => (Status::Passing, asked.note),
        "warn" => (Status::Warning, asked.note),
        "fail" => (Status::Critical, asked.note),
        "update" => update(parse(&body)?).map_err(Error::invalid)?,
        _ => {
            return Err(Error::invalid(format!(
                "{verb:?} is not one of pass, warn, fail and update"
            ))
            .into());
        }
    };
    done(consul.agent.offers.report((&owner(&consul, &id)?, Some(&id)), status, &output).await)
}

fn update(body: Value) -> Result<(Status, String), String> {
    let mut fields = Fields::of(body)?;
    let status = fields.take("status")?.ok_or("the update has no Status; give it one")?;
    Ok((status, fields.take("output")?.unwrap_or_default()))
}

/// Returns the id of the service that has this check.
fn owner(consul: &Consul, check: &str) -> Result<String, Error> {
    let offer = consul
        .agent
        .offers
        .views()
        .into_iter()
        .find(|it| it.checks.iter().any(|it| it.id == check));
    // Clients look for these words, and then register again.
    let unknown = || {
        Error::new(
            Code::UnknownService,
            format!("Unknown check ID {check:?}; register its service"),
        )
    };
    Ok(offer.ok_or_else(unknown)?.id)
}

/// Parses a body, whatever its content type is. py-consul sends none.
fn parse(body: &[u8]) -> Result<Value, Error> {
    let text =
        mingle::decode_text(body).map_err(|error| Error::invalid(format!("the body {error}")))?;
    serde_json::from_str(text)
        .map_err(|error| Error::invalid(format!("the body is not JSON: {error}")))
}

fn done<T>(result: Result<T, Error>) -> Answer {
    Ok(result.map(drop)?.into_response())
}
