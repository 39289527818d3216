//! Leaving, the census, key rotation and service discovery behind the worst supported link.

use mingle::join::Census;
use mingle::serf::{KeyReport, Serf};
use mingle::{Config, Item, Keyring, State};
use mingle_services::{Service, Services, Status};
use mingle_test::{World, for_seeds};
use tokio::task::spawn_local;

use crate::fleet::{Agent, PROFILES, Program, SECOND, agents, key, link, saturate, settle};

/// Returns three hosts, the last of which is behind a saturated link.
async fn congested(world: &World) -> Vec<Agent> {
    let hosts = agents(world, 3, Config::wan);
    world.site(link(1000, 256)).add(&hosts[2..]);
    settle(world, &hosts).await;
    saturate(&hosts[0], &hosts[2]).await;
    world.sleep(10 * SECOND).await;
    hosts
}

async fn leave(world: &World, hosts: &[Agent]) {
    hosts[2].run(async |it| it.node.leave().await).await.unwrap();
    let has_left = |it: &Program| it.node.member("host-2").unwrap().state == State::Left;
    world.until("it has left", || hosts.iter().all(|host| host.is(has_left))).await;
}

#[test]
fn a_distant_member_leaves_gracefully() {
    for_seeds(0..3, |world| async move { leave(&world, &congested(&world).await).await });
    for profile in PROFILES {
        for_seeds(0..3, |world| async move {
            let hosts = agents(&world, 3, profile);
            world.site(link(1000, 256)).add(&hosts[2..]);
            settle(&world, &hosts).await;
            leave(&world, &hosts).await;
        });
    }
}

#[test]
fn the_census_of_a_distant_newcomer_includes_members_that_are_down() {
    for_seeds(0..3, |world| async move {
        let hosts = agents(&world, 2, Config::wan);
        settle(&world, &hosts).await;
        hosts[1].kill().await;
        world.sleep(200 * SECOND).await;
        let _serf = hosts[0].run(async |it| Serf::open(&it.node)).await;
        let far = agents(&world, 1, Config::wan);
        world.site(link(1000, 256)).add(&far);
        let census = far[0].run(async |it| Census::take(&it.node).await).await.unwrap();
        assert_eq!(Vec::from_iter(census.missing()), ["host-1"]);
    });
}

fn serve_keys(program: &Program) -> Serf {
    let (node, serf) = (program.node.clone(), Serf::open(&program.node));
    let mut queries = serf.key_queries();
    spawn_local(async move {
        while let Some(Item::Item(query)) = queries.next().await {
            let mut keyring = Keyring::new(node.list_keys());
            query.request().apply(&mut keyring).unwrap();
            node.set_keyring(keyring).unwrap();
            query.answer(&Ok(KeyReport { keys: node.list_keys(), warning: None }));
        }
    });
    serf
}

#[test]
fn keys_rotate_over_a_saturated_link() {
    for_seeds(0..3, |world| async move {
        let (hosts, mut serfs) = (congested(&world).await, Vec::new());
        for host in &hosts {
            serfs.push(host.run(async |it| serve_keys(it)).await);
        }
        let serf = serfs[1].clone();
        let rotated = hosts[1].run(async move |_| {
            let mut rotation = serf.rotate(key(2));
            while rotation.next().await.unwrap().is_some() {}
        });
        rotated.await;
        assert!(hosts.iter().all(|host| host.is(|it| it.node.list_keys() == [key(2)])));
    });
}

#[test]
fn large_service_definitions_arrive_over_a_saturated_link() {
    for_seeds(0..3, |world| async move {
        let hosts = congested(&world).await;
        let owner = hosts[1].run(async |it| {
            let (services, mut random) = (Services::open(&it.node), fastrand::Rng::with_seed(1));
            for port in 1..=50 {
                let mut service = Service::new("web", port).id(port.to_string());
                for name in ["a", "b", "c", "d", "e"] {
                    let value: String = (0..200).map(|_| random.alphanumeric()).collect();
                    service = service.meta(name, value);
                }
                services.offer(service, Status::Passing).unwrap();
            }
            services
        });
        let (_owner, began) = (owner.await, world.elapsed());
        let far = hosts[2].run(async |it| Services::open(&it.node)).await;
        world.until("they have arrived", || far.instances("web").healthy().count() == 50).await;
        assert!(world.elapsed() < began + 60 * SECOND);
    });
}
