//! The file with the changes that requests have made to the services of this agent.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, io};

use mingle::durable;
use mingle_services::ConsulFields;
use serde::{Deserialize, Serialize};

use super::results::Results;
use crate::api::services::{CheckDefinition, ConsulCheck, Form, ServiceDefinition};
use crate::exit::Failure;
use crate::output;

const VERSION: u32 = 1;

#[derive(Default)]
pub(super) struct Saved {
    /// The services that requests have added.
    pub(super) services: Vec<ServiceDefinition>,
    /// The reasons of the services that are drained by their id, also of those from the settings.
    pub(super) drained: BTreeMap<String, String>,
    /// The checks of the node that requests have added.
    pub(super) node_checks: Vec<CheckDefinition>,
    /// The reason for the maintenance of the node.
    pub(super) maintenance: Option<String>,
}

/// The state that a restarting agent leaves with others. It travels as JSON, so that it can get new fields.
#[derive(Serialize, Deserialize)]
pub(super) struct Parcel {
    /// The content of the file `NAME.services`.
    pub(super) saved: String,
    pub(super) results: Results,
}

/// mingle 0.3 reads the first three fields. It ignores others here, but no new one in a service.
#[derive(Serialize, Deserialize)]
struct File {
    version: u32,
    services: Vec<ServiceDefinition>,
    drained: BTreeSet<String>,
    #[serde(flatten)]
    newer: Newer,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Newer {
    /// The services with which mingle 0.3 would refuse to start.
    newer_services: Vec<ServiceDefinition>,
    /// The other fields of the services in Consul's form and of their checks, by id.
    consul: BTreeMap<String, (ConsulFields, Vec<ConsulCheck>)>,
    reasons: BTreeMap<String, String>,
    node_checks: Vec<(CheckDefinition, ConsulCheck)>,
    maintenance: Option<String>,
}

impl Saved {
    /// Reads the file. A missing one has no services.
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        match fs::read(path) {
            Ok(content) => Self::parse(&content).map_err(|why| refusal(path, &why)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(refusal(path, &output::reason(&error))),
        }
    }

    pub(super) fn parse(content: &[u8]) -> Result<Self, String> {
        let File { version, mut services, drained, mut newer } =
            serde_json::from_slice(content).map_err(|it| it.to_string())?;
        if !durable::is_intact(content) {
            let why = "the file is corrupt, or was edited without removing its \"checksum\" line";
            return Err(why.to_owned());
        } else if version != VERSION {
            return Err("a newer version of mingle has written it".to_owned());
        }
        services.extend(newer.newer_services);
        for service in &mut services {
            let Some((fields, checks)) = newer.consul.remove(&id_of(service)) else { continue };
            (service.form, service.consul) = (Form::Consul, fields);
            service.checks.iter_mut().flatten().zip(checks).for_each(|(it, more)| it.consul = more);
        }
        let with_reason = |id: String| (id.clone(), newer.reasons.remove(&id).unwrap_or_default());
        let whole = |(check, consul)| CheckDefinition { consul, ..check };
        Ok(Self {
            services,
            drained: drained.into_iter().map(with_reason).collect(),
            node_checks: newer.node_checks.into_iter().map(whole).collect(),
            maintenance: newer.maintenance,
        })
    }

    /// Returns the ids of the services that are not the same in both, and a word for the node if that is not.
    pub(super) fn differences(&self, other: &Self) -> Vec<String> {
        let is_shared =
            |it: &&ServiceDefinition| self.services.contains(it) && other.services.contains(it);
        let defined = self.services.iter().chain(&other.services).filter(|it| !is_shared(it));
        let ids = self.drained.keys().chain(other.drained.keys());
        let drained = ids.filter(|&id| self.drained.get(id) != other.drained.get(id)).cloned();
        let is_same =
            self.node_checks == other.node_checks && self.maintenance == other.maintenance;
        let node = (!is_same).then(|| "(node)".to_owned());
        Vec::from_iter(BTreeSet::from_iter(defined.map(id_of).chain(drained).chain(node)))
    }

    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        durable::replace(path, self.text().as_bytes())
    }

    pub(super) fn text(&self) -> String {
        let fields = |service: &ServiceDefinition| {
            let checks = service.checks.iter().flatten().map(|check| check.consul.clone());
            (id_of(service), (service.consul.clone(), checks.collect()))
        };
        let (services, newer_services) = self.services.iter().cloned().partition(is_for_0_3);
        let newer = Newer {
            newer_services,
            consul: self.services.iter().filter(|it| it.form == Form::Consul).map(fields).collect(),
            reasons: self.drained.clone(),
            node_checks: self
                .node_checks
                .iter()
                .map(|it| (it.clone(), it.consul.clone()))
                .collect(),
            maintenance: self.maintenance.clone(),
        };
        let drained = self.drained.keys().cloned().collect();
        let file = File { version: VERSION, services, drained, newer };
        durable::with_checksum(&output::json(&file))
    }
}

fn is_for_0_3(service: &ServiceDefinition) -> bool {
    let checks = service.checks.as_deref().unwrap_or_default();
    service.address.as_ref().is_none_or(|it| it.parse::<std::net::IpAddr>().is_ok())
        && checks.len() <= 4
        && checks.iter().all(|check| check.grpc.is_none())
}

fn id_of(service: &ServiceDefinition) -> String {
    service.id.clone().unwrap_or_else(|| service.name.to_ascii_lowercase())
}

/// Returns the failure for a file whose services cannot be offered.
pub(super) fn refusal(path: &Path, why: &str) -> Failure {
    Failure::Invalid(format!(
        "the services in {path:?} can't be restored: {}; correct the settings or the file, or delete it \
         and add them again",
        output::printable(why)
    ))
}
