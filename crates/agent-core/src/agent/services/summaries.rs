//! The list of services. All its watchers wake at each change, so they share the work of counting.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use mingle::sync::lock;
use mingle_services::{Doubt, Instance, Instances, Services, Status};

use crate::api::services::ServiceView;

/// The summaries that were read last, by the name of their service.
#[derive(Default)]
pub(super) struct Summaries(Mutex<BTreeMap<Arc<str>, Arc<Summary>>>);

/// One service, without its instances.
pub struct Summary {
    version: u64,
    pub view: ServiceView,
    /// The result of [`tags_by_spelling`] for all instances.
    pub spellings: Vec<(String, Vec<String>)>,
}

impl Summaries {
    /// Returns the summaries of all services. It computes only those whose instances have changed.
    pub(super) fn of(&self, services: &Services) -> Vec<Arc<Summary>> {
        let mut known = lock(&self.0);
        let current = |(name, all): (Arc<str>, Instances)| {
            let kept = known.get(&name).filter(|summary| summary.version == all.version());
            let summary = kept.cloned().unwrap_or_else(|| Arc::new(Summary::new(&name, &all)));
            (name, summary)
        };
        *known = services.all().into_iter().map(current).collect();
        known.values().cloned().collect()
    }
}

impl Summary {
    fn new(name: &str, all: &Instances) -> Self {
        let count = |status| all.iter().filter(|it| it.status() == status).count();
        let [passing, warning, draining, critical] = Status::ALL.map(count);
        let last_known = all.iter().filter(|it| it.doubt == Some(Doubt::CutOff)).count();
        let spellings = tags_by_spelling(all.iter());
        let tags = BTreeSet::from_iter(spellings.iter().flat_map(|(_, tags)| tags));
        let (name, tags) = (name.to_owned(), tags.into_iter().cloned().collect());
        let view = ServiceView { name, passing, warning, draining, critical, last_known, tags };
        Self { version: all.version(), view, spellings }
    }
}

/// Returns each spelling of a service's name, with the tags of the instances that use it.
pub fn tags_by_spelling<'a>(
    instances: impl Iterator<Item = &'a Instance>,
) -> Vec<(String, Vec<String>)> {
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    for Instance { service, .. } in instances {
        all.entry(service.spelling()).or_default().extend(&service.tags);
    }
    all.into_iter()
        .map(|(name, tags)| (name.to_owned(), tags.into_iter().cloned().collect()))
        .collect()
}

#[cfg(test)]
mod tests {
    use mingle::Cluster;
    use mingle::transport::MemoryNetwork;
    use mingle_services::Service;

    use super::*;

    #[tokio::test]
    async fn only_a_service_that_has_changed_is_counted_again() {
        let transport = MemoryNetwork::new().transport(([10, 0, 0, 1], 7946).into()).unwrap();
        let services = Services::open(&Cluster::builder("a").start_on(transport).unwrap());
        for name in ["db", "mail", "web"] {
            services.offer(Service::new(name, 80), Status::Passing).unwrap();
        }
        let summaries = Summaries::default();
        let before = summaries.of(&services);
        services.withdraw("mail").unwrap();
        services.set_status("web", Status::Critical).unwrap();
        let [db, web] = &summaries.of(&services)[..] else { panic!("two are left") };
        assert!(Arc::ptr_eq(db, &before[0]));
        assert_eq!((web.view.passing, web.view.critical), (0, 1));
    }
}
