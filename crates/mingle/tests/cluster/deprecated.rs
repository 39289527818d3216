//! The subscriptions of mingle 0.1 still deliver what they did then.

#![expect(deprecated, reason = "these tests are about the deprecated methods")]

use std::time::Duration;

use mingle::transport::MemoryNetwork;
use mingle::{Change, Cluster, Decided, Decision, Event, Item, Notice, Update};

use crate::common::{cluster, eventually, in_memory, memory_address, quick, stop_all};

#[tokio::test(start_paused = true)]
async fn watch_has_every_change_or_the_number_of_missed_ones_and_a_new_snapshot() {
    let network = MemoryNetwork::new();
    let node = in_memory(&network, 1);
    let mut watch = node.watch();
    let Some(Update::Snapshot(snapshot)) = watch.next().await else { panic!("no snapshot") };
    assert_eq!((snapshot.version, snapshot.members.len()), (0, 1));
    node.set_tags([("n", "first")]).await.unwrap();
    let Some(Update::Diff(diff)) = watch.next().await else { panic!("no diff") };
    assert_eq!((diff.version, diff.change), (1, Change::Updated));

    for n in 0..1100 {
        node.set_tags([("n", n.to_string())]).await.unwrap();
    }
    let Some(Update::Gap { missed }) = watch.next().await else { panic!("no gap") };
    assert_eq!(missed, 1100);
    let Some(Update::Snapshot(snapshot)) = watch.next().await else { panic!("no snapshot") };
    assert_eq!((snapshot.version, &*snapshot.members[0].tags()["n"]), (1101, "1099"));
    assert!(node.stats().await.get("watch_changes_missed").unwrap() > 0);

    node.set_tags([("n", "last")]).await.unwrap();
    let Some(Update::Diff(diff)) = watch.next().await else { panic!("no diff") };
    assert_eq!((diff.version, &*diff.member.tags()["n"]), (1102, "last"));
    node.stop().await;
    assert!(watch.next().await.is_none());
}

fn texts(decisions: &[Decision]) -> Vec<String> {
    decisions.iter().map(|decision| decision.what.to_string()).collect()
}

fn event_texts(events: &[Event]) -> Vec<String> {
    events.iter().map(|event| event.kind.to_string()).collect()
}

#[tokio::test]
async fn decisions_recorder_and_why_have_the_events_of_the_history() {
    let network = MemoryNetwork::new();
    let node = in_memory(&network, 1);
    let mut decisions = node.decisions();
    let other = in_memory(&network, 2);
    assert!(other.join([memory_address(1)]).await.succeeded());
    // Both nodes run on this thread. The pause is longer than a probe interval, so each reports
    // that it was late.
    std::thread::sleep(Duration::from_millis(600));
    let was_late = || !node.why("node-2").unwrap().ourselves.is_empty();
    eventually("the node reports that it was late", was_late).await;
    other.leave().await.unwrap();
    other.stop().await;
    node.stop().await;

    let why = node.why("node-2").unwrap();
    assert_eq!(texts(&why.timeline), event_texts(&why.events));
    assert_eq!(texts(&why.ourselves), event_texts(&why.local_events));
    assert_eq!(texts(&node.recorder()), event_texts(&node.history().events));
    let mut changes = Vec::new();
    while let Some(Item::Item(decision)) = decisions.next().await {
        if let Decided::Member(change) = decision.what {
            changes.push(change.change);
        }
    }
    let ends = (changes.first(), changes.last());
    assert_eq!(ends, (Some(&Change::Joined), Some(&Change::Left)));
}

#[tokio::test(start_paused = true)]
async fn dropped_decisions_is_the_gap_of_the_history() {
    let node = in_memory(&MemoryNetwork::new(), 1);
    assert_eq!(node.dropped_decisions(), None);
    for n in 0..300 {
        node.set_tags([("n", n.to_string())]).await.unwrap();
    }
    assert!(node.dropped_decisions().is_some());
    assert_eq!(node.dropped_decisions(), node.history().dropped);
    node.stop().await;
}

#[tokio::test]
async fn notices_have_pongs_and_conflicts() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 2).await;
    let mut notices = nodes[0].notices();
    let transport = network.transport(memory_address(9)).unwrap();
    let twin = Cluster::builder("node-2").config(quick()).start_on(transport).unwrap();
    // The exchange itself shows the conflict to node-1, whether or not the join succeeds.
    let _ = twin.join([memory_address(1)]).await;
    let (mut has_pong, mut has_conflict) = (false, false);
    while !(has_pong && has_conflict) {
        let Some(Item::Item(notice)) = notices.next().await else { panic!("no notice") };
        match notice {
            Notice::Pong { name, .. } => has_pong |= &*name == "node-2",
            Notice::Conflict { name, held, claimed } => {
                assert_eq!(&*name, "node-2");
                assert_eq!((held, claimed), (memory_address(2), memory_address(9)));
                has_conflict = true;
            }
            _ => {}
        }
    }
    twin.stop().await;
    stop_all(&nodes).await;
}
