//! The services of all members.

use std::future::ready;
use std::iter;
use std::num::NonZeroU16;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::response::Response;
use futures_util::{Stream, StreamExt, stream};

use super::events;
use super::parameters::{self, AgentState, Calling, Name, Pairs, named};
use super::response::json;
use crate::agent::Agent;
use crate::agent::services::views::{self, Filter};
use crate::agent::services::{Catalogue, why};
use crate::api::StreamEvent;
#[cfg(test)]
use crate::api::problem_docs::Problems;
#[cfg(test)]
use crate::api::services::{CheckedView, TargetGroup};
use crate::api::services::{InstanceView, ServiceView};
use crate::error::Error;
use crate::listener::pieces;
use crate::settings::grants::{Grant, Resource};
use crate::settings::services;

/// Lists the services of the cluster, ordered by name.
///
/// If the agent has seeds, all service discovery requests fail with 503 and `not_joined` until it
/// has reached another member.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/services",
    operation_id = "services",
    responses((status = 200, description = "The services", body = [ServiceView]), Problems)
))]
pub(super) async fn list(
    State(agent): AgentState,
    Extension(caller): Calling,
) -> Result<Response, Error> {
    agent.catalogue.read().await?;
    Ok(json(&service_views(&agent.catalogue, &caller.grant)))
}

fn service_views(catalogue: &Catalogue, grant: &Grant) -> Vec<ServiceView> {
    let all = catalogue.summaries().into_iter();
    all.filter(|summary| grant.sees(Resource::Service, &summary.view.name))
        .map(|summary| summary.view.clone())
        .collect()
}

/// Lists the instances of a service, ordered by member and id.
///
/// The list is empty if no member has registered the service.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/services/{name}",
    params(
        ("name" = String, Path, description = "The service name, case-insensitive"),
        ("healthy" = Option<bool>, Query, description = "Only the passing ones, or else those with a warning"),
        ("tag" = Option<String>, Query, description = "Only those with this tag"),
        ("hosts" = Option<bool>, Query, description = "Also those with a host name as their address"),
    ),
    responses((status = 200, description = "The instances", body = [InstanceView]), Problems)
))]
pub(super) async fn instances(
    State(agent): AgentState,
    Extension(caller): Calling,
    name: Name,
    query: Pairs,
) -> Result<Response, Error> {
    let (name, filter) = (service(name, &caller.grant)?, filter(query)?);
    let all = agent.catalogue.read().await?.instances(&name);
    let selected = Vec::from_iter(filter.select(&all).into_iter().cloned()).into_iter();
    Ok(pieces::json(pieces::list(selected, |it, list| {
        iter::once(list.item(&views::instance(&it)))
    })))
}

/// Lists the instances that own a key, primary owner first.
///
/// Owners are chosen by weight, and in different zones where possible. Draining and critical
/// instances own nothing, nor do those with a host name. The list is shorter than `count` if there
/// are too few others. While the agent is partitioned, all owners have `last_known`, because the
/// other agents may have chosen new owners.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/services/{name}/owners",
    params(
        ("name" = String, Path, description = "The service name, case-insensitive"),
        ("key" = String, Query, description = "The key, which is not empty"),
        ("count" = Option<u16>, Query, description = "The number of owners, from 1, which is the default", minimum = 1, maximum = 65535),
    ),
    responses((status = 200, description = "The owners", body = [InstanceView]), Problems)
))]
pub(super) async fn owners(
    State(agent): AgentState,
    Extension(caller): Calling,
    name: Name,
    query: Pairs,
) -> Result<Response, Error> {
    let (name, [key, count]) =
        (service(name, &caller.grant)?, parameters::read(query, ["key", "count"])?);
    let no_key = || Error::invalid("the parameter key is missing or empty; add ?key=KEY");
    let key = key.filter(|key| !key.is_empty()).ok_or_else(no_key)?;
    let count = count.as_deref().unwrap_or("1").parse::<NonZeroU16>();
    let count =
        count.map_err(|_| Error::invalid("count must be a whole number from 1 to 65535"))?;
    let services = agent.catalogue.read().await?;
    let owners = services.owners(&name, key, count.get().into());
    let last_known = services.cut_off().is_some();
    Ok(pieces::json(pieces::list(owners.into_iter(), move |it, list| {
        iter::once(list.item(&InstanceView { last_known, ..views::instance(&it) }))
    })))
}

/// Returns the health check output of a service's instances, least healthy first.
///
/// The agent queries up to 32 members, with a 2 s timeout. Fails with 404 if there is no instance.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/services/{name}/why",
    params(
        ("name" = String, Path, description = "The service name"),
        ("hosts" = Option<bool>, Query, description = "Also those with a host name as their address"),
    ),
    responses((status = 200, description = "The instances", body = [CheckedView]), Problems)
))]
pub(super) async fn explain(
    State(agent): AgentState,
    Extension(caller): Calling,
    name: Name,
    query: Pairs,
) -> Result<Response, Error> {
    let [hosts] = parameters::read(query, ["hosts"])?;
    let has_hosts = parameters::flag("hosts", hosts.as_deref())?;
    let name = named(name)?;
    caller.grant.check_read(Resource::Service, name.trim())?;
    Ok(json(&why::explain(&agent.cluster, &agent.catalogue, &name, has_hosts).await?))
}

