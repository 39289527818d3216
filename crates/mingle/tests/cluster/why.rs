//! [`Cluster::why`] explains the state of a member by events with evidence.

use std::time::Duration;

use mingle::transport::MemoryNetwork;
use mingle::{Cause, Change, Cluster, Config, Event, EventKind, MemberChange, Sought, State, Via};

use crate::common::{cluster, eventually, in_memory, memory_address, quick, stop_all};

fn changes(events: &[Event]) -> Vec<&MemberChange> {
    let changes = events.iter().filter_map(|event| match &event.kind {
        EventKind::Member(change) => Some(change),
        _ => None,
    });
    changes.collect()
}

/// Returns the events about a member that have this [`EventKind::as_str`].
fn of_kind(node: &Cluster, name: &str, kind: &str) -> Vec<Event> {
    let events = node.why(name).unwrap().events;
    events.into_iter().filter(|event| event.kind.as_str() == kind).collect()
}

#[tokio::test(start_paused = true)]
async fn a_failed_member_has_its_accusers_the_probe_and_the_verdict() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 3).await;
    nodes[2].stop().await;
    let is_dead = |node: &Cluster| node.member("node-3").unwrap().state == State::Dead;
    eventually("both others see that it is dead", || nodes[..2].iter().all(is_dead)).await;

    let mut probed = 0;
    for node in &nodes[..2] {
        let why = node.why("node-3").unwrap();
        assert_eq!(why.member.as_ref().unwrap().state, State::Dead);
        assert!(why.dropped.is_none());
        let changes = changes(&why.events);
        let kinds: Vec<_> = changes.iter().map(|change| change.change).collect();
        assert_eq!(kinds, [Change::Joined, Change::Suspected, Change::Failed]);
        let [_, suspected, failed] = changes[..] else { panic!("{changes:?}") };
        match &suspected.evidence.cause {
            Cause::ProbeFailed(report) => {
                assert!(report.waited > Duration::ZERO);
                assert_eq!(suspected.evidence.via, Via::Own);
                probed += 1;
            }
            Cause::Accused { by } => assert!(["node-1", "node-2"].contains(&&**by)),
            other => panic!("{other:?}"),
        }
        match &failed.evidence.cause {
            Cause::SuspicionExpired { accusers, .. } => assert!(!accusers.is_empty()),
            Cause::Declared { by } => assert!(["node-1", "node-2"].contains(&&**by)),
            other => panic!("{other:?}"),
        }
        assert!(why.events.iter().all(|event| event.at <= why.now));
        assert!(why.events.is_sorted_by_key(|event| event.at));
    }
    assert!(probed > 0, "no node has the probe that failed");
    stop_all(&nodes).await;
    assert!(nodes[0].why("node-3").is_some(), "a stopped node has no answer");
}

#[tokio::test(start_paused = true)]
async fn a_member_that_left_has_its_goodbye() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 2).await;
    nodes[1].leave().await.unwrap();
    nodes[1].stop().await;
    let has_left = || nodes[0].member("node-2").unwrap().state == State::Left;
    eventually("node-2 has left", has_left).await;
    let why = nodes[0].why("node-2").unwrap();
    let last = *changes(&why.events).last().unwrap();
    assert_eq!((last.change, &last.evidence.cause), (Change::Left, &Cause::Goodbye));
    stop_all(&nodes).await;
}

#[tokio::test]
async fn an_unknown_name_has_no_answer_and_the_local_node_has_its_own_events() {
    let network = MemoryNetwork::new();
    let node = in_memory(&network, 1);
    assert!(node.why("unknown").is_none());
    assert!(node.why("").is_none());
    let why = node.why("node-1").unwrap();
    assert!(why.member.is_some() && why.events.is_empty() && why.local_events.is_empty());

    let other = in_memory(&network, 2);
    assert!(other.join([memory_address(1)]).await.succeeded());
    // Both nodes run on this thread. The pause is longer than a probe interval.
    std::thread::sleep(Duration::from_millis(600));
    let was_late = || of_kind(&node, "node-1", "late").len() == 1;
    eventually("the node reports that it was late", was_late).await;
    stop_all(&[node, other]).await;
}

