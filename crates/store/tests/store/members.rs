//! Stores on several members.

use std::time::Duration;

use mingle::transport::MemoryNetwork;
use mingle_store::{Change, HoldError, MAX_VALUE, OpenError, Store, WriteError};

use crate::{entries, eventually, node, open, soon};

#[tokio::test]
async fn both_sides_of_a_partition_write_and_then_agree() {
    let (network, [one, two]) = (MemoryNetwork::new(), [1, 2].map(|n| ([10, 0, 0, n], 1).into()));
    let a = node("a").start_on(network.transport(one).unwrap()).unwrap();
    let b = node("b").seeds([one]).start_on(network.transport(two).unwrap()).unwrap();
    let (a, b) = (Store::open(&a, "s").await.unwrap(), Store::open(&b, "s").await.unwrap());
    a.put("old/removed", "0").await.unwrap();
    a.put("old/rewritten", "0").held_by(2).await.unwrap();
    network.cut(one, two);
    network.cut(two, one);
    assert_eq!(a.remove_prefix("old/").await.unwrap().removed, 2);
    let late = a.put("both", "a").held_by(2).within(Duration::from_millis(20)).await;
    assert_eq!(late, Err(HoldError::TooFew { holders: vec!["a".into()], wanted: 2 }.into()));
    b.put("both", "b").await.unwrap();
    b.put("old/rewritten", "b").await.unwrap();
    let mut changes = a.watch("both");
    network.mend(one, two);
    network.mend(two, one);
    eventually(|| entries(&a) == ["both=b", "old/rewritten=b"] && entries(&b) == entries(&a)).await;
    let Some(Change::Snapshot(before)) = changes.next().await else { panic!("no snapshot") };
    let (ours, winner) = (before[0].clone(), b.get("both").unwrap());
    assert_eq!(soon(changes.next()).await, Some(Change::Put(winner.clone())));
    assert_eq!(soon(changes.next()).await, Some(Change::Lost { ours, winner }));
    assert_eq!((a.status().lost, b.status().lost), (1, 0));
}

#[tokio::test]
async fn two_holders_find_each_other_among_many_members() {
    let (first, store) = open(node("first")).await;
    store.put("large", vec![7; MAX_VALUE]).await.unwrap();
    let mut others = Vec::new();
    for n in 0..40 {
        others.push(node(&format!("n{n}")).seeds([first.local_addr()]).start().await.unwrap());
    }
    eventually(|| others[39].members().len() == 41).await;
    let second = Store::open(&others[39], "test").await.unwrap();
    assert!(soon(second.caught_up()).await);
    assert_eq!(second.get("large"), store.get("large"));
    let holders = second.remove("large").held_by(2).await.unwrap().holders;
    assert_eq!((holders, store.get("large")), (vec!["first".into(), "n39".into()], None));
}

#[tokio::test]
async fn members_without_packets_between_them_agree_over_streams() {
    let (network, [one, two]) = (MemoryNetwork::new(), [1, 2].map(|n| ([10, 0, 0, n], 1).into()));
    network.cut_packets(one, two);
    network.cut_packets(two, one);
    let a = node("a").start_on(network.transport(one).unwrap()).unwrap();
    let b = node("b").seeds([one]).start_on(network.transport(two).unwrap()).unwrap();
    let (a, b) = (Store::open(&a, "s").await.unwrap(), Store::open(&b, "s").await.unwrap());
    a.put("a", "1").await.unwrap();
    eventually(|| entries(&b) == ["a=1"]).await;
}

#[tokio::test]
async fn a_slow_watcher_gets_a_gap_and_a_new_snapshot() {
    let (node, store) = open(node("a")).await;
    let (mut busy, mut quiet) = (store.watch("busy/"), store.watch("quiet/"));
    for n in 0..2000 {
        store.put(format!("busy/{n}"), "").await.unwrap();
    }
    assert_eq!(busy.next().await, Some(Change::Snapshot(Vec::new())));
    assert_eq!(busy.next().await, Some(Change::Gap));
    assert_eq!(busy.next().await, Some(Change::Snapshot(store.list("busy/"))));
    store.put("quiet/1", "").ttl(Duration::from_millis(20)).await.unwrap();
    let steps = soon(async { [quiet.next().await, quiet.next().await, quiet.next().await] }).await;
    assert!(matches!(steps, [_, Some(Change::Put(_)), Some(Change::Expired(_))]), "{steps:?}");
    node.stop().await;
    assert_eq!(busy.next().await, None);
    assert_eq!(store.put("a", "").await, Err(WriteError::Closed));
}

#[tokio::test]
async fn invalid_names_and_writes_are_refused() {
    let (node, store) = open(node("a")).await;
    for name in ["", "../x", "Routes", &"x".repeat(65)] {
        assert!(matches!(Store::open(&node, name).await, Err(OpenError::Name { .. })), "{name}");
    }
    assert!(matches!(Store::open(&node, "test").await, Err(OpenError::AlreadyOpen { .. })));
    assert_eq!(store.put("", "").await, Err(WriteError::Key { length: 0 }));
    let length = MAX_VALUE + 1;
    assert_eq!(store.put("a", vec![0; length]).await, Err(WriteError::Value { length }));
    assert_eq!(store.remove("a").ttl(Duration::MAX).await, Err(WriteError::Ttl));
    assert_eq!(store.status().writes, 0);
    drop(store);
    let small = Store::open_with_limit(&node, "test", 300).await.unwrap();
    assert!(matches!(small.put("a", vec![0; 44]).await, Err(WriteError::Full(_))));
}
