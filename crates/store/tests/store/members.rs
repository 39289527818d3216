//! Stores on several members.

use std::time::Duration;

use mingle_store::{Change, HoldError, MAX_VALUE, OpenError, Store, WriteError};
use mingle_test::{Host, World, for_seeds_exactly};

use crate::{entries, eventually, node, open, soon};

/// Starts two simulated hosts with a store.
async fn pair(world: &World) -> [Host<Store>; 2] {
    let hosts = world
        .hosts(2, async |host| anyhow::Ok(Store::open(&host.builder().start().await?, "s").await?));
    world.until("the stores are open", || hosts.iter().all(|host| host.is(|_| true))).await;
    hosts.try_into().unwrap()
}

#[test]
fn both_sides_of_a_partition_write_and_then_agree() {
    for_seeds_exactly(0..3, |world| async move {
        let [one, two] = pair(&world).await;
        one.run(async |a| {
            a.put("old/removed", "0").await.unwrap();
            a.put("old/rewritten", "0").held_by(2).await.unwrap();
        })
        .await;
        world.partition([&one]).await;
        one.run(async |a| {
            assert_eq!(a.remove_prefix("old/").await.unwrap().removed, 2);
            let too_few = HoldError::TooFew { holders: vec!["host-0".into()], wanted: 2 };
            assert_eq!(a.put("both", "a").held_by(2).await, Err(too_few.into()));
        })
        .await;
        two.run(async |b| {
            b.put("both", "b").await.unwrap();
            b.put("old/rewritten", "b").await.unwrap();
        })
        .await;
        let (a, b) = (one.output(), two.output());
        let mut changes = a.watch("both");
        world.heal().await;
        let agree = || entries(&a) == ["both=b", "old/rewritten=b"] && entries(&b) == entries(&a);
        world.until("both agree", agree).await;
        let Some(Change::Snapshot(before)) = changes.next().await else { panic!("no snapshot") };
        let (ours, winner) = (before[0].clone(), b.get("both").unwrap());
        assert_eq!(changes.next().await, Some(Change::Put(winner.clone())));
        assert_eq!(changes.next().await, Some(Change::Lost { ours, winner }));
        assert_eq!((a.status().lost, b.status().lost), (1, 0));
    });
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

#[test]
fn members_without_packets_between_them_agree_over_streams() {
    for_seeds_exactly(0..3, |world| async move {
        let [a, b] = pair(&world).await;
        world.cut_packets(&a, &b).await;
        world.cut_packets(&b, &a).await;
        a.run(async |store| store.put("a", "1").await).await.unwrap();
        world.until("the write arrives", || entries(&b.output()) == ["a=1"]).await;
    });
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
