//! Nodes on an in-memory network.

use std::collections::BTreeMap;
use std::time::Duration;

use mingle::transport::{MemoryNetwork, Transport};
use mingle::{
    Cause, Change, Cluster, Config, EventKind, Item, LeaveError, MemberChange, MetaError,
    RequestError, SendError, State, Via,
};

use crate::common::{
    NEVER, all_see_alive, cluster, eventually, eventually_stats, follow, in_memory, memory_address,
    next_event, quick, states, stop_all,
};

#[tokio::test(start_paused = true)]
async fn a_node_that_has_left_can_join_again() {
    let network = MemoryNetwork::new();
    let mut nodes = cluster(&network, 3).await;
    let last = nodes.pop().unwrap();
    last.leave().await.unwrap();
    last.stop().await;
    let left = |node: &Cluster| states(node).get("node-3") == Some(&State::Left);
    eventually("the others see that it has left", || nodes.iter().all(left)).await;

    let again = in_memory(&network, 3);
    assert!(again.join([memory_address(1)]).await.succeeded());
    nodes.push(again);
    eventually("all see it alive again", || all_see_alive(&nodes, 3)).await;
    stop_all(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn new_tags_reach_all_members() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 5).await;
    nodes[2].set_tags([("role", "db"), ("zone", "b")]).await.unwrap();
    let expected = BTreeMap::from([("role", "db"), ("zone", "b")]);
    let has_tags = |node: &Cluster| {
        let member = node.member("node-3").unwrap();
        member.tags().iter().map(|(k, v)| (k.as_str(), v.as_str())).collect::<BTreeMap<_, _>>()
            == expected
    };
    eventually("all see the new tags", || nodes.iter().all(has_tags)).await;

    let long = "x".repeat(600);
    let error = nodes[2].set_tags([("role", long)]).await.unwrap_err();
    assert!(matches!(error, MetaError::TooLong { length, limit: 512 } if length > 600), "{error}");
    stop_all(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn messages_arrive_in_packets_and_on_streams() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 2).await;
    let [mut at_1, mut at_2] = [nodes[0].messages(), nodes[1].messages()];

    nodes[0].send("node-2", "hello").await.unwrap();
    let Some(Item::Item(message)) = at_2.next().await else { panic!("no message") };
    assert_eq!(&*message.payload, b"hello");
    assert_eq!(message.from, memory_address(1));
    assert!(matches!(message.via, Via::Packet(_)));

    let big: Vec<u8> = (0..1_u32 << 20).map(|n| u8::try_from(n % 251).unwrap()).collect();
    nodes[1].send_reliable(memory_address(1), big.clone()).await.unwrap();
    let Some(Item::Item(message)) = at_1.next().await else { panic!("no message") };
    assert!(*message.payload == *big);
    assert!(matches!(message.via, Via::Stream(_)));

    let error = nodes[0].send("node-2", vec![0; 2000]).await.unwrap_err();
    assert!(matches!(error, SendError::Request(RequestError::TooLong { .. })), "{error}");
    let error = nodes[0].send("nobody", "hello").await.unwrap_err();
    assert!(matches!(error, SendError::Request(RequestError::NoSuchMember { .. })), "{error}");
    let error = nodes[0].send_reliable("node-2", vec![0; 17 << 20]).await.unwrap_err();
    assert!(matches!(error, SendError::Request(RequestError::TooLong { .. })), "{error}");
    stop_all(&nodes).await;
    let error = nodes[0].send("node-2", "hello").await.unwrap_err();
    assert_eq!(error, SendError::Stopped);
}

#[tokio::test(start_paused = true)]
async fn push_pulls_carry_user_state_and_acks_carry_a_payload() {
    let network = MemoryNetwork::new();
    let nodes: Vec<_> = (1..=2).map(|n| in_memory(&network, n)).collect();
    let mut states = nodes[0].user_states();
    let mut pongs = nodes[0].pongs();
    nodes[1].set_user_state("user state").await.unwrap();
    nodes[1].set_ack_payload("coordinate").await.unwrap();
    assert!(nodes[1].join([memory_address(1)]).await.succeeded());

    let Some(Item::Item(state)) = states.next().await else { panic!("no state") };
    assert_eq!((&*state.state, state.join), (b"user state".as_slice(), true));
    let Some(Item::Item(pong)) = pongs.next().await else { panic!("no pong") };
    assert_eq!((&*pong.name, &*pong.payload), ("node-2", b"coordinate".as_slice()));
    assert!(nodes[0].rtt("node-2").is_some());
    stop_all(&nodes).await;
    // The subscription ends with the node.
    while states.next().await.is_some() {}
}