/// Streams the list of services as server-sent events.
///
/// The event `services` contains the whole list of `ServiceView`. It is sent immediately and after
/// each change.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/watch/services",
    responses(
        (status = 200, description = "The events", body = String, content_type = "text/event-stream"),
        Problems
    )
))]
pub(super) async fn watch_services(
    State(agent): AgentState,
    Extension(caller): Calling,
    headers: HeaderMap,
) -> Result<Response, Error> {
    let (changes, catalogue) =
        (agent.catalogue.read().await?.changes(), Arc::clone(&agent.catalogue));
    let lists =
        changes.map(move |()| StreamEvent::Services(service_views(&catalogue, &caller.grant)));
    follow(&agent, &headers, lists)
}

/// Streams the instances of a service as server-sent events.
///
/// The event `instances` contains the whole list of `InstanceView`. It is sent immediately and
/// after each change of that list. A client that reads slowly skips lists, and gets the latest.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/watch/services/{name}",
    params(
        ("name" = String, Path, description = "The service name"),
        ("healthy" = Option<bool>, Query, description = "Only the passing ones, or else those with a warning"),
        ("tag" = Option<String>, Query, description = "Only those with this tag"),
        ("hosts" = Option<bool>, Query, description = "Also those with a host name as their address"),
    ),
    responses(
        (status = 200, description = "The events", body = String, content_type = "text/event-stream"),
        Problems
    )
))]
pub(super) async fn watch_instances(
    State(agent): AgentState,
    Extension(caller): Calling,
    name: Name,
    query: Pairs,
    headers: HeaderMap,
) -> Result<Response, Error> {
    let (name, filter) = (service(name, &caller.grant)?, filter(query)?);
    let watch = agent.catalogue.read().await?.watch(&name);
    let lists = stream::unfold(watch, async |mut watch| Some((watch.next().await?, watch)));
    let event = move |all| {
        StreamEvent::Instances(filter.select(&all).into_iter().map(views::instance).collect())
    };
    follow(&agent, &headers, lists.map(event))
}

/// Lists instances for Prometheus HTTP service discovery (`http_sd_configs`).
///
/// Unhealthy instances are listed too, so that `up` shows them. Those without a port are not.
///
/// With `agents=true`, the list has the `--metrics` address of each agent that has not left, with
/// the member's name in the label `instance`.
#[cfg_attr(test, utoipa::path(
    get,
    path = "/v1/targets",
    params(
        ("service" = Option<String>, Query, description = "Only those of this service"),
        ("healthy" = Option<bool>, Query, description = "Only the healthy ones of each service"),
        ("tag" = Option<String>, Query, description = "Only those with this tag"),
        ("agents" = Option<bool>, Query, description = "`true` to list the agents instead of services"),
    ),
    responses((status = 200, description = "A group for each instance", body = [TargetGroup]), Problems)
))]
pub(super) async fn targets(
    State(agent): AgentState,
    Extension(caller): Calling,
    query: Pairs,
) -> Result<Response, Error> {
    let [name, healthy, tag, agents] =
        parameters::read(query, ["service", "healthy", "tag", "agents"])?;
    if parameters::flag("agents", agents.as_deref())? {
        if name.is_some() || healthy.is_some() || tag.is_some() {
            return Err(Error::invalid("the list of agents has no filters; give only ?agents"));
        }
        agent.catalogue.check_met()?;
        return Ok(json(&crate::agent::targets::agents(&agent.cluster).await));
    }
    let is_healthy = parameters::flag("healthy", healthy.as_deref())?;
    let filter = Filter { is_healthy, tag, has_hosts: true };
    let services = agent.catalogue.read().await?;
    let all = match name {
        Some(name) => vec![services.instances(&service(Ok(Path(name)), &caller.grant)?)],
        None => {
            let mut all = services.all();
            all.retain(|name, _| caller.grant.sees(Resource::Service, name));
            all.into_values().collect()
        }
    };
    let each = all
        .into_iter()
        .flat_map(move |all| Vec::from_iter(filter.select(&all).into_iter().cloned()));
    let each = each.filter(|instance| instance.service.port != 0);
    Ok(pieces::json(pieces::list(each, |it, list| iter::once(list.item(&views::target(&it))))))
}

fn service(name: Name, grant: &Grant) -> Result<String, Error> {
    let name = services::name(&named(name)?).map_err(Error::invalid)?;
    grant.check_read(Resource::Service, &name).map(|()| name)
}

fn filter(query: Pairs) -> Result<Filter, Error> {
    let [healthy, tag, hosts] = parameters::read(query, ["healthy", "tag", "hosts"])?;
    let is_healthy = parameters::flag("healthy", healthy.as_deref())?;
    Ok(Filter { is_healthy, tag, has_hosts: parameters::flag("hosts", hosts.as_deref())? })
}

/// Streams lists, except those that equal the one before.
fn follow(
    agent: &Agent,
    headers: &HeaderMap,
    lists: impl Stream<Item = StreamEvent> + Send + 'static,
) -> Result<Response, Error> {
    let mut last = None;
    let new = lists.filter_map(move |list| {
        let text = (last.as_ref() != Some(&list)).then(|| events::text(&list));
        last = Some(list);
        ready(text)
    });
    events::follow(agent, headers, &events::GAP, new)
}
