//! The file with the changes that requests have made to the services of this agent.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use crate::api::services::{Form, ServiceDefinition};
use crate::exit::Failure;
use crate::output;

const VERSION: u32 = 1;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Saved {
    version: u32,
    /// The services that requests have added.
    pub(super) services: Vec<ServiceDefinition>,
    /// The ids of the services that are drained, also of those from the settings.
    pub(super) drained: BTreeSet<String>,
    /// The ids of the services in Consul's form, and whether each of their checks follows redirects. mingle 0.3
    /// ignores this field, but no new one in a service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    consul: BTreeMap<String, Vec<bool>>,
}

impl Saved {
    pub(super) fn new(services: Vec<ServiceDefinition>, drained: BTreeSet<String>) -> Self {
        let note = |service: &ServiceDefinition| {
            (
                id_of(service),
                service.checks.iter().flatten().map(|check| check.follows_redirects).collect(),
            )
        };
        let consul = services.iter().filter(|it| it.form == Form::Consul).map(note).collect();
        Self { version: VERSION, services, drained, consul }
    }

    /// Reads the file. A missing one has no services.
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        let content = match fs::read(path) {
            Ok(content) => content,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            Err(error) => return Err(refusal(path, &output::reason(&error))),
        };
        let mut saved: Self =
            serde_json::from_slice(&content).map_err(|it| refusal(path, &it.to_string()))?;
        if saved.version != VERSION {
            return Err(refusal(path, "a newer version of mingle has written it"));
        }
        for service in &mut saved.services {
            let Some(redirects) = saved.consul.get(&id_of(service)) else { continue };
            service.form = Form::Consul;
            for (check, &follows) in service.checks.iter_mut().flatten().zip(redirects) {
                check.follows_redirects = follows;
            }
        }
        Ok(saved)
    }

    /// Returns the ids of the services that are not the same in both.
    pub(super) fn differences(&self, other: &Self) -> Vec<String> {
        let is_shared =
            |it: &&ServiceDefinition| self.services.contains(it) && other.services.contains(it);
        let defined = self.services.iter().chain(&other.services).filter(|it| !is_shared(it));
        let drained = self.drained.symmetric_difference(&other.drained).cloned();
        Vec::from_iter(BTreeSet::from_iter(defined.map(id_of).chain(drained)))
    }

    pub(super) fn write(&self, path: &Path) -> io::Result<()> {
        mingle::durable::replace(path, output::json(self).as_bytes())
    }
}

fn id_of(service: &ServiceDefinition) -> String {
    service.id.clone().unwrap_or_else(|| service.name.to_ascii_lowercase())
}

/// Returns the failure for a file whose services cannot be offered.
pub(super) fn refusal(path: &Path, why: &str) -> Failure {
    Failure::Invalid(format!(
        "the services in {path:?} can't be restored: {}; correct the file, or delete it and add them \
         again",
        output::printable(why)
    ))
}
