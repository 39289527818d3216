//! The routes that read the catalogue.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::response::Response;
use mingle::Member;
use mingle_services::{Instance, Instances, Services};
use serde_json::{Value, json};

use super::filter::shapes::{self, Shape};
use super::parameters::Parameters;
use super::response::{indexed, json, list, object};
use super::views::{self, Node};
use super::{Answer, Calling, Consul, checks};
use crate::agent::services::summaries::tags_by_spelling;
use crate::error::Error;
use crate::settings::grants::{Grant, Resource};

type Shared = State<Arc<Consul>>;
type Asked = Extension<Parameters>;

/// Lists the tags of all instances, because Traefik decides from them which services to read.
pub(super) async fn services(
    State(consul): Shared,
    Extension(caller): Calling,
    Extension(asked): Asked,
) -> Answer {
    let filter = asked.filter(&shapes::ENTRY)?;
    let (services, index) = consul.names(&asked).await?;
    let mut names = Vec::new();
    if asked.selects_all_nodes() && !asked.has_filter() {
        names.extend(consul.agent.catalogue.summaries().iter().flat_map(|it| it.spellings.clone()));
    } else {
        let selects = |it: &&Instance| {
            asked.selects_node(&it.member_tags)
                && (!asked.has_filter() || filter.selects(&views::entry(it, &consul.datacenter, 1)))
        };
        for all in services.all().values() {
            names.extend(tags_by_spelling(all.iter().filter(selects)));
            // Other requests get their turn.
            tokio::task::yield_now().await;
        }
    }
    names.retain(|(name, _)| caller.grant.sees(Resource::Service, name));
    Ok(indexed(index, object(names.into_iter().map(|(name, tags)| (name, json!(tags))))))
}

pub(super) async fn service(
    State(consul): Shared,
    Extension(caller): Calling,
    Path(name): Path<String>,
    Extension(asked): Asked,
) -> Answer {
    let view = |it: &Instance, datacenter: &str, index| vec![views::entry(it, datacenter, index)];
    each_instance(&consul, &caller.grant, &name, &asked, &shapes::ENTRY, view).await
}

pub(super) async fn health(
    State(consul): Shared,
    Extension(caller): Calling,
    Path(name): Path<String>,
    Extension(asked): Asked,
) -> Answer {
    let view = |instance: &Instance, datacenter: &str, index| {
        let mut all = checks::of_its_node(instance, index);
        all.extend(checks::of_service(instance, index));
        let node = Node::of(instance).view(datacenter, index);
        let parts = [
            ("Node", node),
            ("Service", views::service(&instance.service)),
            ("Checks", all.into()),
        ];
        vec![parts.into_iter().collect()]
    };
    each_instance(&consul, &caller.grant, &name, &asked, &shapes::HEALTH, view).await
}

pub(super) async fn checks_of_service(
    State(consul): Shared,
    Extension(caller): Calling,
    Path(name): Path<String>,
    Extension(asked): Asked,
) -> Answer {
    let view = |it: &Instance, _: &str, index| checks::of_service(it, index);
    each_instance(&consul, &caller.grant, &name, &asked, &shapes::CHECK, view).await
}

async fn each_instance(
    consul: &Consul,
    grant: &Grant,
    name: &str,
    asked: &Parameters,
    shape: &'static Shape,
    view: fn(&Instance, &str, u64) -> Vec<Value>,
) -> Answer {
    grant.check_read(Resource::Service, name)?;
    let filter = asked.filter(shape)?;
    let all = consul.instances(name, asked).await?;
    let mut selected: Vec<_> = (0..all.len()).filter(|&place| asked.selects(&all[place])).collect();
    if asked.is_near {
        let services = consul.agent.catalogue.read().await?;
        selected.sort_by_cached_key(|&place| services.distance(&all[place]));
    }
    let (index, datacenter) = (all.version(), consul.datacenter.clone());
    let items = selected.into_iter().flat_map(move |place| view(&all[place], &datacenter, index));
    Ok(indexed(index, list(items, filter)))
}

