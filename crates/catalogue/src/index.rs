//! The instances by the name of their service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::{Instance, Instances};

#[derive(Debug)]
pub(crate) struct Index {
    services: BTreeMap<Arc<str>, Instances>,
    /// The version of the last change.
    version: u64,
    /// The version of the last change of the number of instances, their tags, or their members' tags.
    pub(crate) tags_version: u64,
    /// The instances of all unknown names. Their version is that of the last removal of a name, so
    /// that the version of a service never falls.
    none: Instances,
    changed: BTreeSet<Arc<str>>,
}

impl Index {
    pub(crate) fn new(version: u64) -> Self {
        let none = Instances { all: Arc::default(), version };
        Self {
            services: BTreeMap::new(),
            version,
            tags_version: version,
            none,
            changed: BTreeSet::new(),
        }
    }

    pub(crate) const fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn get(&self, name: &str) -> &Instances {
        self.services.get(name).unwrap_or(&self.none)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Instances)> {
        self.services.iter()
    }

    pub(crate) fn take_changed(&mut self) -> BTreeSet<Arc<str>> {
        std::mem::take(&mut self.changed)
    }

    /// Replaces the instances that one member has of one service.
    pub(crate) fn replace(&mut self, name: &str, member: &str, mut new: Vec<Instance>) {
        new.sort_by(|one, other| one.service.id.cmp(&other.service.id));
        let known = self.get(name);
        let start = known.partition_point(|instance| *instance.member < *member);
        let end = known.partition_point(|instance| *instance.member <= *member);
        if known[start..end] == new {
            return;
        }
        let keeps_tags = known[start..end].iter().map(tags).eq(new.iter().map(tags));
        self.version += 1;
        if !keeps_tags {
            self.tags_version = self.version;
        }
        let name = Arc::<str>::from(name);
        let known = self.services.entry(Arc::clone(&name)).or_insert_with(|| self.none.clone());
        // This copies the list only while a reader still has it.
        Arc::make_mut(&mut known.all).splice(start..end, new);
        known.version = self.version;
        if known.is_empty() {
            self.services.remove(&name);
            self.none.version = self.version;
        }
        self.changed.insert(name);
    }
}

fn tags(instance: &Instance) -> (&str, &[String], &BTreeMap<String, String>) {
    (instance.service.spelling(), &instance.service.tags, &instance.member_tags)
}
