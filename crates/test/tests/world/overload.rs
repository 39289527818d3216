//! Slow members cause little more work than fast ones, so an overload ends when its cause ends.

use std::time::Duration;

use mingle::{Cluster, State};
use mingle_services::{Service, Services, Status};
use mingle_store::Store;
use mingle_test::{Host, Machine, World, for_seeds};

use crate::SECOND;

const HOSTS: usize = 20;
const MINUTE: Duration = Duration::from_secs(60);

struct Member {
    node: Cluster,
    store: Store,
    services: Services,
}

async fn program(host: Machine) -> anyhow::Result<Member> {
    let node = host.builder().state("/state").start().await?;
    let (services, store) = (Services::open(&node), Store::open(&node, "test").await?);
    services.offer(Service::new("web", 80).id(format!("web-{}", host.index())), Status::Passing)?;
    Ok(Member { node, store, services })
}

fn knows_all(member: &Member) -> bool {
    member.services.instances("web").healthy().count() == HOSTS
}

/// Returns the sum of these counters of all hosts.
async fn sum(hosts: &[Host<Member>], names: &'static [&str]) -> u64 {
    let mut sum = 0;
    for host in hosts {
        let stats = host.run(async |member| member.node.stats().await).await;
        sum += names.iter().map(|name| stats.get(name).unwrap()).sum::<u64>();
    }
    sum
}

async fn bytes(hosts: &[Host<Member>]) -> u64 {
    sum(hosts, &["datagram_bytes_out", "stream_bytes_out"]).await
}

/// Lets the hosts share one processor: a random one runs for a moment. A host waits for 0.5 s on average.
async fn overload(world: &World, hosts: &[Host<Member>], time: Duration) {
    let end = world.elapsed() + time;
    for host in hosts {
        host.pause().await;
    }
    while world.elapsed() < end {
        let host = &hosts[usize::try_from(world.random(0..hosts.len() as u64)).unwrap()];
        host.resume().await;
        host.pause().await;
        world.sleep(SECOND / 44).await;
    }
    for host in hosts {
        host.resume().await;
    }
}

async fn start(world: &World) -> Vec<Host<Member>> {
    let hosts = world.hosts(HOSTS, program);
    world.until("all know all", || hosts.iter().all(|host| host.is(knows_all))).await;
    hosts[0].run(async |member| member.store.put("key", "value").await).await.unwrap();
    world.sleep(10 * SECOND).await;
    hosts
}

/// Restarts all hosts. Returns the bytes that they send `meanwhile`, and those of a later time at rest.
async fn restart(world: &World, hosts: &[Host<Member>], meanwhile: impl Future) -> [u64; 2] {
    for host in hosts {
        host.kill().await;
    }
    for host in hosts {
        host.restart().await;
    }
    meanwhile.await;
    assert!(hosts.iter().all(|host| host.is(knows_all)));
    let first = bytes(hosts).await;
    world.sleep(20 * SECOND).await;
    let settled = bytes(hosts).await;
    world.sleep(20 * SECOND).await;
    [first, bytes(hosts).await - settled]
}

#[test]
fn a_restart_of_all_costs_little_more_on_a_slow_machine() {
    for_seeds(0..2, |world| async move {
        let hosts = start(&world).await;
        let fast = restart(&world, &hosts, world.sleep(MINUTE)).await;
        let slow = restart(&world, &hosts, overload(&world, &hosts, MINUTE)).await;
        assert!(slow[0] < fast[0] * 2 && slow[1] < fast[1] * 5 / 4, "{slow:?} against {fast:?}");
        assert!(
            sum(&hosts, &["suspicions_raised"]).await < HOSTS as u64,
            "slow members accuse each other"
        );
    });
}

#[test]
fn the_members_do_not_all_dial_a_new_one_for_its_services() {
    const OTHERS: usize = 3 * HOSTS;
    for_seeds(0..2, |world| async move {
        let knows = |all| move |member: &Member| member.services.instances("web").len() == all;
        let hosts = world.hosts(OTHERS, program);
        world.until("all know all", || hosts.iter().all(|host| host.is(knows(OTHERS)))).await;
        world.sleep(10 * SECOND).await;
        let new = world.hosts(1, program);
        world.sleep(3 * SECOND).await;
        assert!(hosts.iter().all(|host| host.is(knows(OTHERS + 1))));
        let dials = sum(&new, &["streams_accepted"]).await;
        assert!(dials < OTHERS as u64 / 3, "{dials} members have dialled it");
    });
}

