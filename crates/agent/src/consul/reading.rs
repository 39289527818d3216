//! The routes that read the catalogue.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use mingle::Member;
use mingle_services::{Instance, Instances, Services};
use serde_json::{Value, json};

use super::parameters::Parameters;
use super::response::{indexed, json, list, object};
use super::views::{self, Check, Node};
use super::{Answer, Consul};
use crate::agent::services::summaries::tags_by_spelling;
use crate::error::Error;

type Shared = State<Arc<Consul>>;
type Asked = Extension<Parameters>;

/// Lists the tags of all instances, because Traefik decides from them which services to read.
pub(super) async fn services(State(consul): Shared, Extension(asked): Asked) -> Answer {
    let (services, index) = consul.names(&asked).await?;
    let names = if asked.selects_all_nodes() {
        Vec::from_iter(
            consul.agent.catalogue.summaries().iter().flat_map(|it| it.spellings.clone()),
        )
    } else {
        let selected = |all: &Instances| {
            tags_by_spelling(all.iter().filter(|it| asked.selects_node(&it.member_tags)))
        };
        services.all().values().flat_map(selected).collect()
    };
    Ok(indexed(index, object(names.into_iter().map(|(name, tags)| (name, json!(tags))))))
}

pub(super) async fn service(
    State(consul): Shared,
    Path(name): Path<String>,
    Extension(asked): Asked,
) -> Answer {
    each_instance(&consul, &name, &asked, views::entry).await
}

pub(super) async fn health(
    State(consul): Shared,
    Path(name): Path<String>,
    Extension(asked): Asked,
) -> Answer {
    let view = |instance: &Instance, datacenter: &str, index| {
        let checks = [Check::of_its_member(instance), Check::of_service(instance)];
        json!({
            "Node": Node::of(instance).view(datacenter, index),
            "Service": views::service(&instance.service),
            "Checks": checks.map(|check| check.view(index)),
        })
    };
    each_instance(&consul, &name, &asked, view).await
}

pub(super) async fn checks_of_service(
    State(consul): Shared,
    Path(name): Path<String>,
    Extension(asked): Asked,
) -> Answer {
    each_instance(&consul, &name, &asked, |it, _, index| Check::of_service(it).view(index)).await
}

async fn each_instance(
    consul: &Consul,
    name: &str,
    asked: &Parameters,
    view: fn(&Instance, &str, u64) -> Value,
) -> Answer {
    let all = consul.instances(name, asked).await?;
    let mut selected: Vec<_> = (0..all.len()).filter(|&place| asked.selects(&all[place])).collect();
    if asked.is_near {
        let services = consul.agent.catalogue.read().await?;
        selected.sort_by_cached_key(|&place| services.distance(&all[place]));
    }
    let (index, datacenter) = (all.version(), consul.datacenter.clone());
    Ok(indexed(
        index,
        list(selected.into_iter().map(move |place| view(&all[place], &datacenter, index))),
    ))
}

pub(super) async fn nodes(State(consul): Shared, Extension(asked): Asked) -> Answer {
    let (_, index) = consul.anything(&asked).await?;
    let mut members = members_of(&consul, &asked, None);
    if asked.is_near {
        let is_other = |member: &Member| member.name() != consul.agent.cluster.name();
        members.sort_by_cached_key(|it| (is_other(it), it.rtt().is_none(), it.rtt()));
    }
    Ok(indexed(index, list(members.into_iter().map(move |member| node_view(&consul, &member)))))
}

pub(super) async fn node(
    State(consul): Shared,
    Path(name): Path<String>,
    Extension(asked): Asked,
) -> Answer {
    let (services, index) = consul.anything(&asked).await?;
    let view = |member: &Arc<Member>| {
        let all = services.all();
        let own = all.values().flat_map(|all| all.iter()).filter(|it| *it.member == name);
        let own: Value =
            own.map(|it| (it.service.id.clone(), views::service(&it.service))).collect();
        json!({"Node": node_view(&consul, member), "Services": own})
    };
    Ok(indexed(index, json(&members_of(&consul, &asked, Some(&name)).first().map(view).into())))
}

