//! The instances by the name of their service.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use crate::{Instance, Instances};

#[derive(Debug)]
pub(crate) struct Index {
    services: BTreeMap<Arc<str>, Entry>,
    /// The version of the last change.
    version: u64,
    /// The version of the last change of the number of instances, their tags, or their members' tags.
    pub(crate) tags_version: u64,
    /// The instances of all unknown names. Their version is that of the last removal of a name, so
    /// that the version of a service never falls.
    none: Entry,
    changed: BTreeSet<Arc<str>>,
}

impl Index {
    pub(crate) fn new(version: u64) -> Self {
        let none = Entry { all: Instances { all: Arc::default(), version }, with_ip: None };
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

    pub(crate) fn get(&self, name: &str) -> &Entry {
        self.services.get(name).unwrap_or(&self.none)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Entry)> {
        self.services.iter()
    }

    pub(crate) fn take_changed(&mut self) -> BTreeSet<Arc<str>> {
        std::mem::take(&mut self.changed)
    }

    /// Raises the version for a change that may concern no instance.
    pub(crate) const fn note_change(&mut self) {
        self.version += 1;
    }

    /// Replaces the instances that one member has of one service.
    pub(crate) fn replace(&mut self, name: &str, member: &str, mut new: Vec<Instance>) {
        new.sort_by(|one, other| one.service.id.cmp(&other.service.id));
        let known = &self.get(name).all;
        let old = &known[places(known, member)];
        if old == new {
            return;
        }
        let keeps_tags = old.iter().map(tags).eq(new.iter().map(tags));
        self.version += 1;
        if !keeps_tags {
            self.tags_version = self.version;
        }
        let name = Arc::<str>::from(name);
        let entry = self.services.entry(Arc::clone(&name)).or_insert_with(|| self.none.clone());
        entry.replace(member, new, self.version);
        if entry.all.is_empty() {
            self.services.remove(&name);
            self.none.all.version = self.version;
        }
        self.changed.insert(name);
    }
}

/// The instances of one service.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) all: Instances,
    /// Those without a host name, while some have one.
    with_ip: Option<Instances>,
}

impl Entry {
    pub(crate) fn with_ip(&self) -> &Instances {
        self.with_ip.as_ref().unwrap_or(&self.all)
    }

    fn replace(&mut self, member: &str, new: Vec<Instance>, version: u64) {
        let has_ip = |instance: &&Instance| instance.service.host_name().is_none();
        if self.with_ip.is_some() || !new.iter().all(|it| has_ip(&it)) {
            let with_ip = self.with_ip.get_or_insert_with(|| self.all.clone());
            splice(with_ip, member, new.iter().filter(has_ip).cloned().collect(), version);
        }
        splice(&mut self.all, member, new, version);
        self.with_ip.take_if(|with_ip| with_ip.len() == self.all.len());
    }
}

fn splice(known: &mut Instances, member: &str, new: Vec<Instance>, version: u64) {
    let places = places(known, member);
    if known[places.clone()] != new {
        // This copies the list only while a reader still has it.
        Arc::make_mut(&mut known.all).splice(places, new);
        known.version = version;
    }
}

fn places(known: &[Instance], member: &str) -> Range<usize> {
    known.partition_point(|it| *it.member < *member)
        ..known.partition_point(|it| *it.member <= *member)
}

fn tags(instance: &Instance) -> (&str, &[String], &BTreeMap<String, String>) {
    (instance.service.spelling(), &instance.service.tags, &instance.member_tags)
}
