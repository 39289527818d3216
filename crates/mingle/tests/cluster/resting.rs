//! A node that keeps failing stays out of the cluster, and says so.

use mingle::monitoring::RestReason;
use mingle::transport::MemoryNetwork;
use mingle::{Cluster, EventKind, State};

use crate::common::{
    all_see_alive, cluster, eventually, follow, memory_address, next_event, stop_all,
};

/// Cuts off the last node until the others have declared it dead, again and again until it rests.
async fn flap_until_it_rests(network: &MemoryNetwork, nodes: &[Cluster]) {
    let (sick, others) = nodes.split_last().unwrap();
    let is_dead = |node: &Cluster| node.member(sick.name()).unwrap().state == State::Dead;
    for deaths in 1..=10 {
        others.iter().for_each(|other| network.cut(other.local_addr(), sick.local_addr()));
        eventually("all see it dead", || others.iter().all(is_dead)).await;
        others.iter().for_each(|other| network.mend(other.local_addr(), sick.local_addr()));
        let is_decided = || sick.resting().is_some() || all_see_alive(nodes, nodes.len());
        eventually("it returns or rests", is_decided).await;
        if sick.resting().is_some() {
            return assert!(deaths > 1, "the first death is forgiven");
        }
    }
    panic!("it never rested");
}

#[tokio::test]
async fn a_flapping_node_rests_until_it_joins_or_is_needed() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 6).await;
    let sick = &nodes[5];
    flap_until_it_rests(&network, &nodes).await;
    let rest = sick.resting().unwrap();
    assert_eq!((rest.reason, rest.needs.as_secs()), (RestReason::Deaths, 60));
    assert_eq!(sick.stats().await.get("resting"), Some(1));
    let why = sick.why(sick.name()).unwrap();
    assert!(
        why.events.iter().any(|event| matches!(event.kind, EventKind::RestBegan(_))),
        "{why:?}"
    );

    let mut events = follow(sick).await;
    assert!(sick.join([memory_address(1)]).await.succeeded());
    let has_ended = |event: &mingle::Event| matches!(event.kind, EventKind::RestEnded { .. });
    next_event(&mut events, "the rest ends", |event| has_ended(event).then_some(())).await;
    eventually("all see it again", || all_see_alive(&nodes, 6)).await;
    assert_eq!(sick.stats().await.get("resting"), Some(0));

    // A guard that is dropped has no lasting effect.
    drop(sick.prevent_rest());
    flap_until_it_rests(&network, &nodes).await;
    let _needed = sick.prevent_rest();
    eventually("it returns", || sick.resting().is_none() && all_see_alive(&nodes, 6)).await;
    stop_all(&nodes).await;
}