#[tokio::test(start_paused = true)]
async fn after_ten_thousand_changes_the_last_reason_of_each_member_is_still_there() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 2).await;
    for n in 0..10_000 {
        nodes[0].set_tags([("n", n.to_string())]).await.unwrap();
    }
    let history = nodes[0].history();
    assert!(history.events.len() <= 256, "{}", history.events.len());
    let is_of_other = |change: &&MemberChange| change.member.name() == "node-2";
    assert_eq!(changes(&history.events).into_iter().filter(is_of_other).count(), 0);

    let why = nodes[0].why("node-2").unwrap();
    let [joined] = changes(&why.events)[..] else { panic!("{why:?}") };
    assert_eq!((joined.change, joined.member.state), (Change::Joined, State::Alive));
    let dropped = why.dropped.unwrap();
    assert!(dropped.count >= 10_000 - 256, "{dropped:?}");
    assert!(dropped.until <= history.events.last().unwrap().at);
    assert_eq!(nodes[0].stats().await.get("decisions_dropped"), Some(dropped.count));
    stop_all(&nodes).await;
}

#[tokio::test]
async fn failed_attempts_to_reach_a_member_are_one_event_with_a_count() {
    let network = MemoryNetwork::new();
    let config = Config { reconnect_interval: Duration::from_millis(50), ..quick() };
    let start = |n: u8| {
        let transport = network.transport(memory_address(n)).unwrap();
        let builder = Cluster::builder(format!("node-{n}")).config(config.clone());
        builder.start_on(transport).unwrap()
    };
    let nodes = [start(1), start(2)];
    assert!(nodes[1].join([memory_address(1)]).await.succeeded());
    nodes[1].stop().await;
    let attempts = || of_kind(&nodes[0], "node-2", "reconnect");
    let has_tried = || attempts().first().is_some_and(|attempt| attempt.times >= 3);
    eventually("three attempts have failed", has_tried).await;
    let attempts = attempts();
    let [attempt] = &attempts[..] else { panic!("{attempts:?}") };
    assert!(attempt.first < attempt.at);
    let EventKind::Reconnect(last) = &attempt.kind else { panic!("{attempt:?}") };
    assert_eq!((last.to, last.sought), (memory_address(2), Sought::Failed));
    assert!(last.error.is_some());
    stop_all(&nodes).await;
}

#[tokio::test]
async fn a_name_conflict_is_an_event_of_the_member() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 2).await;
    let transport = network.transport(memory_address(9)).unwrap();
    let twin = Cluster::builder("node-2").config(quick()).start_on(transport).unwrap();
    // The exchange itself shows the conflict to node-1, whether or not the join succeeds.
    let _ = twin.join([memory_address(1)]).await;
    let conflicts = || of_kind(&nodes[0], "node-2", "conflict");
    eventually("node-1 has seen the conflict", || !conflicts().is_empty()).await;
    twin.stop().await;
    stop_all(&nodes).await;
}

#[test]
fn a_name_conflict_ends_on_all_members_when_the_clone_has_stopped() {
    mingle_test::for_seeds(0..3, |world| async move {
        let hosts = world.hosts(3, |host| host.builder().start());
        world.sleep(Duration::from_secs(10)).await;
        let clone =
            world.hosts(1, |host| host.adapt(Cluster::builder("host-1")).seeds(["host-0"]).start());
        let is_known = || {
            hosts[1].output().conflicting_node().is_some()
                && !hosts[0].output().conflicts().is_empty()
        };
        world.until("the conflict is known", is_known).await;
        clone[0].kill().await;
        world.sleep(Duration::from_secs(10)).await;
        assert_eq!(hosts[1].output().conflicting_node(), None);
        for host in &hosts {
            assert!(host.output().conflicts().is_empty(), "{}", host.name());
        }
    });
}
