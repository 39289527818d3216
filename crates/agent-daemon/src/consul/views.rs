//! Members and services in Consul's JSON.

use std::collections::BTreeMap;
use std::net::IpAddr;

use mingle::Member;
use mingle::serf::MemberStatus;
use mingle_services::{Instance, Service};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::filter::Filter;

/// A member, which Consul calls a node.
pub(super) struct Node<'a> {
    pub(super) name: &'a str,
    pub(super) ip: IpAddr,
    pub(super) tags: &'a BTreeMap<String, String>,
}

impl<'a> Node<'a> {
    pub(super) fn of(instance: &'a Instance) -> Self {
        Self { name: &instance.member, ip: instance.member_ip, tags: &instance.member_tags }
    }

    pub(super) fn view(&self, datacenter: &str, index: u64) -> Value {
        let Self { name, ip, tags } = self;
        let tagged = ["lan", "wan"].into_iter().chain(tags_of(*ip)).map(|tag| (tag, ip));
        json!({
            "ID": node_id(name), "Node": name, "Address": ip, "Datacenter": datacenter,
            "TaggedAddresses": BTreeMap::from_iter(tagged), "Meta": tags,
            "CreateIndex": 1, "ModifyIndex": index,
        })
    }
}

/// Returns a UUID that is the same on all agents. Traefik keeps the health of instances under it.
pub(super) fn node_id(name: &str) -> String {
    let digest = Sha256::digest(name);
    let hex =
        format!("{:032x}", u128::from_be_bytes(*digest.first_chunk().expect("it has 32 bytes")));
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &hex[part]).join("-")
}

pub(super) fn service(service: &Service) -> Value {
    let (host, more) = (service.host_name(), service.consul_fields());
    let ip = service.address.filter(|_| host.is_none());
    let address = ip.map_or_else(|| host.unwrap_or_default().to_owned(), |ip| ip.to_string());
    let place = |address: &str, port| json!({"Address": address, "Port": port});
    let own = ip.into_iter().flat_map(tags_of).map(|tag| (tag, place(&address, service.port)));
    let given = more.tagged_addresses.iter().map(|(tag, it)| (&**tag, place(&it.0, it.1)));
    let tagged: Value = own.chain(given).collect();
    let mut view = json!({
        "ID": service.id, "Service": service.spelling(), "Tags": service.tags, "Address": address,
        "Meta": BTreeMap::from_iter(service.meta.iter().cloned()),
        "Port": service.port, "EnableTagOverride": more.enable_tag_override,
        "Weights": {"Passing": service.weight, "Warning": more.warning_weight.unwrap_or(service.weight)},
    });
    if tagged != json!({}) {
        view["TaggedAddresses"] = tagged;
    }
    view
}

/// Returns the selected services by their id.
pub(super) fn services<'a>(all: impl Iterator<Item = &'a Service>, filter: &Filter) -> Value {
    all.map(|it| (it.id.clone(), service(it))).filter(|(_, view)| filter.selects(view)).collect()
}

/// Returns the tags under which Consul repeats an IP address.
const fn tags_of(ip: IpAddr) -> [&'static str; 2] {
    if ip.is_ipv4() { ["lan_ipv4", "wan_ipv4"] } else { ["lan_ipv6", "wan_ipv6"] }
}

/// Returns an instance in the flat form of `catalog/service`.
pub(super) fn entry(instance: &Instance, datacenter: &str, index: u64) -> Value {
    let mut entry = Node::of(instance).view(datacenter, index);
    let fields = entry.as_object_mut().expect("a node is an object");
    let meta = fields.remove("Meta").unwrap_or_default();
    fields.insert("NodeMeta".to_owned(), meta);
    for (key, value) in service(&instance.service).as_object().into_iter().flatten() {
        let key = if key == "Service" { "Name" } else { key };
        fields.insert(format!("Service{key}"), value.clone());
    }
    entry
}

/// Returns a member as `consul members` reads it.
pub(super) fn member(member: &Member, datacenter: &str) -> Value {
    let status =
        if member.is_leaving() { MemberStatus::Leaving } else { member.state.into() } as u8;
    let mut tags = member.tags();
    tags.extend(
        // Without a build, `consul members` shows "< 0.3", which looks like a version of mingle.
        [("role", "node"), ("dc", datacenter), ("build", "mingle")]
            .map(|(key, it)| (key.to_owned(), it.to_owned())),
    );
    let (name, address) = (member.name(), member.address());
    json!({"Name": name, "Addr": address.ip(), "Port": address.port(), "Tags": tags, "Status": status})
}
