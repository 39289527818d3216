//! No healthy instance vanishes.

use std::collections::BTreeSet;
use std::rc::Rc;

use mingle::State;
use mingle_services::{Error, Service, Services, Status};
use mingle_test::World;

use super::{HOSTS, Hosts, Member};

pub(super) async fn offer(services: &Services) -> Result<(), Error> {
    services.offer(Service::new("web", 80), Status::Passing)?;
    services.announced().await
}

/// Checks that an instance stays in the list while its member lives, also across restarts of that.
pub(super) async fn watch(member: Rc<Member>) {
    let (mut watch, mut known) = (member.services.watch("web"), BTreeSet::new());
    while let Some(instances) = watch.next().await {
        let listed: BTreeSet<_> =
            instances.iter().map(|instance| instance.member.clone()).collect();
        for name in known.difference(&listed) {
            let state = member.node.member(name).map(|member| member.state);
            assert!(!state.is_some_and(State::is_live), "the instance on {name} has vanished");
        }
        known = listed;
    }
}

pub(super) async fn check(world: &World, hosts: &Hosts) {
    let lists_all =
        |member: &Rc<Member>| member.services.instances("web").healthy().count() == HOSTS;
    world.until("all instances are healthy", || hosts.iter().all(|host| host.is(lists_all))).await;
}
