//! Broadcasts between real nodes.

use mingle::{Cluster, Config, Item, SendError};

use crate::common::{all_see_alive, eventually, loopback, stop_all};

#[tokio::test]
async fn every_other_member_receives_a_broadcast_once_and_acknowledges_it() {
    let mut nodes = Vec::new();
    for n in 0..20 {
        // On a busy machine, the tests' short timeouts would give up on a healthy member.
        nodes.push(loopback(&format!("node-{n}")).config(Config::lan()).start().await.unwrap());
    }
    for node in &nodes[1..] {
        assert!(node.join([nodes[0].local_addr()]).await.succeeded());
    }
    eventually("all see each other", || all_see_alive(&nodes, 20)).await;
    let mut subscriptions: Vec<_> = nodes.iter().map(Cluster::broadcasts).collect();

    for text in ["first", "second"] {
        let receipt = nodes[3].broadcast(text).await.unwrap();
        assert_eq!((receipt.reached, receipt.of), (19, 19));
    }
    stop_all(&nodes).await;
    for (n, broadcasts) in subscriptions.iter_mut().enumerate() {
        let mut texts = Vec::new();
        while let Some(Item::Item(broadcast)) = broadcasts.next().await {
            assert_eq!(&*broadcast.origin, "node-3");
            texts.push(String::from_utf8(broadcast.payload.to_vec()).unwrap());
        }
        let expected: &[&str] = if n == 3 { &[] } else { &["first", "second"] };
        assert_eq!(texts, expected, "node-{n}");
    }
    assert_eq!(nodes[3].broadcast("late").await, Err(SendError::Stopped));
}

#[tokio::test]
async fn a_broadcast_that_is_too_long_is_refused_with_the_limit() {
    let node = loopback("a").start().await.unwrap();
    let error = node.broadcast(vec![0; 2000]).await.unwrap_err().to_string();
    assert_eq!(
        error,
        "2000 bytes are too many: at most 1000 fit; send it to each member on a stream"
    );
    let receipt = node.broadcast(vec![0; 1000]).await.unwrap();
    assert_eq!((receipt.reached, receipt.of), (0, 0), "the node is alone");
    node.stop().await;
}
