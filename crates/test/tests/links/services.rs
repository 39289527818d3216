//! Clients prefer the instances on members that they reach.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use mingle::Cluster;
use mingle_services::tower::Change;
use mingle_services::{Service, Status};
use mingle_test::{Cut, World, for_seeds};
use tokio::time::timeout;

use crate::fleet::{Program, SECOND, Server, start};

fn picked(client: &Server) -> BTreeSet<String> {
    (0..50).map(|_| client.output().services.pick("web").unwrap().member.to_string()).collect()
}

#[test]
fn picks_and_balancers_avoid_unreachable_members_while_half_remain() {
    for_seeds(0..3, |world| async move {
        let hosts = start(&world, 7, |it| it).await;
        let (servers, client) = (&hosts[2..6], &hosts[6]);
        let names = |hosts: &[Server]| BTreeSet::from_iter(hosts.iter().map(Server::name));
        for server in servers {
            server
                .run(async |it| {
                    it.services.offer(Service::new("web", 80), Status::Passing).unwrap();
                })
                .await;
        }
        world.sleep(5 * SECOND).await;
        let is_degraded = |server: &Server| {
            client.is(|it| it.node.member(&server.name()).unwrap().degraded().is_some())
        };

        // Lost packets alone say nothing about the service.
        let _outage = world.outage([client], [&servers[3]], Cut::Packets);
        world.until("it has noticed", || is_degraded(&servers[3])).await;
        world.sleep(2 * SECOND).await;
        assert_eq!(picked(client), names(servers));

        let mut balancer = client.run(async |it| it.services.discover("web", |_| ())).await;
        let _outage = world.outage([client], &servers[..2], Cut::Partition);
        world.until("it has noticed", || servers[..2].iter().all(is_degraded)).await;
        let follow = async move |_: &Program| {
            let mut members = BTreeSet::new();
            let all = async {
                loop {
                    match balancer.next().await.unwrap().unwrap() {
                        Change::Insert(key, ()) => members.insert(key.member.to_string()),
                        Change::Remove(key) => members.remove(&*key.member),
                    };
                }
            };
            let _ = timeout(2 * SECOND, all).await;
            members
        };
        assert_eq!(client.run(follow).await, names(&servers[2..]));
        assert_eq!(picked(client), names(&servers[2..]));
        assert_eq!(client.output().services.instances("web").healthy().count(), 4);

        let outage = world.outage([client], [&servers[2]], Cut::Partition);
        world.until("it uses all again", || picked(client) == names(servers)).await;
        drop(outage);
        world.until("one has returned", || picked(client) == names(&servers[2..])).await;
    });
}

/// With `MINGLE_TESTS=long` and `--nocapture`, it prints the figures of the manual.
#[test]
fn an_unused_link_is_found_within_two_rounds_of_probes() {
    let is_long = std::env::var("MINGLE_TESTS").is_ok_and(|it| it == "long");
    let (sizes, seeds) = if is_long { (&[5, 10, 30, 100][..], 21) } else { (&[10][..], 3) };
    for &size in sizes {
        let times = Rc::new(RefCell::new(Vec::new()));
        for_seeds(0..seeds, |world| notice(world, size, Rc::clone(&times)));
        let mut times = times.take();
        times.sort_unstable();
        println!("{size} members: median {:?}, longest {:?}", times[times.len() / 2], times.last());
    }
}

async fn notice(world: World, size: u32, times: Rc<RefCell<Vec<Duration>>>) {
    let limit = (10 * size + 10) * SECOND;
    world.set_time_limit(2 * limit);
    let hosts = world.hosts(size as usize, |host| {
        host.adapt(Cluster::builder(host.name())).seeds(["host-0"]).start()
    });
    world.sleep(u32::try_from(world.random(20..40)).unwrap() * SECOND).await;
    let client = usize::try_from(world.random(1..u64::from(size))).unwrap();
    let (client, began) = (&hosts[client], world.elapsed());
    let _outage = world.outage([client], [&hosts[0]], Cut::Partition);
    while client.output().unreachable().borrow().is_empty() {
        assert!(world.elapsed() - began <= limit);
        world.sleep(SECOND / 10).await;
    }
    times.borrow_mut().push(world.elapsed() - began);
}
