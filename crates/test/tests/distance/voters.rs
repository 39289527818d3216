//! Voters that are far from each other.

use std::cell::RefCell;
use std::rc::Rc;

use mingle::Config;
use mingle_test::{for_seeds, for_seeds_exactly};

use crate::fleet::{Agent, MS, SECOND, acquire, agents, bootstrap, keep, link, saturate, settle};

async fn leader(hosts: &[Agent]) -> Option<usize> {
    for (index, host) in hosts.iter().enumerate() {
        if host.run(async |it| it.council.local().leads).await {
            return Some(index);
        }
    }
    None
}

#[test]
fn distant_voters_elect_keep_and_replace_a_leader() {
    for round_trip in [150, 400, 1000] {
        for_seeds(0..2, |world| async move {
            let mut hosts = agents(&world, 3, Config::wan);
            for host in &hosts {
                world.site(link(round_trip / 2, 4000)).add([host]);
            }
            bootstrap(&world, &hosts).await;
            let first = leader(&hosts).await.unwrap();
            let follower = &hosts[(first + 1) % 3];
            tokio::join!(keep(follower, acquire(follower, "job").await), async {
                for _ in 0..600 {
                    world.sleep(100 * MS).await;
                    assert_eq!(leader(&hosts).await, Some(first));
                }
            });
            hosts.remove(first).unplug().await;
            world.sleep(SECOND + 10 * round_trip * MS).await;
            assert!(leader(&hosts).await.is_some());
            keep(&hosts[0], acquire(&hosts[0], "job").await).await;
        });
    }
}

#[test]
fn locks_survive_when_the_links_between_voters_fill_up() {
    for (kbit, seeds) in [(256, 3), (4000, 1)] {
        for_seeds(0..seeds, |world| async move {
            let hosts = agents(&world, 3, Config::wan);
            for host in &hosts[1..] {
                world.site(link(60, kbit)).add([host]);
            }
            bootstrap(&world, &hosts).await;
            let (near, far) = (acquire(&hosts[0], "near").await, acquire(&hosts[1], "far").await);
            saturate(&hosts[0], &hosts[1]).await;
            saturate(&hosts[2], &hosts[0]).await;
            tokio::join!(keep(&hosts[0], near), keep(&hosts[1], far));
        });
    }
}

#[test]
fn a_snapshot_reaches_a_new_voter_over_a_slow_link() {
    for_seeds(0..1, |world| async move {
        let hosts = agents(&world, 2, Config::wan);
        let edge = world.site(link(100, 256));
        edge.add(&hosts[1..]);
        settle(&world, &hosts).await;
        let added = hosts[0].run(async |it| {
            it.council.create(["host-0"]).await.unwrap();
            let mut random = fastrand::Rng::with_seed(1);
            // The log is compacted after 500 entries.
            for number in 0..1600 {
                let value: String = (0..1000).map(|_| random.alphanumeric()).collect();
                let lock = it.council.lock(number.to_string()).ttl(3600 * SECOND).value(value);
                let _ = lock.await.unwrap().detach();
            }
            it.council.add_voter("host-1").await
        });
        added.await.unwrap();
        assert_eq!(hosts[1].run(async |it| it.council.local().holders).await, 1600);
        assert!(edge.bytes_received() < 2_500_000, "{}", edge.bytes_received());
    });
}

#[test]
fn failover_on_a_lan_takes_less_than_a_second() {
    let times = Rc::new(RefCell::new(Vec::new()));
    for_seeds_exactly(0..9, |world| {
        let times = Rc::clone(&times);
        async move {
            let hosts = agents(&world, 4, Config::lan);
            bootstrap(&world, &hosts).await;
            let _before = acquire(&hosts[3], "before").await;
            hosts[leader(&hosts).await.unwrap()].unplug().await;
            let began = world.elapsed();
            let _after = acquire(&hosts[3], "after").await;
            times.borrow_mut().push(world.elapsed().saturating_sub(began));
        }
    });
    let mut times = times.take();
    times.sort();
    assert!(times[times.len() / 2] < 550 * MS && times[times.len() - 1] < SECOND, "{times:?}");
}