pub(super) async fn checks_of_node(
    State(consul): Shared,
    Path(name): Path<String>,
    Extension(asked): Asked,
) -> Answer {
    let (services, index) = consul.anything(&asked).await?;
    Ok(indexed(index, checks(services, members_of(&consul, &asked, Some(&name)), "any")))
}

pub(super) async fn checks_in_state(
    State(consul): Shared,
    Path(state): Path<String>,
    Extension(asked): Asked,
) -> Answer {
    if !["any", "passing", "warning", "critical"].contains(&state.as_str()) {
        let detail = format!("{state:?} is no state; use any, passing, warning or critical");
        return Err(Error::invalid(detail).into());
    }
    let (services, index) = consul.anything(&asked).await?;
    Ok(indexed(index, checks(services, members_of(&consul, &asked, None), &state)))
}

/// Returns the checks of these members and their instances. Each has the index of its service, because
/// Traefik's watch fires only if the body changes.
fn checks(services: &Services, members: Vec<Arc<Member>>, state: &str) -> Response {
    let (all, state) = (Vec::from_iter(services.all().into_values()), state.to_owned());
    let mut places = BTreeMap::<_, Vec<_>>::new();
    for (service, instances) in all.iter().enumerate() {
        for (place, instance) in instances.iter().enumerate() {
            places.entry(Arc::clone(&instance.member)).or_default().push((service, place));
        }
    }
    list(members.into_iter().flat_map(move |member| {
        let own = places.remove(member.name()).unwrap_or_default().into_iter();
        let mut own =
            own.map(|(service, place)| (&all[service][place], all[service].version())).peekable();
        let first =
            own.peek().map_or_else(|| Check::of_member(&member), |it| Check::of_its_member(it.0));
        let checks = [(first, 1)]
            .into_iter()
            .chain(own.map(|(instance, index)| (Check::of_service(instance), index)));
        let selected = checks.filter(|(check, _)| ["any", check.status].contains(&&*state));
        selected.map(|(check, index)| check.view(index)).collect::<Vec<_>>()
    }))
}

/// Returns the selected members that have not left.
fn members_of(consul: &Consul, asked: &Parameters, name: Option<&str>) -> Vec<Arc<Member>> {
    let cluster = &consul.agent.cluster;
    let mut members =
        name.map_or_else(|| cluster.members(), |name| Vec::from_iter(cluster.member(name)));
    members.retain(|it| it.state != mingle::State::Left && asked.selects_node(&it.tags()));
    members
}

fn node_view(consul: &Consul, member: &Member) -> Value {
    Node { name: member.name(), ip: member.address().ip(), tags: &member.tags() }
        .view(&consul.datacenter, 1)
}

pub(super) async fn datacenters(State(consul): Shared) -> Response {
    json(&json!([consul.datacenter]))
}

/// Clients ask this to learn whether they will get answers. Each agent decides for itself.
pub(super) async fn leader(State(consul): Shared) -> Answer {
    consul.agent.catalogue.read().await?;
    Ok(json(&json!(consul.agent.cluster.local().address())))
}

pub(super) async fn itself(State(consul): Shared) -> Response {
    let (local, datacenter) = (consul.agent.cluster.local(), &consul.datacenter);
    json(&json!({
        "Config": {
            "Datacenter": datacenter, "NodeName": local.name(), "NodeID": views::node_id(local.name()),
            "Server": false, "Version": env!("CARGO_PKG_VERSION"),
        },
        "Member": views::member(&local, datacenter),
        "Meta": local.tags(),
    }))
}

pub(super) async fn members(State(consul): Shared) -> Response {
    list(
        consul
            .agent
            .cluster
            .members()
            .into_iter()
            .map(move |it| views::member(&it, &consul.datacenter)),
    )
}
