//! The routes that read the catalogue.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use mingle::Member;
use mingle_services::{Instance, Instances, Services};
use serde_json::{Value, json};

use super::blocking::{indexed, json};
use super::parameters::Parameters;
use super::views::{self, Check, Node};
use super::{Answer, Consul};
use crate::agent::services::views::tags;
use crate::error::Error;

type Shared = State<Arc<Consul>>;
type Asked = Extension<Parameters>;

/// Lists the tags of all instances, because Traefik decides from them which services to read.
pub(super) async fn services(State(consul): Shared, Extension(asked): Asked) -> Answer {
    let (services, index) = consul.names(&asked).await?;
    let entry = |(name, all): (Arc<str>, Instances)| {
        let selected =
            Vec::from_iter(all.iter().filter(|it| asked.selects_node(&it.member_tags)).cloned());
        (!selected.is_empty()).then(|| (name.to_string(), json!(tags(&selected))))
    };
    Ok(indexed(index, &services.all().into_iter().filter_map(entry).collect()))
}

pub(super) async fn service(
    State(consul): Shared,
    Path(name): Path<String>,
    Extension(asked): Asked,
) -> Answer {
    each_instance(&consul, &name, &asked, |it, index| views::entry(it, &consul.datacenter, index))
        .await
}

pub(super) async fn health(
    State(consul): Shared,
    Path(name): Path<String>,
    Extension(asked): Asked,
) -> Answer {
    let view = |instance: &Instance, index| {
        let checks = [Check::of_its_member(instance), Check::of_service(instance)];
        json!({
            "Node": Node::of(instance).view(&consul.datacenter, index),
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
    each_instance(&consul, &name, &asked, |it, index| Check::of_service(it).view(index)).await
}

async fn each_instance(
    consul: &Consul,
    name: &str,
    asked: &Parameters,
    view: impl Fn(&Instance, u64) -> Value,
) -> Answer {
    let all = consul.instances(name, asked).await?;
    let mut selected = Vec::from_iter(all.iter().filter(|instance| asked.selects(instance)));
    if asked.is_near {
        let services = consul.agent.catalogue.read().await?;
        selected.sort_by_cached_key(|instance| services.distance(instance));
    }
    Ok(indexed(all.version(), &selected.into_iter().map(|it| view(it, all.version())).collect()))
}

pub(super) async fn nodes(State(consul): Shared, Extension(asked): Asked) -> Answer {
    let (_, index) = consul.anything(&asked).await?;
    let mut members = members_of(&consul, &asked, None);
    if asked.is_near {
        let is_other = |member: &Member| member.name() != consul.agent.cluster.name();
        members.sort_by_cached_key(|it| (is_other(it), it.rtt().is_none(), it.rtt()));
    }
    Ok(indexed(index, &members.iter().map(|member| node_view(&consul, member)).collect()))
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
    Ok(indexed(index, &members_of(&consul, &asked, Some(&name)).first().map(view).into()))
}

pub(super) async fn checks_of_node(
    State(consul): Shared,
    Path(name): Path<String>,
    Extension(asked): Asked,
) -> Answer {
    let (services, index) = consul.anything(&asked).await?;
    Ok(indexed(index, &checks(services, &members_of(&consul, &asked, Some(&name)), "any")))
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
    Ok(indexed(index, &checks(services, &members_of(&consul, &asked, None), &state)))
}

/// Returns the checks of these members and their instances. Each has the index of its service, because
/// Traefik's watch fires only if the body changes.
fn checks(services: &Services, members: &[Arc<Member>], state: &str) -> Value {
    let (all, mut by_member) = (services.all(), BTreeMap::<&str, Vec<_>>::new());
    for instances in all.values() {
        for instance in instances.iter() {
            by_member.entry(&instance.member).or_default().push((instance, instances.version()));
        }
    }
    let checks = members.iter().flat_map(|member| {
        let own = by_member.remove(member.name()).unwrap_or_default();
        let first =
            own.first().map_or_else(|| Check::of_member(member), |it| Check::of_its_member(it.0));
        let rest = own.into_iter().map(|(instance, index)| (Check::of_service(instance), index));
        [(first, 1)].into_iter().chain(rest)
    });
    let selected = checks.filter(|(check, _)| ["any", check.status].contains(&state));
    selected.map(|(check, index)| check.view(index)).collect()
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
    json(
        &consul
            .agent
            .cluster
            .members()
            .iter()
            .map(|it| views::member(it, &consul.datacenter))
            .collect(),
    )
}
