//! The routes for the services and checks of this agent.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{Extension, Path, State};
use axum::response::IntoResponse as _;
use mingle_services::{Service, Status};
use serde_json::Value;

use super::checks::Outcome;
use super::filter::shapes;
use super::parameters::Parameters;
use super::response::json;
use super::{Answer, Calling, Consul, views};
use crate::agent::services::OwnCheck;
use crate::error::{Code, Error};
use crate::listener::caller::Caller;
use crate::settings::grants::{Resource, Rule, Scope};
use crate::settings::services::Source;
use crate::settings::services::consul::{self, Fields};

type Shared = State<Arc<Consul>>;
type Asked = Extension<Parameters>;

pub(super) async fn services(
    State(consul): Shared,
    Extension(caller): Calling,
    Extension(asked): Asked,
) -> Answer {
    let filter = asked.filter(&shapes::SERVICE)?;
    Ok(json(&views::services(visible(&consul, &caller).iter(), &filter)))
}

fn visible(consul: &Consul, caller: &Caller) -> Vec<Service> {
    let mut all = consul.agent.offers.services();
    all.retain(|service| caller.grant.sees(Resource::Service, &service.name));
    all
}

/// Checks the service of a check. A check of the node counts for all services.
fn check_owner(consul: &Consul, caller: &Caller, service: Option<&str>) -> Result<(), Error> {
    match service {
        Some(id) => caller.check_service_id(&consul.agent, id),
        None => caller.grant.admit(Rule::unlimited(Scope::Write)),
    }
}

pub(super) async fn service(
    State(consul): Shared,
    Extension(caller): Calling,
    Path(id): Path<String>,
) -> Answer {
    let found = visible(&consul, &caller).into_iter().find(|service| service.id == id);
    let unknown = || Error::new(Code::UnknownService, format!("this agent has no service {id:?}"));
    Ok(json(&views::service(&found.ok_or_else(unknown)?)))
}

pub(super) async fn checks(
    State(consul): Shared,
    Extension(caller): Calling,
    Extension(asked): Asked,
) -> Answer {
    let (filter, offers) = (asked.filter(&shapes::CHECK)?, &consul.agent.offers);
    let (node, services) = (consul.agent.cluster.name(), visible(&consul, &caller));
    let view = |OwnCheck { check, status, output }: &OwnCheck| {
        let service = services.iter().find(|it| Some(&*it.id) == check.service.as_deref());
        let outcome = Outcome { node, service, check, status: *status, output };
        let is_visible = service.is_some() || !caller.grant.is_limited();
        is_visible.then(|| (check.id.to_string(), outcome.view(0)))
    };
    Ok(json(
        &offers.checks().iter().filter_map(view).filter(|(_, it)| filter.selects(it)).collect(),
    ))
}

pub(super) async fn register(
    State(consul): Shared,
    Extension(caller): Calling,
    Extension(asked): Asked,
    body: Bytes,
) -> Answer {
    let given = consul::service(parse(&body)?, Source::Request).map_err(Error::invalid)?;
    caller.check_registration(&consul.agent, &given)?;
    let offers = &consul.agent.offers;
    done(if asked.replaces_checks {
        offers.add(given).await
    } else {
        offers.add_keeping_checks(given).await
    })
}

/// Succeeds for an unknown service, so that a client can repeat it.
pub(super) async fn deregister(
    State(consul): Shared,
    Extension(caller): Calling,
    Path(id): Path<String>,
) -> Answer {
    caller.check_service_id(&consul.agent, &id)?;
    match consul.agent.offers.remove(&id).await {
        Err(Error { code: Code::UnknownService, .. }) => done(Ok(())),
        // The client may stop its service as soon as it has the answer.
        removed => done(removed.and(consul.agent.offers.announced().await)),
    }
}

pub(super) async fn maintenance(
    State(consul): Shared,
    Extension(caller): Calling,
    Path(id): Path<String>,
    Extension(asked): Asked,
) -> Answer {
    let (offers, reason) = (&consul.agent.offers, asked.maintenance()?);
    caller.check_service_id(&consul.agent, &id)?;
    offers.drain(&id, reason).await?;
    done(if reason.is_some() { offers.announced().await } else { Ok(()) })
}

pub(super) async fn node_maintenance(State(consul): Shared, Extension(asked): Asked) -> Answer {
    let (offers, reason) = (&consul.agent.offers, asked.maintenance()?);
    offers.drain_node(reason).await?;
    done(if reason.is_some() { offers.announced().await } else { Ok(()) })
}

pub(super) async fn register_check(
    State(consul): Shared,
    Extension(caller): Calling,
    body: Bytes,
) -> Answer {
    let (service, check) = consul::single_check(parse(&body)?).map_err(Error::invalid)?;
    let (offers, id) = (&consul.agent.offers, check.id.clone().unwrap_or_default());
    caller.record.set_resource(format_args!("{}/{id}", service.as_deref().unwrap_or_default()));
    check_owner(&consul, &caller, service.as_deref())?;
    caller.check_new_check(&check)?;
    done(match service {
        Some(service) => offers.set_check(&service, &id, Some(check)).await,
        None => offers.set_node_check(&id, Some(check)).await,
    })
}

/// Succeeds for an unknown check, so that a client can repeat it.
pub(super) async fn deregister_check(
    State(consul): Shared,
    Extension(caller): Calling,
    Path(id): Path<String>,
) -> Answer {
    let offers = &consul.agent.offers;
    let Some(own) = offers.checks().into_iter().find(|it| *it.check.id == id) else {
        return done(Ok(()));
    };
    check_owner(&consul, &caller, own.check.service.as_deref())?;
    done(match (own.check.service, own.status) {
        (Some(service), Status::Draining) => offers.drain(&service, None).await.map(drop),
        (Some(service), _) => offers.set_check(&service, &id, None).await,
        (None, Status::Draining) => offers.drain_node(None).await,
        (None, _) => offers.set_node_check(&id, None).await,
    })
}

pub(super) async fn report(
    State(consul): Shared,
    Extension(caller): Calling,
    Path((verb, id)): Path<(String, String)>,
    Extension(asked): Asked,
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
    if caller.grant.is_limited() || consul.agent.audit.is_on() {
        let own = consul.agent.offers.checks().into_iter().find(|it| *it.check.id == id);
        // A report that repeats the status is a renewal.
        caller.record.set_change(own.as_ref().is_none_or(|own| own.status != status));
        own.map_or(Ok(()), |own| check_owner(&consul, &caller, own.check.service.as_deref()))?;
    }
    done(consul.agent.offers.report_to_check(&id, status, &output).await)
}

fn update(body: Value) -> Result<(Status, String), String> {
    let mut fields = Fields::of(body)?;
    let status = fields.take("status")?.ok_or("the update has no Status; give it one")?;
    Ok((status, fields.take("output")?.unwrap_or_default()))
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
