//! Short messages of concurrent tasks share packets.

use std::collections::BTreeMap;
use std::pin::pin;
use std::task::{Context, Waker};

use mingle::transport::{MemoryNetwork, MemoryTransport, Transport};
use mingle::{Builder, Cluster, Item, Key, Keyring, SendError};
use mingle_wire::{Message, memberlist};
use tokio::task::JoinSet;

use crate::common::{Start, in_memory, loopback, memory_address, soon, stop_all};

/// Sends 50 numbered messages from each task to the address that `to` returns for it.
async fn send_from_tasks(node: &Cluster, tasks: u8, to: impl Fn(u8) -> std::net::SocketAddr) {
    let send = |task| {
        let (node, to) = (node.clone(), to(task));
        async move {
            for number in 0..50 {
                let mut payload = vec![task, number];
                payload.resize(64, 0);
                node.send(to, payload).await.unwrap();
            }
        }
    };
    (0..tasks).map(send).collect::<JoinSet<_>>().join_all().await;
}

/// Returns the packets that wait at a transport, each as the list of its user messages.
fn packets(transport: &MemoryTransport) -> Vec<Vec<Vec<u8>>> {
    let mut buffer = [0; 2000];
    let next = || {
        let (length, _) = transport.try_recv_from(&mut buffer).ok()?;
        assert!(length <= 508, "{length} bytes may be lost where a single message is not");
        let payload = |message| match message {
            Ok(Message::User(payload)) => <[u8]>::to_vec(payload),
            other => panic!("{other:?}"),
        };
        Some(memberlist::messages(&buffer[..length]).map(payload).collect())
    };
    std::iter::from_fn(next).collect()
}

/// Checks that these tasks' messages are there once each, and in the order of sending.
fn assert_complete(messages: &[Vec<u8>], tasks: impl Iterator<Item = u8>) {
    let mut numbers = BTreeMap::<u8, Vec<u8>>::new();
    for message in messages {
        numbers.entry(message[0]).or_default().push(message[1]);
    }
    assert_eq!(numbers, tasks.map(|task| (task, (0..50).collect())).collect());
}

#[tokio::test(start_paused = true)]
async fn concurrent_tasks_share_short_packets_and_a_single_task_does_not() {
    let network = MemoryNetwork::new();
    let (node, peer) = (in_memory(&network, 1), network.transport(memory_address(2)).unwrap());
    send_from_tasks(&node, 1, |_| peer.local_addr()).await;
    assert_eq!(packets(&peer).len(), 50);
    for tasks in [4, 20] {
        send_from_tasks(&node, tasks, |_| peer.local_addr()).await;
        // Every call has returned, so its message has left.
        let packets = packets(&peer);
        let messages = packets.concat();
        assert!(
            packets.len() < messages.len() * 3 / 4,
            "{} packets of {tasks} tasks",
            packets.len()
        );
        assert_complete(&messages, 0..tasks);
    }
}

#[tokio::test(start_paused = true)]
async fn each_message_goes_to_its_own_address() {
    let network = MemoryNetwork::new();
    let node = in_memory(&network, 1);
    let peers = [2, 3].map(|n| network.transport(memory_address(n)).unwrap());
    send_from_tasks(&node, 8, |task| peers[usize::from(task / 4)].local_addr()).await;
    assert_complete(&packets(&peers[0]).concat(), 0..4);
    assert_complete(&packets(&peers[1]).concat(), 4..8);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_call_leaves_no_message_behind_and_a_stopped_node_refuses() {
    let network = MemoryNetwork::new();
    let (node, peer) = (in_memory(&network, 1), network.transport(memory_address(2)).unwrap());
    let to = peer.local_addr();
    let send_in_task = || {
        let node = node.clone();
        tokio::spawn(async move { node.send(to, "other").await })
    };
    // A call waits only if it follows that of another task closely enough.
    let mut has_waited = false;
    for _ in 0..100 {
        send_in_task().await.unwrap().unwrap();
        let mut context = Context::from_waker(Waker::noop());
        has_waited |= pin!(node.send(to, "cancelled")).poll(&mut context).is_pending();
        assert_eq!(packets(&peer).concat(), [&b"other"[..], b"cancelled"]);
    }
    assert!(has_waited);
    node.stop().await;
    for _ in 0..10 {
        assert_eq!(send_in_task().await.unwrap(), Err(SendError::Stopped));
    }
}

#[tokio::test]
async fn encrypted_bundles_reach_a_subscriber() {
    send_concurrently(Builder::start).await;
}

pub(crate) async fn send_concurrently(start: impl Start) {
    let keyring = || Keyring::new(vec![Key::from_bytes(&[7; 32]).unwrap()]);
    let start = async |name| start(loopback(name).label("ours").keyring(keyring())).await.unwrap();
    let nodes = [start("a").await, start("b").await];
    let (mut subscription, mut messages) = (nodes[1].messages(), Vec::new());
    send_from_tasks(&nodes[0], 4, |_| nodes[1].local_addr()).await;
    while messages.len() < 200 {
        let Some(Item::Item(message)) = soon(subscription.next()).await else { panic!("a gap") };
        messages.push(message.payload.to_vec());
    }
    // Not every transport keeps the order.
    messages.sort_unstable();
    assert_complete(&messages, 0..4);
    stop_all(&nodes).await;
}