/// Fails and mends the checks of all hosts again and again. Returns the broadcasts that this causes.
async fn flap(world: &World, hosts: &[Host<Member>], meanwhile: impl Future) -> u64 {
    const BROADCASTS: &[&str] = &["broadcasts_received", "broadcasts_rerouted"];
    let before = sum(hosts, BROADCASTS).await;
    for (index, host) in hosts.iter().enumerate() {
        host.run(async move |member| {
            let services = member.services.clone();
            tokio::spawn(async move {
                for status in [Status::Critical, Status::Passing].repeat(4) {
                    tokio::time::sleep(MINUTE / 9).await;
                    services.set_status(&format!("web-{index}"), status).unwrap();
                }
            });
        })
        .await;
    }
    meanwhile.await;
    world.sleep(20 * SECOND).await;
    assert!(hosts.iter().all(|host| host.is(knows_all)));
    sum(hosts, BROADCASTS).await - before
}

#[test]
fn slow_members_do_not_multiply_the_broadcasts_of_failing_checks() {
    for_seeds(0..2, |world| async move {
        let hosts = start(&world).await;
        let fast = flap(&world, &hosts, world.sleep(MINUTE)).await;
        let slow = flap(&world, &hosts, overload(&world, &hosts, MINUTE)).await;
        assert!(slow < fast * 5 / 4, "{slow} broadcasts against {fast}");
    });
}

#[test]
fn overloaded_members_still_notice_a_power_cut() {
    for_seeds(0..2, |world| async move {
        let hosts = start(&world).await;
        overload(&world, &hosts, 20 * SECOND).await;
        hosts[0].power_cut().await;
        // Starved nodes wait six times the usual 5 s, and their own delays do not count.
        overload(&world, &hosts[1..], 2 * MINUTE).await;
        let name = hosts[0].name();
        let has_noticed = |member: &Member| member.node.member(&name).unwrap().state == State::Dead;
        assert!(hosts[1..].iter().all(|host| host.is(has_noticed)));
    });
}

/// Lets the hosts run for a tenth of each period, like containers at their CPU limit.
async fn throttle(world: &World, hosts: &[Host<Member>], period: Duration, time: Duration) {
    let end = world.elapsed() + time;
    while world.elapsed() < end {
        for host in hosts {
            host.pause().await;
        }
        world.sleep(period * 9 / 10).await;
        for host in hosts {
            host.resume().await;
        }
        world.sleep(period / 10).await;
    }
}

#[test]
fn a_throttled_third_stays_alive_and_adds_little_traffic() {
    for_seeds(0..1, |world| async move {
        let hosts = start(&world).await;
        let fast = restart(&world, &hosts, world.sleep(MINUTE)).await;
        for period in [SECOND / 10, SECOND] {
            let third = &hosts[HOSTS * 2 / 3..];
            let slow = restart(&world, &hosts, throttle(&world, third, period, MINUTE)).await;
            assert!(
                slow[0] < fast[0] * 2 && slow[1] < fast[1] * 5 / 4,
                "{slow:?} against {fast:?}"
            );
            assert_eq!(sum(&hosts, &["deads_received"]).await, 0, "period of {period:?}");
        }
    });
}

#[test]
fn members_that_start_together_fetch_their_definitions_within_three_seconds() {
    const ALL: usize = 3 * HOSTS;
    for_seeds(0..2, |world| async move {
        world.set_delay(SECOND / 200..=SECOND / 50);
        let mut hosts = Vec::new();
        for _ in 0..ALL {
            hosts.extend(world.hosts(1, program));
            world.sleep(SECOND / 30).await;
        }
        world.sleep(3 * SECOND).await;
        let counters = || hosts.iter().map(|host| host.output().services.counters());
        assert_eq!(counters().map(|it| it.missing).sum::<usize>(), 0);
        let knows = |member: &Member| member.services.instances("web").len() == ALL;
        world.until("all know all", || hosts.iter().all(|host| host.is(knows))).await;
        let requests: u64 = counters().map(|it| it.fetches).sum();
        assert!(requests < 14 * ALL as u64, "{requests} requests");
    });
}
