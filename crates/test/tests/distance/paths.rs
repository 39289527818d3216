//! Path tests tell congestion from a firewall.

use std::future::pending;

use mingle::Config;
use mingle::monitoring::{Path, Paths};
use mingle_test::{World, for_seeds};
use tokio::task::spawn_local;

use crate::fleet::{Agent, SECOND, agents, link, settle};

/// Waits until the second host answers tests.
async fn prepare(world: &World, hosts: &[Agent]) {
    settle(world, hosts).await;
    hosts[1]
        .run(async |it| {
            let paths = Paths::open(&it.node);
            spawn_local(async move {
                pending::<()>().await;
                drop(paths);
            });
        })
        .await;
}

async fn test_path(hosts: &[Agent]) -> Path {
    hosts[0]
        .run(async |it| {
            let paths = Paths::open(&it.node);
            paths.test("host-1", 12 * SECOND).await
        })
        .await
}

#[test]
fn loss_and_delay_are_not_blamed_on_a_firewall_or_the_mtu() {
    for_seeds(0..20, |world| async move {
        let hosts = agents(&world, 2, Config::wan);
        let site = world.site(link(900, 512));
        site.add(&hosts[1..]);
        prepare(&world, &hosts).await;
        // Both queues are full.
        site.set_uplink(link(1900, 512).loss(0.3));
        let began = world.elapsed();
        let path = test_path(&hosts).await;
        assert!(matches!(path, Path::Open | Path::Congested), "{path:?}");
        assert!(world.elapsed() < began + 14 * SECOND);
    });
}

#[test]
fn blocked_packets_are_found_at_any_distance_and_quickly_on_a_lan() {
    for (round_trip_ms, seconds) in [(0, 2_u32), (900, 13)] {
        for_seeds(0..3, |world| async move {
            let hosts = agents(&world, 2, Config::wan);
            world.site(link(round_trip_ms, 100_000)).add(&hosts[1..]);
            prepare(&world, &hosts).await;
            world.cut_packets(&hosts[0], &hosts[1]).await;
            let began = world.elapsed();
            assert_eq!(test_path(&hosts).await, Path::PacketsLost);
            assert!(world.elapsed() < began + seconds * SECOND);
        });
    }
}
