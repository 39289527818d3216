//! Messages of Serf's own protocol, sent to a node that announces itself as a Serf agent does. Live
//! tests with real agents are in `interop`.

use std::time::Duration;

use mingle::transport::MemoryNetwork;
use mingle::{Cluster, Item, Mark, Messages, State};

use crate::common::{
    all_see_alive, eventually, follow, in_memory, memory_address, quick, states, stop_all,
};
use crate::departures::next_change;

/// Starts two mingle nodes, and one that the others take for a Serf agent.
async fn with_agent(network: &MemoryNetwork) -> [Cluster; 3] {
    let transport = network.transport(memory_address(3)).unwrap();
    let agent = Cluster::builder("agent").mark(Mark::Plain).config(quick());
    let nodes = [in_memory(network, 1), in_memory(network, 2), agent.start_on(transport).unwrap()];
    for node in &nodes[1..] {
        assert!(node.join([memory_address(1)]).await.succeeded());
    }
    eventually("all see each other", || all_see_alive(&nodes, 3)).await;
    nodes
}

/// Waits for the next message with this prefix.
async fn next(messages: &mut Messages, prefix: &[u8]) -> Vec<u8> {
    let search = async {
        loop {
            let Some(Item::Item(message)) = messages.next().await else { panic!("no message") };
            if message.payload.starts_with(prefix) {
                return message.payload.to_vec();
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(10), search).await.expect("no such message")
}

#[tokio::test]
async fn a_leaving_node_sends_its_intent_to_serf_agents_twice() {
    let network = MemoryNetwork::new();
    let nodes = with_agent(&network).await;
    let [_, leaving, agent] = &nodes;
    let (mut messages, mut events) = (agent.messages(), follow(&nodes[0]).await);
    leaving.leave().await.unwrap();
    assert_eq!(next_change(&mut events, "node-2").await, ("updated: it is leaving".into(), true));
    let intent = next(&mut messages, b"\0\x83\xa5LTime").await;
    assert!(intent.ends_with(b"\xa4Node\xa6node-2\xa5Prune\xc2"), "{intent:?}");
    assert_eq!(next(&mut messages, b"\0").await, intent);
    let left = |node: &Cluster| states(node).get("node-2") == Some(&State::Left);
    eventually("all see that it has left", || nodes.iter().all(left)).await;
    stop_all(&nodes).await;
}

#[tokio::test]
async fn a_conflict_query_is_answered_and_delivered_to_the_application() {
    let network = MemoryNetwork::new();
    let nodes = with_agent(&network).await;
    let [node, _, agent] = &nodes;
    let (mut queries, mut responses) = (node.messages(), agent.messages());
    let query =
        b"\x04\x86\xa4Addr\xa4\x0a\0\0\x03\xa2ID\x07\xa5LTime\x02\xa4Name\xae_serf_conflict\
                     \xa7Payload\xa6node-2\xa4Port\xcd\x1f\x0a";
    agent.send("node-1", query.to_vec()).await.unwrap();
    let response = next(&mut responses, b"\x05\x85\xa5Flags\0\xa4From\xa6node-1\xa2ID\x07").await;
    let address = b"\xa4Addr\xa4\x0a\0\0\x02";
    assert!(response.windows(address.len()).any(|part| part == address), "{response:?}");
    assert_eq!(next(&mut queries, b"\x04").await, query);
    stop_all(&nodes).await;
}

#[tokio::test]
async fn a_serf_agent_is_leaving_from_its_leave_intent_until_it_refutes_that() {
    let network = MemoryNetwork::new();
    let nodes = with_agent(&network).await;
    let [node, _, agent] = &nodes;
    let mut events = follow(node).await;
    let leave = b"\0\x83\xa5LTime\x05\xa4Node\xa5agent\xa5Prune\xc2";
    agent.send("node-1", leave.to_vec()).await.unwrap();
    assert_eq!(next_change(&mut events, "agent").await, ("updated: it is leaving".into(), true));
    agent.set_tag("jobs", &0).await.unwrap();
    assert!(next_change(&mut events, "agent").await.1, "new tags do not change it");
    agent.send("node-1", b"\x01\x82\xa5LTime\x06\xa4Node\xa5agent".to_vec()).await.unwrap();
    assert!(!next_change(&mut events, "agent").await.1);
    stop_all(&nodes).await;
}

#[tokio::test]
async fn serf_agents_and_mingle_nodes_prune_for_each_other() {
    let network = MemoryNetwork::new();
    let nodes = with_agent(&network).await;
    let [node, other, agent] = &nodes;
    for n in [4, 5] {
        let gone = in_memory(&network, n);
        assert!(gone.join([memory_address(1)]).await.succeeded());
        eventually("all see it", || all_see_alive(&nodes, 4)).await;
        gone.leave().await.unwrap();
        eventually("all see it leave", || all_see_alive(&nodes, 3)).await;
    }
    let mut messages = agent.messages();
    node.forget("node-4").await.unwrap();
    let prune = b"\xa4Node\xa6node-4\xa5Prune\xc3";
    while !next(&mut messages, b"\0\x83\xa5LTime").await.ends_with(prune) {}
    // Only an intent that is later than the member's own counts, as for Serf.
    let prune = b"\0\x83\xa5LTime\xce\xff\xff\xff\xff\xa4Node\xa6node-5\xa5Prune\xc3";
    agent.send("node-1", prune.to_vec()).await.unwrap();
    let has_forgotten = |node: &Cluster| node.member("node-5").is_none();
    eventually("both forget it", || has_forgotten(node) && has_forgotten(other)).await;
    stop_all(&nodes).await;
}
