//! Members, services and checks in Consul's JSON.

use std::collections::BTreeMap;
use std::net::IpAddr;

use mingle::Member;
use mingle::serf::MemberStatus;
use mingle_services::{Doubt, Instance, Service, Status};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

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
        json!({
            "ID": node_id(name), "Node": name, "Address": ip, "Datacenter": datacenter,
            "TaggedAddresses": {"lan": ip, "wan": ip}, "Meta": tags,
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
    let address = service.address.map(|ip| ip.to_string()).unwrap_or_default();
    json!({
        "ID": service.id, "Service": service.spelling(), "Tags": service.tags, "Address": address,
        "Meta": BTreeMap::from_iter(service.meta.iter().cloned()),
        "Port": service.port, "EnableTagOverride": false,
        "Weights": {"Passing": service.weight, "Warning": 1},
    })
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

/// A check of a node or a service.
pub(super) struct Check<'a> {
    pub(super) node: &'a str,
    pub(super) id: String,
    pub(super) status: &'a str,
    pub(super) output: String,
    pub(super) service: Option<&'a Service>,
}

impl<'a> Check<'a> {
    fn serf(node: &'a str, status: Status, output: String) -> Self {
        Self { node, id: "serfHealth".to_owned(), status: status.as_str(), output, service: None }
    }

    /// Returns the check of an instance's member, as far as it counts for the instance.
    pub(super) fn of_its_member(instance: &'a Instance) -> Self {
        let doubt =
            instance.doubt.filter(|it| matches!(it, Doubt::Suspect | Doubt::Dead | Doubt::CutOff));
        let output = doubt.map_or_else(|| "its member is alive".to_owned(), |it| it.to_string());
        Self::serf(&instance.member, doubt.map_or(Status::Passing, Doubt::status), output)
    }

    /// Returns the check of a member that offers no service.
    pub(super) fn of_member(member: &'a Member) -> Self {
        let status = if member.state.is_live() { Status::Passing } else { Status::Critical };
        Self::serf(member.name(), status, format!("the member is {}", member.state))
    }

    /// Returns one check for all that an instance has. Their number and their output do not travel.
    pub(super) fn of_service(instance: &'a Instance) -> Self {
        let doubt = instance.doubt.filter(|it| matches!(it, Doubt::Leaving | Doubt::Outdated));
        let status = doubt.map_or(instance.reported, |it| instance.reported.max(it.status()));
        let (node, service) = (&*instance.member, &*instance.service);
        if status == Status::Draining {
            return Self::maintenance(node, service);
        }
        let output = format!("see \"mingle why --service {}\"", service.name);
        Self {
            node,
            id: format!("service:{}", service.id),
            status: status.as_str(),
            output,
            service: Some(service),
        }
    }

    pub(super) fn maintenance(node: &'a str, service: &'a Service) -> Self {
        let (id, output) =
            (format!("_service_maintenance:{}", service.id), "it is draining".to_owned());
        Self { node, id, status: Status::Critical.as_str(), output, service: Some(service) }
    }

    pub(super) fn view(&self, index: u64) -> Value {
        let Self { node, id, status, output, service } = self;
        let (service_id, name, tags) =
            service.map_or(("", "", &[][..]), |it| (&*it.id, it.spelling(), &*it.tags));
        json!({
            "Node": node, "CheckID": id, "Name": id, "Status": status, "Notes": "", "Output": output,
            "ServiceID": service_id, "ServiceName": name, "ServiceTags": tags,
            "CreateIndex": 1, "ModifyIndex": index,
        })
    }
}

/// Returns a member as `consul members` reads it.
pub(super) fn member(member: &Member, datacenter: &str) -> Value {
    let status =
        if member.is_leaving() { MemberStatus::Leaving } else { member.state.into() } as u8;
    let mut tags = member.tags();
    tags.extend(
        [("role", "node"), ("dc", datacenter)].map(|(key, it)| (key.to_owned(), it.to_owned())),
    );
    let (name, address) = (member.name(), member.address());
    json!({"Name": name, "Addr": address.ip(), "Port": address.port(), "Tags": tags, "Status": status})
}
