//! Converts instances to the types of the HTTP interface.

use std::collections::BTreeMap;

use mingle_services::{Doubt, Instance, Instances};

use crate::api::services::{InstanceView, TargetGroup};

/// The instances that a client wants.
#[derive(Clone)]
pub struct Filter {
    pub is_healthy: bool,
    pub tag: Option<String>,
    /// `true` if the client can use a host name. Those of mingle 0.3 expect an IP address.
    pub has_hosts: bool,
}

impl Filter {
    pub fn select<'a>(&self, all: &'a Instances) -> Vec<&'a Instance> {
        let is_wanted = |Instance { service, .. }: &Instance| {
            self.tag.as_ref().is_none_or(|tag| service.has_tag(tag))
                && (self.has_hosts || service.host_name().is_none())
        };
        if self.is_healthy {
            all.healthy_among(is_wanted).collect()
        } else {
            all.iter().filter(|it| is_wanted(it)).collect()
        }
    }
}

pub fn instance(instance: &Instance) -> InstanceView {
    let service = &instance.service;
    InstanceView {
        service: service.name.clone(),
        id: service.id.clone(),
        member: instance.member.to_string(),
        address: instance.endpoint().to_string(),
        status: instance.status().to_string(),
        reason: instance.doubt.map(|doubt| doubt.to_string()),
        last_known: instance.doubt == Some(Doubt::CutOff),
        weight: service.weight,
        tags: service.tags.clone(),
        meta: service.meta.iter().cloned().collect(),
        zone: mingle::placement::zone(&instance.member_tags).map(str::to_owned),
    }
}

pub fn target(instance: &Instance) -> TargetGroup {
    let service = &instance.service;
    let own = [
        ("service", service.name.clone()),
        ("id", service.id.clone()),
        ("member", instance.member.to_string()),
        ("status", instance.status().to_string()),
        // With commas at both ends, a regular expression finds a tag wherever it is.
        ("tags", format!(",{},", service.tags.join(","))),
    ];
    let prefixed = |prefix: &str, all: &BTreeMap<String, String>| {
        let word = |key: &str| key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        Vec::from_iter(
            all.iter().map(|(key, value)| (format!("{prefix}_{}", word(key)), value.clone())),
        )
    };
    let labels = own.into_iter().map(|(name, value)| (name.to_owned(), value));
    let labels = labels
        .chain(prefixed("meta", &service.meta.iter().cloned().collect()))
        .chain(prefixed("member_tag", &instance.member_tags));
    TargetGroup {
        targets: vec![instance.endpoint().to_string()],
        labels: labels.map(|(name, value)| (format!("__meta_mingle_{name}"), value)).collect(),
    }
}
