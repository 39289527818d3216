//! Nodes in one process. A test delays a batch by sending a copy of it later.

use std::net::SocketAddr;
use std::time::Duration;

use super::wire::{Batch, Unstamped};
use super::*;
use crate::transport::MemoryNetwork;
use crate::{Cluster, Config, Incarnation, Item, Key, Keyring, Subscriber, Target};

const DEADLINE: Duration = Duration::from_secs(40);

struct Node {
    cluster: Cluster,
    incoming: Listener<Incoming>,
    batches: Subscriber<Batch>,
}

impl Node {
    /// Starts a node whose clock gives it this incarnation, and joins another one.
    async fn start(network: &MemoryNetwork, n: u8, incarnation: u32, seed: Option<&Self>) -> Self {
        let address = SocketAddr::from(([10, 0, 0, n], 7946));
        let builder = Cluster::builder(format!("n{n}")).config(Config::lan());
        let builder = builder.incarnation(Incarnation::new(incarnation).unwrap());
        let cluster = builder.start_on(network.transport(address).unwrap()).unwrap();
        let incoming = Serf::open(&cluster).listen();
        if let Some(seed) = seed.map(|seed| &seed.cluster) {
            assert!(cluster.join([seed.local_addr()]).await.succeeded());
            let is_known = || seed.member(cluster.name()).is_some_and(|it| it.state.is_live());
            let known = async {
                while !is_known() {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            };
            tokio::time::timeout(DEADLINE, known).await.unwrap();
        }
        Self { batches: cluster.subscribe(), cluster, incoming }
    }

    async fn pair(network: &MemoryNetwork) -> (Self, Self) {
        let sender = Self::start(network, 1, 1000, None).await;
        let receiver = Self::start(network, 2, 1000, Some(&sender)).await;
        (sender, receiver)
    }

    /// Sends an event, and returns its batch.
    async fn send(&mut self, name: &str) -> Batch {
        assert_eq!(Serf::open(&self.cluster).event(name, "").await.unwrap().missing, []);
        let Some(Item::Item(batch)) = self.batches.next().await else { panic!("no batch") };
        batch.message
    }

    async fn send_late(&self, batch: &Batch) {
        assert!(self.cluster.publish("n2", batch).await.unwrap().is_complete());
    }

    async fn expect(&mut self, expected: &str) {
        let text = match tokio::time::timeout(DEADLINE, self.incoming.next()).await.unwrap() {
            Some(Item::Item(Incoming::Event(event))) => event.name.clone(),
            Some(Item::Item(Incoming::Late(event))) => format!("late {}", event.name),
            other => format!("{other:?}"),
        };
        assert_eq!(text, expected);
    }
}

#[tokio::test]
async fn an_event_after_a_later_one_is_late() {
    let network = MemoryNetwork::new();
    let mut sender = Node::start(&network, 1, 1000, None).await;
    let late = sender.send("1").await;
    let mut receiver = Node::start(&network, 2, 1000, Some(&sender)).await;
    sender.send("2").await;
    sender.send_late(&late).await;
    sender.send("3").await;
    for expected in ["2", "late 1", "3"] {
        receiver.expect(expected).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_queries_does_not_push_out_an_event() {
    let (mut sender, mut receiver) = Node::pair(&MemoryNetwork::new()).await;
    sender.send("deploy").await;
    let (serf, mut flood) = (Serf::open(&sender.cluster), tokio::task::JoinSet::new());
    for _ in 0..400 {
        let query = serf.query("load", vec![0; 60_000]).to("n2");
        flood.spawn(async { drop(query.await.unwrap().next().await) });
    }
    // The paused clock advances only when the flood has come as far as it can.
    tokio::time::sleep(Duration::from_millis(500)).await;
    receiver.expect("deploy").await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_listener_misses_none_of_many_large_events() {
    const EVENTS: usize = 900;
    let network = MemoryNetwork::new();
    let Node { cluster, mut incoming, batches } = Node::start(&network, 1, 1000, None).await;
    drop(batches);
    let serf = Serf::open(&cluster);
    // The size of the batches does not divide the number of events that share a write.
    tokio::spawn(async move {
        for _ in 0..EVENTS / 60 {
            let batch = (0..60).map(|_| serf.event("report", vec![0; 64 << 10]).into_future());
            tokio::task::JoinSet::from_iter(batch).join_all().await;
        }
    });
    for _ in 0..EVENTS {
        tokio::time::sleep(Duration::from_millis(2)).await;
        let item = incoming.next().await;
        assert!(!matches!(item, Some(Item::Gap { .. }) | None), "{item:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_receiver_runs_no_event_from_before_its_start() {
    for has_packets in [true, false] {
        let network = MemoryNetwork::new();
        let (mut sender, mut receiver) = Node::pair(&network).await;
        let late = sender.send("1").await;
        receiver.expect("1").await;
        sender.send("2").await;
        receiver.expect("2").await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        receiver.cluster.stop().await;
        let mut receiver = Node::start(&network, 2, 1001, Some(&sender)).await;
        if !has_packets {
            network.cut_packets(receiver.cluster.local_addr(), sender.cluster.local_addr());
        }
        sender.send_late(&late).await;
        receiver.expect("late 1").await;
        sender.send("3").await;
        receiver.expect("3").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_event_makes_no_member_connect_to_its_sender() {
    let (mut sender, mut receiver) = Node::pair(&MemoryNetwork::new()).await;
    let accepted = async |node: &Node| node.cluster.stats().await.get("streams_accepted").unwrap();
    let before = accepted(&sender).await;
    sender.send("1").await;
    receiver.expect("1").await;
    assert_eq!(accepted(&sender).await, before);
}

#[tokio::test(start_paused = true)]
async fn events_of_a_restarted_sender_are_later_whatever_its_clock_says() {
    for incarnation in [1, 1000, 5000] {
        let network = MemoryNetwork::new();
        let (mut sender, mut receiver) = Node::pair(&network).await;
        let mut late = sender.send("1").await;
        receiver.expect("1").await;
        late.stamp.number += 1;
        sender.cluster.stop().await;
        let mut sender = Node::start(&network, 1, incarnation, Some(&receiver)).await;
        sender.send("2").await;
        receiver.expect("2").await;
        // A restart counts only if it is older than the batch's arrival.
        tokio::time::sleep(Duration::from_secs(1)).await;
        sender.send_late(&late).await;
        // This is the late event of a run that the receiver has never met.
        late.stamp.run ^= 1;
        late.stamp.incarnation += 10_000;
        sender.send_late(&late).await;
        sender.send("3").await;
        for expected in ["late 1", "late 1", "3"] {
            receiver.expect(expected).await;
        }
    }
}

#[tokio::test]
async fn the_last_event_of_a_sender_that_is_gone_still_runs() {
    let network = MemoryNetwork::new();
    let mut sender = Node::start(&network, 1, 1000, None).await;
    let last = sender.send("1").await;
    let mut receiver = Node::start(&network, 2, 1000, Some(&sender)).await;
    // A node that only has the sender's name cannot answer a question about the batch.
    let (from, to) = (sender.cluster.local_addr(), receiver.cluster.local_addr());
    sender.cluster.stop().await;
    let builder = Cluster::builder("n1").config(Config::lan());
    let silent = builder.start_on(network.transport(from).unwrap()).unwrap();
    assert!(silent.join([to]).await.succeeded());
    assert!(silent.publish("n2", &last).await.unwrap().is_complete());
    silent.leave().await.unwrap();
    receiver.expect("1").await;
}

#[tokio::test]
async fn events_in_the_released_form_run_until_their_sender_uses_batches() {
    let network = MemoryNetwork::new();
    let (mut sender, mut receiver) = Node::pair(&network).await;
    let cluster = sender.cluster.clone();
    let released = async |name: &str| {
        let event = Unstamped { name: name.to_owned(), ltime: 1, payload: Vec::new() };
        assert!(cluster.publish("n2", &event).await.unwrap().is_complete());
    };
    released("1").await;
    receiver.expect("1").await;
    sender.send("2").await;
    receiver.expect("2").await;
    released("3").await;
    receiver.expect("late 3").await;
}

#[tokio::test(start_paused = true)]
async fn a_flush_passes_on_the_events_that_wait_to_be_coalesced() {
    let network = MemoryNetwork::new();
    let (sender, mut receiver) = Node::pair(&network).await;
    let start = tokio::time::Instant::now();
    assert_eq!(
        Serf::open(&sender.cluster).event("1", "").coalesce(true).await.unwrap().missing,
        []
    );
    Serf::open(&receiver.cluster).flush().await;
    receiver.expect("1").await;
    assert!(start.elapsed() < Duration::from_millis(500));
}

#[tokio::test]
async fn a_node_stops_when_its_handles_and_listeners_are_dropped() {
    let node = Node::start(&MemoryNetwork::new(), 1, 1000, None).await;
    let mut events = node.cluster.events();
    drop(node);
    tokio::time::timeout(DEADLINE, async { while events.next().await.is_some() {} }).await.unwrap();
}

#[tokio::test]
async fn an_event_is_later_than_those_that_its_sender_has_received() {
    let network = MemoryNetwork::new();
    let (mut one, mut other) = Node::pair(&network).await;
    one.send("1").await;
    other.expect("1").await;
    let _ = other.batches.next().await;
    assert_eq!(other.send("2").await.events[0].event.ltime, 2);
}

/// Starts so many nodes that apply changes of keys, and returns the time of a rotation.
async fn rotate_among(count: u16) -> Duration {
    let (network, [old, new]) =
        (MemoryNetwork::new(), [1, 2].map(|byte| Key::from_bytes(&[byte; 32]).unwrap()));
    let mut nodes: Vec<Cluster> = Vec::new();
    for number in 0..count {
        let transport = network.transport(SocketAddr::from(([10, 0, 0, 1], 1 + number))).unwrap();
        let builder =
            Cluster::builder(format!("n{number}")).keyring(Keyring::new(vec![old.clone()]));
        let node = builder.start_on(transport).unwrap();
        if let Some(seed) = nodes.first() {
            assert!(node.join([seed.local_addr()]).await.succeeded());
        }
        let mut queries = Serf::open(&node).key_queries();
        nodes.push(node.clone());
        tokio::spawn(async move {
            while let Some(Item::Item(query)) = queries.next().await {
                let mut ring = Keyring::new(node.list_keys());
                query.request().apply(&mut ring).unwrap();
                node.set_keyring(ring).unwrap();
                query.answer(&Ok(KeyReport { keys: node.list_keys(), warning: None }));
            }
        });
    }
    let has_all = |node: &Cluster| node.select(&Target::all()).len() == nodes.len();
    let met = async {
        while !nodes.iter().all(has_all) {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(10 * DEADLINE, met).await.unwrap();
    let (start, mut rotation) =
        (std::time::Instant::now(), Serf::open(&nodes[0]).rotate(new.clone()));
    let using = KeyRequest::UseAmong(new.clone(), vec![old.fingerprint(), new.fingerprint()]);
    for expected in [KeyRequest::Install(new.clone()), using, KeyRequest::Remove(old)] {
        assert_eq!(
            rotation.next().await,
            Ok(Some((expected, nodes.len()))),
            "{:?}",
            rotation.missing()
        );
    }
    assert_eq!(rotation.next().await, Ok(None));
    let took = start.elapsed();
    assert!(nodes.iter().all(|node| node.list_keys() == [new.clone()] && has_all(node)));
    took
}

#[tokio::test(flavor = "multi_thread")]
async fn programs_take_part_in_a_rotation() {
    let count = std::env::var("TEST_MEMBERS").map_or(5, |text| text.parse().unwrap());
    println!("{count} members have taken {:.2?}", rotate_among(count).await);
}
