//! The metrics addresses of all agents, for Prometheus's service discovery.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use mingle::tags::HiddenTag;
use mingle::{Cluster, Member, State, placement};

use crate::api::services::TargetGroup;
use crate::exit::Failure;

/// The tag has a port if the agent listens on all addresses, and otherwise an IP and a port.
const TAG: &str = "metrics";

/// Tells the other members where this agent serves metrics.
pub async fn announce(cluster: &Cluster, address: SocketAddr) -> Result<(), Failure> {
    let value = if address.ip().is_unspecified() {
        address.port().to_string()
    } else {
        address.to_string()
    };
    let set = HiddenTag::new(TAG).set(cluster, Some(&value)).await;
    set.map_err(|error| Failure::Invalid(format!("--metrics needs room for a tag, but {error}")))
}

/// Lists the agents that serve metrics. Dead ones stay, so that Prometheus reports them as down.
pub async fn agents(cluster: &Cluster) -> Vec<TargetGroup> {
    // The members of a join appear one by one, and Prometheus would drop the missing ones.
    cluster.first_contact().await;
    let members = cluster.members().into_iter().filter(|member| member.state != State::Left);
    members.filter_map(|member| group(&member)).collect()
}

fn group(member: &Member) -> Option<TargetGroup> {
    let (value, ip) = (HiddenTag::new(TAG).of(member)?, member.address().ip());
    let address = value.parse().or_else(|_| value.parse().map(|port| SocketAddr::new(ip, port)));
    // To Prometheus, the loopback address of another machine would be its own.
    let address = address.ok().filter(|it| ip.is_loopback() || !it.ip().is_loopback())?;
    let tags = member.tags();
    let zone = placement::zone(&tags).map(|zone| ("__meta_mingle_zone", zone));
    let labels = [("instance", member.name()), ("__meta_mingle_member", member.name())];
    let labels = labels.into_iter().chain(zone).map(|(key, it)| (key.to_owned(), it.to_owned()));
    Some(TargetGroup { targets: vec![address.to_string()], labels: BTreeMap::from_iter(labels) })
}