pub(super) async fn nodes(State(consul): Shared, Extension(asked): Asked) -> Answer {
    let filter = asked.filter(&shapes::NODE)?;
    let (_, index) = consul.anything(&asked).await?;
    let mut members = members_of(&consul, &asked, None);
    if asked.is_near {
        let is_other = |member: &Member| member.name() != consul.agent.cluster.name();
        members.sort_by_cached_key(|it| (is_other(it), it.rtt().is_none(), it.rtt()));
    }
    Ok(indexed(index, list(members.into_iter().map(move |it| node_view(&consul, &it)), filter)))
}

pub(super) async fn node(
    State(consul): Shared,
    Extension(caller): Calling,
    Path(name): Path<String>,
    Extension(asked): Asked,
) -> Answer {
    let filter = asked.filter(&shapes::SERVICE)?;
    let (services, index) = consul.anything(&asked).await?;
    let view = |member: &Arc<Member>| {
        let all = visible(services, &caller.grant);
        let own = all.iter().flat_map(|all| all.iter()).filter(|it| *it.member == name);
        let own = views::services(own.map(|it| &*it.service), &filter);
        json!({"Node": node_view(&consul, member), "Services": own})
    };
    Ok(indexed(index, json(&members_of(&consul, &asked, Some(&name)).first().map(view).into())))
}

pub(super) async fn checks_of_node(
    State(consul): Shared,
    Extension(caller): Calling,
    Path(name): Path<String>,
    Extension(asked): Asked,
) -> Answer {
    checks_of_members(&consul, &caller.grant, &asked, Some(&name), "any".to_owned()).await
}

pub(super) async fn checks_in_state(
    State(consul): Shared,
    Extension(caller): Calling,
    Path(state): Path<String>,
    Extension(asked): Asked,
) -> Answer {
    // No check is ever unknown, but clients ask for it.
    if !["any", "passing", "warning", "critical", "unknown"].contains(&state.as_str()) {
        let detail = format!("{state:?} is not a state; use any, passing, warning or critical");
        return Err(Error::invalid(detail).into());
    }
    checks_of_members(&consul, &caller.grant, &asked, None, state).await
}

/// Answers with the checks of members and their instances. Each has the index of its service, because
/// Traefik's watch fires only if the body changes.
async fn checks_of_members(
    consul: &Consul,
    grant: &Grant,
    asked: &Parameters,
    name: Option<&str>,
    state: String,
) -> Answer {
    let filter = asked.filter(&shapes::CHECK)?;
    let (services, index) = consul.anything(asked).await?;
    let (all, services) = (visible(services, grant), services.clone());
    let mut places = BTreeMap::<_, Vec<_>>::new();
    for (service, instances) in all.iter().enumerate() {
        for (place, instance) in instances.iter().enumerate() {
            places.entry(Arc::clone(&instance.member)).or_default().push((service, place));
        }
    }
    let items = members_of(consul, asked, name).into_iter().flat_map(move |member| {
        let own = places.remove(member.name()).unwrap_or_default().into_iter();
        let mut own =
            own.map(|(service, place)| (&all[service][place], all[service].version())).peekable();
        let mut checks = match own.peek() {
            Some((instance, _)) => checks::of_its_node(instance, 1),
            None => {
                let listed = services.checks(member.name());
                checks::of_node(&member, listed.iter().flat_map(|it| it.of(None)))
            }
        };
        checks.extend(own.flat_map(|(instance, index)| checks::of_service(instance, index)));
        checks.retain(|check| state == "any" || check["Status"] == state);
        checks
    });
    Ok(indexed(index, list(items, filter)))
}

fn visible(services: &Services, grant: &Grant) -> Vec<Instances> {
    let all = services.all().into_iter();
    all.filter(|(name, _)| grant.sees(Resource::Service, name)).map(|(_, all)| all).collect()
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

pub(super) async fn members(State(consul): Shared, Extension(asked): Asked) -> Answer {
    let (members, filter) = (consul.agent.cluster.members(), asked.filter(&shapes::MEMBER)?);
    Ok(list(members.into_iter().map(move |it| views::member(&it, &consul.datacenter)), filter))
}