/// Ten members are enough to exchange differences instead of whole views.
#[tokio::test(start_paused = true)]
async fn user_state_travels_between_members_with_equal_views() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 10).await;
    let mut states = nodes[0].user_states();
    for node in &nodes[1..] {
        node.set_user_state("user state").await.unwrap();
    }
    let Some(Item::Item(state)) = states.next().await else { panic!("no state") };
    assert_eq!((&*state.state, state.join), (b"user state".as_slice(), false));
    stop_all(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn events_begin_with_a_snapshot_and_each_change_has_its_evidence() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 3).await;
    let mut events = nodes[0].events();
    let snapshot = events.next().await.unwrap();
    let EventKind::Snapshot(members) = &snapshot.kind else { panic!("{snapshot:?}") };
    assert_eq!(members.len(), 3);

    nodes[2].stop().await;
    let mut version = snapshot.version;
    let mut changes = Vec::new();
    while changes.last() != Some(&Change::Failed) {
        let event = events.next().await.unwrap();
        let EventKind::Member(MemberChange { change, member, evidence, .. }) = &event.kind else {
            assert_eq!(event.version, version, "only changes of members count: {event:?}");
            continue;
        };
        assert_eq!((event.version, member.name()), (version + 1, "node-3"));
        version = event.version;
        let is_declared = match &evidence.cause {
            Cause::SuspicionExpired { accusers, .. } => !accusers.is_empty(),
            Cause::Declared { by } => &**by == "node-2",
            _ => false,
        };
        assert_eq!(is_declared, *change == Change::Failed, "{event:?}");
        changes.push(*change);
    }
    assert_eq!(changes, [Change::Suspected, Change::Failed]);
    stop_all(&nodes).await;
    while events.next().await.is_some() {}
}

#[tokio::test]
async fn a_slow_subscriber_gets_the_number_of_missed_events_and_a_new_snapshot() {
    let network = MemoryNetwork::new();
    // A node that wakes up more than a probe interval late reports that too, which would add to the
    // number.
    let config = Config { probe_interval: NEVER, ..quick() };
    let transport = network.transport(memory_address(1)).unwrap();
    let node = Cluster::builder("node-1").config(config).start_on(transport).unwrap();
    let mut events = follow(&node).await;
    for n in 0..1100 {
        node.set_tags([("n", n.to_string())]).await.unwrap();
    }
    let gap = events.next().await.unwrap();
    assert!(matches!(gap.kind, EventKind::Gap { missed: 1100 }), "{gap:?}");
    let snapshot = events.next().await.unwrap();
    let EventKind::Snapshot(members) = &snapshot.kind else { panic!("{snapshot:?}") };
    assert_eq!((snapshot.version, &*members[0].tags()["n"]), (1100, "1099"));
    assert!(node.stats().await.get("events_missed").unwrap() > 0);

    node.set_tags([("n", "last")]).await.unwrap();
    let event = events.next().await.unwrap();
    let EventKind::Member(change) = &event.kind else { panic!("{event:?}") };
    assert_eq!((event.version, &*change.member.tags()["n"]), (1101, "last"));
    node.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_can_be_stopped_twice_and_leaves_no_task() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 3).await;
    let started = tokio::runtime::Handle::current().metrics().num_alive_tasks();
    assert!(started >= 3);
    for node in &nodes {
        node.stop().await;
        node.stop().await;
        node.stopped().await;
    }
    let alive = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    eventually("all tasks have ended", || alive() == 0).await;
    assert_eq!(nodes[0].leave().await, Err(LeaveError::Stopped));
    assert!(!nodes[0].join([memory_address(2)]).await.succeeded());
    assert!(nodes[0].stats().await.get("streams_accepted").unwrap() > 0);
    // The address can be used again.
    in_memory(&network, 1).stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_node_refuses_commands_at_once() {
    let network = MemoryNetwork::new();
    for _ in 0..200 {
        let node = in_memory(&network, 1);
        node.stop().await;
        assert_eq!(node.set_user_state("late").await, Err(SendError::Stopped));
    }
}

#[tokio::test(start_paused = true)]
async fn dropping_the_last_handle_stops_the_node() {
    let network = MemoryNetwork::new();
    let node = in_memory(&network, 1);
    let other = node.clone();
    let mut events = follow(&node).await;
    drop(node);
    assert_eq!(other.set_tags([("role", "web")]).await, Ok(()), "the node stopped too early");
    drop(other);
    while events.next().await.is_some() {}
    let alive = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    eventually("all tasks have ended", || alive() == 0).await;
}

