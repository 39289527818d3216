//! Everybody, and the rotation of keys that depends on it.

use std::time::Duration;

use mingle::join::Census;
use mingle::serf::{KeyReport, RotationError, Serf};
use mingle::{Builder, Cluster, Config, Item, Key, Keyring};

use crate::common::{eventually, loopback, quick};

async fn start(builder: Builder, seed: &Cluster) -> Cluster {
    let node = builder.start().await.unwrap();
    assert!(node.join([seed.local_addr()]).await.succeeded());
    eventually("the seed knows it", 60, || seed.member(node.name()).is_some()).await;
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
    eventually("all are reaped", 60, || a.members().len() == 1).await;
    assert_eq!(Census::local(&a).absent, ["dead".into()]);
    let b = start(loopback("b").state(state.path()), &a).await;
    assert_eq!(Census::local(&b).absent, ["dead".into(), "left".into()]);
    assert_eq!(Census::take(&b).await.unwrap().absent, ["dead".into()]);
}

#[tokio::test]
async fn a_rotation_stops_if_a_member_leaves_between_its_steps() {
    let [old, new] = [1, 2].map(|byte| Key::from_bytes(&[byte; 32]).unwrap());
    let builder = |name| loopback(name).keyring(Keyring::new(vec![old.clone()]));
    let a = builder("a").start().await.unwrap();
    let b = start(builder("b"), &a).await;
    for node in [a.clone(), b.clone()] {
        let mut queries = Serf::open(&node).key_queries();
        tokio::spawn(async move {
            while let Some(Item::Item(query)) = queries.next().await {
                let mut ring = Keyring::new(node.list_keys());
                query.request().apply(&mut ring).unwrap();
                node.set_keyring(ring).unwrap();
                query.answer(&Ok(KeyReport { keys: node.list_keys(), warning: None }));
            }
        });
    }
    let mut rotation = Serf::open(&a).rotate(new);
    rotation.next().await.unwrap();
    b.leave().await.unwrap();
    assert_eq!(rotation.next().await, Err(RotationError::Members));
    assert_eq!(a.list_keys(), [old]);
}
