//! Everybody, and the rotation of keys that depends on it.

use std::time::Duration;

use mingle::join::Census;
use mingle::serf::{KeyReport, RotationError, Serf};
use mingle::{Builder, Cluster, Config, Item, Key, Keyring, Mark};

use crate::common::{eventually, loopback, quick, soon};

async fn start(builder: Builder, seed: &Cluster) -> Cluster {
    let node = builder.start().await.unwrap();
    assert!(node.join([seed.local_addr()]).await.succeeded());
    eventually("the seed knows it", || seed.member(node.name()).is_some()).await;
    node
}

#[tokio::test]
async fn a_reaped_member_counts_unless_it_has_left_even_if_the_node_missed_that() {
    let (state, moment) = (tempfile::tempdir().unwrap(), Duration::from_millis(500));
    let config = Config { reap_time: moment, gossip_to_the_dead_time: moment, ..quick() };
    let a = loopback("a").config(config).start().await.unwrap();
    let _answers = Serf::open(&a);
    let (dead, left) = (start(loopback("dead"), &a).await, start(loopback("left"), &a).await);
    let b = start(loopback("b").state(state.path()), &a).await;
    for node in [b, left] {
        node.leave().await.unwrap();
        node.stop().await;
    }
    dead.stop().await;
    eventually("all are reaped", || a.members().len() == 1).await;
    assert_eq!(Census::local(&a).absent, ["dead".into()]);
    let b = start(loopback("b").state(state.path()), &a).await;
    assert_eq!(Census::local(&b).absent, ["dead".into(), "left".into()]);
    assert_eq!(Census::take(&b).await.unwrap().absent, ["dead".into()]);
}

#[tokio::test]
async fn a_node_passes_on_that_a_member_has_left_before_its_start() {
    let (state, a) = (tempfile::tempdir().unwrap(), loopback("a").start().await.unwrap());
    let (_answers, left) = (Serf::open(&a), start(loopback("left"), &a).await);
    for node in [start(loopback("b").state(state.path()), &a).await, left] {
        node.leave().await.unwrap();
        node.stop().await;
    }
    let heir = start(loopback("heir"), &a).await;
    let _answers_too = Serf::open(&heir);
    Census::take(&heir).await.unwrap();
    a.leave().await.unwrap();
    a.stop().await;
    let b = start(loopback("b").state(state.path()), &heir).await;
    assert_eq!(Census::take(&b).await.unwrap().absent, []);
}

fn key(byte: u8) -> Key {
    Key::from_bytes(&[byte; 32]).unwrap()
}

/// Starts a node that has the key 1, and carries out changes of keys.
async fn with_keys(name: &str) -> Cluster {
    let started = loopback(name).keyring(Keyring::new(vec![key(1)])).start().await.unwrap();
    let (node, mut queries) = (started.clone(), Serf::open(&started).key_queries());
    tokio::spawn(async move {
        while let Some(Item::Item(query)) = queries.next().await {
            let mut ring = Keyring::new(node.list_keys());
            query.request().apply(&mut ring).unwrap();
            node.set_keyring(ring).unwrap();
            query.answer(&Ok(KeyReport { keys: node.list_keys(), warning: None }));
        }
    });
    started
}

#[tokio::test]
async fn a_rotation_waits_for_a_member_that_has_just_left() {
    let (a, b) = (with_keys("a").await, with_keys("b").await);
    assert!(a.join([b.local_addr()]).await.succeeded());
    eventually("b knows a", || b.member("a").is_some()).await;
    b.leave().await.unwrap();
    b.stop().await;
    let mut rotation = Serf::open(&a).rotate(key(2));
    let restart = async { a.join([with_keys("b").await.local_addr()]).await };
    let (step, _) = tokio::join!(rotation.next(), restart);
    assert_eq!(step.unwrap().map(|(_, members)| members), Some(2));
}

#[tokio::test]
async fn a_rotation_stops_if_a_member_leaves_between_its_steps() {
    let (a, b, [old, new]) = (with_keys("a").await, with_keys("b").await, [1, 2].map(key));
    assert!(a.join([b.local_addr()]).await.succeeded());
    eventually("b knows a", || b.member("a").is_some()).await;
    let mut rotation = Serf::open(&a).rotate(new);
    rotation.next().await.unwrap();
    b.leave().await.unwrap();
    assert_eq!(rotation.next().await, Err(RotationError::Members));
    assert_eq!(a.list_keys(), [old]);
}

#[tokio::test]
async fn an_excluded_serf_agent_is_not_sent_the_key_even_by_an_aborted_rotation() {
    let (a, new) = (with_keys("a").await, key(2));
    let agent = loopback("agent").mark(Mark::Plain).keyring(Keyring::new(vec![key(1)]));
    let agent = start(agent, &a).await;
    let mut messages = agent.messages();
    let mut rotation = Serf::open(&a).rotate(new.clone()).excluding(["agent"]);
    assert_eq!(rotation.next().await.unwrap().map(|(_, members)| members), Some(1));
    assert_eq!(*rotation.recipients(), ["a".into()].into());
    // The request that takes the key back contains it too.
    rotation.abort().await;
    a.send("agent", b"end".to_vec()).await.unwrap();
    loop {
        let Some(Item::Item(message)) = soon(messages.next()).await else { panic!("no message") };
        assert!(!message.payload.windows(32).any(|bytes| bytes == new.as_bytes()));
        if message.payload.starts_with(b"end") {
            break;
        }
    }
}
