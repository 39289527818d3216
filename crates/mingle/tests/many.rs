//! Runs 10 and 50 real nodes with the default timing for up to half a minute.
//!
//! These tests need the process for themselves, because load from other tests would make nodes miss
//! their deadlines.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use mingle::{Cause, Change, Cluster, Config, EventKind, Events, MemberChange, State};

/// The changes that any node has seen, except for joins and updates.
type Seen = Arc<Mutex<Vec<MemberChange>>>;

/// Returns the time during which no node joins, leaves or fails.
fn steady() -> Duration {
    let is_long = std::env::var_os("MINGLE_TESTS").is_some_and(|value| value == "long");
    Duration::from_secs(if is_long { 20 } else { 10 })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_nodes_agree_and_only_report_the_stopped_ones_as_failed() {
    run(10).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fifty_nodes_agree_and_only_report_the_stopped_ones_as_failed() {
    run(50).await;
}

async fn run(size: usize) {
    let seen = Seen::default();
    let mut nodes: Vec<Cluster> = Vec::new();
    let mut collectors = Vec::new();
    for n in 0..size {
        let node = Cluster::builder(format!("node-{n}"))
            .bind("127.0.0.1:0")
            .config(Config::lan())
            .start()
            .await
            .unwrap();
        collectors.push(tokio::spawn(collect(node.events(), Arc::clone(&seen))));
        if let Some(first) = nodes.first() {
            let report = node.join([first.local_addr()]).await;
            assert!(report.succeeded(), "{report}");
        }
        nodes.push(node);
    }
    wait_for_agreement(&nodes).await;

    tokio::time::sleep(steady()).await;
    wait_for_agreement(&nodes).await;
    let undisturbed = std::mem::take(&mut *seen.lock().unwrap());
    check_accusations(&nodes, &undisturbed).await;

    let stopped: BTreeSet<String> = nodes.drain(..3).map(stop_without_leaving).collect();
    let deadline = Instant::now() + Duration::from_secs(50);
    while !nodes.iter().all(|node| dead(node) == stopped) {
        assert!(Instant::now() < deadline, "some views do not have exactly {stopped:?} as dead");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let failed: BTreeSet<String> = seen
        .lock()
        .unwrap()
        .iter()
        .filter(|change| change.change == Change::Failed)
        .map(|change| change.member.name().to_owned())
        .collect();
    assert_eq!(failed, stopped, "a live node was declared dead");
    for node in &nodes {
        node.stop().await;
    }
    for collector in collectors {
        collector.await.unwrap();
    }
}

/// Stops a node in the background, and returns its name.
fn stop_without_leaving(node: Cluster) -> String {
    let name = node.name().to_owned();
    tokio::spawn(async move { node.stop().await });
    name
}

async fn collect(mut events: Events, seen: Seen) {
    while let Some(event) = events.next().await {
        match event.kind {
            EventKind::Member(change) => match change.change {
                Change::Joined | Change::Updated | Change::Renewed => {}
                Change::Suspected
                | Change::Recovered
                | Change::Failed
                | Change::Left
                | Change::Reaped => seen.lock().unwrap().push(change),
            },
            EventKind::Gap { missed } => panic!("{missed} events were missed"),
            _ => {}
        }
    }
}

/// Waits until all nodes see each other alive and have the same view.
///
/// Gossip usually achieves that within a second. In about one of 25 clusters of 50 nodes it does
/// not reach every node, even without packet loss. The next push/pull then closes the gap.
async fn wait_for_agreement(nodes: &[Cluster]) {
    let limit = 2 * Config::lan().push_pull_interval;
    let deadline = Instant::now() + limit;
    loop {
        let mut fingerprints = BTreeSet::new();
        for node in nodes {
            fingerprints.insert(node.stats().await.get("view_fingerprint"));
        }
        let sees_all = |node: &Cluster| alive(node) == nodes.len();
        if fingerprints.len() == 1 && nodes.iter().all(sees_all) {
            return;
        }
        let counts: Vec<_> = nodes.iter().map(alive).collect();
        assert!(Instant::now() < deadline, "views differ after {limit:?}: {counts:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn alive(node: &Cluster) -> usize {
    node.members().iter().filter(|member| member.state == State::Alive).count()
}

fn dead(node: &Cluster) -> BTreeSet<String> {
    let dead = node.members().into_iter().filter(|member| !member.state.is_live());
    dead.map(|member| member.name().to_owned()).collect()
}

/// Checks that no live node was declared dead, and that each was only accused because this machine
/// was slow: the accuser's evidence or the accused node's own statistics then show a delay.
async fn check_accusations(nodes: &[Cluster], seen: &[MemberChange]) {
    let slow = Duration::from_millis(100);
    for change in seen {
        assert_ne!(change.change, Change::Failed, "{change:?}");
        if change.change != Change::Suspected {
            continue;
        }
        let Cause::ProbeFailed(_) = change.evidence.cause else { continue };
        let accused = nodes.iter().find(|node| node.name() == change.member.name()).unwrap();
        let lag = accused.stats().await.get("loop_lag_max_microseconds").unwrap();
        let lag = change.evidence.lag.max(Duration::from_micros(lag));
        assert!(lag > slow, "accused although neither node was slow: {change:?}");
    }
}