#[tokio::test]
async fn seeds_are_tried_until_one_answers() {
    let network = MemoryNetwork::new();
    let transport = network.transport(memory_address(2)).unwrap();
    let late = Cluster::builder("node-2")
        .config(quick())
        .seeds([memory_address(1)])
        .retry_interval(Duration::from_millis(50))
        .start_on(transport)
        .unwrap();
    tokio::time::sleep(Duration::from_millis(100)).await;
    let seed = in_memory(&network, 1);
    assert!(late.joined().await);
    assert_eq!(late.members().len(), 2);
    late.stop().await;
    seed.stop().await;

    let alone = in_memory(&network, 3);
    let waiting = alone.clone();
    let joined = tokio::spawn(async move { waiting.joined().await });
    alone.stop().await;
    assert!(!joined.await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_node_has_joined_if_its_seed_makes_contact_first() {
    for is_seed_before in [true, false] {
        let network = MemoryNetwork::new();
        // With these probes, the node's second attempt comes long after the seed's first.
        let config = Config { probe_interval: NEVER, ..Config::lan() };
        let seeds = is_seed_before.then(|| memory_address(1));
        let builder = Cluster::builder("node-2").config(config).seeds(seeds);
        let node = builder.start_on(network.transport(memory_address(2)).unwrap()).unwrap();
        let has_tried =
            |stats: &mingle::Stats| stats.get("reconnects") == Some(is_seed_before.into());
        eventually_stats("the first attempt", &node, has_tried).await;
        let seed = in_memory(&network, 1);
        assert!(seed.join([memory_address(2)]).await.succeeded());
        node.set_seeds([memory_address(1)]).unwrap();
        assert!(crate::common::soon(node.joined()).await);
    }
}

#[tokio::test]
async fn an_invalid_seed_counts_as_missing_and_is_never_dialled() {
    let network = MemoryNetwork::new();
    // A resolver would take the 28 for a host name.
    let builder = Cluster::builder("node-1").config(quick()).seeds(["10.0.0.0/28"]);
    let node = builder.start_on(network.transport(memory_address(1)).unwrap()).unwrap();
    eventually_stats("the seed is counted as missing", &node, |stats| {
        stats.get("missing_seeds") == Some(1)
    })
    .await;
    assert_eq!(node.stats().await.get("reconnects"), Some(0));
    node.stop().await;
}

#[tokio::test]
async fn seeds_can_be_replaced_while_a_node_runs() {
    for config in [quick(), quick().with_memberlist_rules()] {
        let network = MemoryNetwork::new();
        let transport = network.transport(memory_address(2)).unwrap();
        let builder = Cluster::builder("node-2").config(config).seeds([memory_address(9)]);
        let node = builder.retry_interval(Duration::from_secs(3600)).start_on(transport).unwrap();
        let seed = in_memory(&network, 1);
        assert!(node.set_seeds(["not an address:x"]).is_err());
        node.set_seeds([memory_address(1)]).unwrap();
        assert!(node.joined().await);
        assert_eq!(node.members().len(), 2);
        node.stop().await;
        seed.stop().await;
    }
}

#[tokio::test]
async fn two_nodes_with_the_same_name_are_reported_as_a_conflict() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 2).await;
    let mut events = follow(&nodes[0]).await;
    let transport = network.transport(memory_address(9)).unwrap();
    let twin = Cluster::builder("node-2").config(quick()).start_on(transport).unwrap();
    // The exchange itself shows the conflict to node-1, whether or not the join succeeds.
    let _ = twin.join([memory_address(1)]).await;
    let conflict = next_event(&mut events, "a conflict", |event| match &event.kind {
        EventKind::Conflict(conflict) => Some(conflict.clone()),
        _ => None,
    })
    .await;
    assert_eq!(&*conflict.name, "node-2");
    assert_eq!((conflict.held, conflict.claimed), (memory_address(2), memory_address(9)));
    twin.stop().await;
    stop_all(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_has_the_version_from_the_statistics() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 3).await;
    nodes[0].set_tags([("a", "b")]).await.unwrap();
    let snapshot = nodes[0].events().next().await.unwrap();
    assert_eq!(nodes[0].stats().await.get("view_version"), Some(snapshot.version));
    stop_all(&nodes).await;
}

#[tokio::test]
async fn at_the_limit_of_streams_the_busiest_source_loses_its_oldest() {
    let network = MemoryNetwork::new();
    let transport = network.transport(memory_address(1)).unwrap();
    let config = Config { tcp_timeout: NEVER, ..quick() };
    let start = |n, transport| {
        Cluster::builder(format!("node-{n}")).config(config.clone()).start_on(transport).unwrap()
    };
    let node = start(1, transport);
    let crowd = network.transport(memory_address(2)).unwrap();
    let mut silent = Vec::new();
    // The node accepts 512. The others wait in the queue of the listener.
    while silent.len() < 530 {
        match crowd.dial(memory_address(1)).await {
            Ok(stream) => silent.push(stream),
            Err(_) => tokio::task::yield_now().await,
        }
    }
    eventually_stats("the node accepts no more streams", &node, |stats| {
        stats.get("streams_delayed") == Some(1) && stats.get("streams_accepted") == Some(512)
    })
    .await;
    let other = start(3, network.transport(memory_address(3)).unwrap());
    let report = other.join([memory_address(1)]).await;
    assert!(report.succeeded(), "{report}");
    let stats = node.stats().await;
    assert!(stats.get("streams_crowded_out") >= Some(19), "{:?}", stats.get("streams_accepted"));
    stop_all(&[node, other]).await;
}
