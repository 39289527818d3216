//! Failure detection with the default timing, in a simulated world.

use std::time::Duration;

use mingle::transport::MemoryNetwork;
use mingle::{Change, Cluster, Config, EventKind, State};
use mingle_test::{Host, for_seeds_exactly};

use crate::common::{Log, cluster, hosts_see_alive, simulated, stat, states};

const MINUTE: Duration = Duration::from_secs(60);

/// Returns `true` if any node has reported this change of any member.
fn has_happened(hosts: &[Host<Cluster>], change: Change) -> bool {
    let mut events = hosts.iter().flat_map(|host| host.output().history().events);
    events.any(|event| matches!(&event.kind, EventKind::Member(it) if it.change == change))
}

#[test]
fn ten_nodes_join_leave_and_fail() {
    for_seeds_exactly(0..1, |world| async move {
        let hosts = simulated(&world, 10, Config::lan()).await;
        let all_see = |name, state| {
            hosts[..8].iter().all(|host| states(&host.output()).get(name) == Some(&state))
        };
        let receipt = hosts[9].run(async |node| node.leave().await).await.unwrap();
        assert_eq!(receipt.confirmed.len(), 3);
        world.until("all see that host-9 has left", || all_see("host-9", State::Left)).await;
        hosts[9].kill().await;
        hosts[8].kill().await;
        world.until("all see that host-8 has failed", || all_see("host-8", State::Dead)).await;
        assert!(hosts_see_alive(&hosts[..8], 8));
    });
}

#[test]
fn helpers_prevent_an_accusation_if_only_one_link_is_broken() {
    for_seeds_exactly(0..3, |world| async move {
        let hosts = simulated(&world, 4, Config::lan()).await;
        world.cut(&hosts[0], &hosts[1]).await;
        world.sleep(MINUTE).await;
        assert!(stat(&hosts[0], "probes").await > 9);
        assert!(!has_happened(&hosts, Change::Suspected));
    });
}

#[test]
fn nodes_that_were_paused_do_not_declare_each_other_dead() {
    for_seeds_exactly(0..3, |world| async move {
        let hosts = simulated(&world, 5, Config::lan()).await;
        for host in &hosts {
            host.pause().await;
        }
        world.sleep(MINUTE).await;
        for host in &hosts {
            host.resume().await;
        }
        world.sleep(MINUTE / 2).await;
        for host in &hosts {
            assert!(stat(host, "late_wakeups").await >= 1);
            assert!(stat(host, "loop_lag_max_microseconds").await > 50_000_000);
        }
        assert!(hosts_see_alive(&hosts, 5));
        assert!(!has_happened(&hosts, Change::Failed));
    });
}

#[tokio::test(start_paused = true)]
async fn a_node_outside_of_a_world_follows_the_paused_clock_of_tokio() {
    let nodes = cluster(&MemoryNetwork::new(), 2).await;
    nodes[1].stop().await;
    tokio::time::sleep(MINUTE).await;
    assert!(nodes[0].uptime() >= MINUTE);
    assert_eq!(states(&nodes[0])["node-2"], State::Dead);
}

#[tokio::test]
async fn a_node_warns_once_if_the_clock_of_tokio_is_paused_after_its_start() {
    let mut log = Log::start("mingle=warn");
    let nodes = cluster(&MemoryNetwork::new(), 2).await;
    tokio::time::pause();
    tokio::time::sleep(MINUTE).await;
    assert!(nodes[0].uptime() < MINUTE);
    let warnings = log.take().into_iter().filter(|line| line.contains("clock was paused"));
    assert_eq!(warnings.count(), nodes.len());
}
