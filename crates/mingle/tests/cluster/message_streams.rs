//! Reliable messages between mingle nodes share one stream, which stays open between them.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use mingle::transport::{MemoryNetwork, MemoryTransport, Transport};
use mingle::{
    Builder, Cluster, Config, Delegate, Incarnation, Item, Key, Keyring, Mark, Messages,
    RequestError, SendError, State, Versions,
};
use mingle_wire::memberlist::PushPullWriter;
use mingle_wire::{
    Ack, Alive, Envelope, NodeState, SeqNo, Side, StreamDecoder, StreamMessage, memberlist,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;

use crate::common::{
    NEVER, cluster, eventually, eventually_stats, in_memory, memory_address, stop_all,
};

async fn count(node: &Cluster, name: &str) -> u64 {
    node.stats().await.get(name).unwrap()
}

/// Returns a builder for a node on the loopback interface with the default timing.
fn loopback(name: &str) -> Builder {
    Cluster::builder(name).bind("127.0.0.1:0")
}

/// Starts two nodes, with this key if there is one, and waits until they see each other.
async fn pair(key: Option<&Key>) -> [Cluster; 2] {
    let builder = |name: &str| match key {
        None => loopback(name),
        Some(key) => loopback(name).label("lbl").keyring(Keyring::new(vec![key.clone()])),
    };
    let nodes = [builder("a").start().await.unwrap(), builder("b").start().await.unwrap()];
    assert!(nodes[1].join([nodes[0].local_addr()]).await.succeeded());
    eventually("both see each other", || nodes.iter().all(|node| node.members().len() == 2)).await;
    nodes
}

/// Receives `count` messages, and returns the number at the beginning of each.
async fn take(messages: &mut Messages, count: u32) -> Vec<u32> {
    let mut taken = Vec::new();
    while taken.len() < count as usize {
        match messages.next().await.unwrap() {
            Item::Item(message) => {
                taken.push(u32::from_be_bytes(message.payload[..4].try_into().unwrap()));
            }
            Item::Gap { missed } => panic!("{missed} messages were lost after {}", taken.len()),
        }
    }
    taken
}

#[tokio::test]
async fn concurrent_messages_arrive_once() {
    let nodes = pair(None).await;
    send_concurrently(&nodes[0], &nodes[1]).await;
    stop_all(&nodes).await;
}

/// With the real clock, a slow machine would add streams that test the link.
#[tokio::test(start_paused = true)]
async fn concurrent_messages_share_one_stream() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 2).await;
    let accepted = count(&nodes[1], "streams_accepted").await;
    send_concurrently(&nodes[0], &nodes[1]).await;
    assert_eq!(count(&nodes[1], "streams_accepted").await - accepted, 1);
    stop_all(&nodes).await;
}

async fn send_concurrently(a: &Cluster, b: &Cluster) {
    const MANY: u32 = 5_000;
    let mut messages = b.messages();
    let taking = tokio::spawn(async move { take(&mut messages, MANY).await });
    let mut sending = JoinSet::new();
    for number in 0..MANY {
        let (a, to) = (a.clone(), b.name().to_owned());
        sending.spawn(async move { a.send_reliable(&*to, number.to_be_bytes()).await });
    }
    for sent in sending.join_all().await {
        assert_eq!(sent, Ok(()));
    }
    let mut taken = taking.await.unwrap();
    taken.sort_unstable();
    assert_eq!(taken, (0..MANY).collect::<Vec<_>>());
    assert_eq!(count(a, "kept_stream_messages_sent").await, u64::from(MANY));
    assert_eq!(count(b, "kept_stream_messages_received").await, u64::from(MANY));
    assert_eq!(count(b, "user_messages_received").await, 0, "a message had its own stream");
}

#[tokio::test]
async fn messages_of_any_size_arrive_in_order() {
    const MANY: u32 = 200;
    let key = Key::from_bytes(&[7; 16]).unwrap();
    let [a, b] = pair(Some(&key)).await;
    let mut messages = b.messages();
    let taking = tokio::spawn(async move { take(&mut messages, MANY).await });
    for number in 0..MANY {
        let mut payload = number.to_be_bytes().to_vec();
        payload.resize(4 + (number as usize % 7) * 40_000, 0x5a);
        a.send_reliable(b.local_addr(), payload).await.unwrap();
    }
    assert_eq!(taking.await.unwrap(), (0..MANY).collect::<Vec<_>>());
    stop_all(&[a, b]).await;
}

/// Messages that are encrypted with a removed key are refused, also on a stream that was already
/// open.
#[tokio::test]
async fn keys_can_be_replaced_while_a_stream_is_open() {
    let [old, new] = [7, 8].map(|byte| Key::from_bytes(&[byte; 16]).unwrap());
    let [a, b] = pair(Some(&old)).await;
    let mut messages = b.messages();
    a.send_reliable("b", 0_u32.to_be_bytes()).await.unwrap();
    for node in [&a, &b] {
        node.install_key(new.clone()).unwrap();
    }
    for node in [&a, &b] {
        node.use_key(&new).unwrap();
    }
    for node in [&a, &b] {
        node.remove_key(&old).unwrap();
    }
    a.send_reliable("b", 1_u32.to_be_bytes()).await.unwrap();
    assert_eq!(take(&mut messages, 2).await, [0, 1]);
    let failed = count(&a, "streams_broken").await;
    assert_eq!(failed, 0, "the stream broke");

    let third = Key::from_bytes(&[9; 16]).unwrap();
    b.install_key(third.clone()).unwrap();
    b.use_key(&third).unwrap();
    b.remove_key(&new).unwrap();
    let error = a.send_reliable("b", 2_u32.to_be_bytes()).await.unwrap_err();
    assert!(matches!(error, SendError::Request(RequestError::Exchange { .. })), "{error}");
    stop_all(&[a, b]).await;
}

#[tokio::test]
async fn messages_to_or_from_a_memberlist_node_have_a_stream_each() {
    let (a, b) = (loopback("a").start(), loopback("b").mark(Mark::Plain).start());
    let [a, b] = [a.await.unwrap(), b.await.unwrap()];
    assert!(b.join([a.local_addr()]).await.succeeded());
    eventually("a sees b", || a.member("b").is_some()).await;
    for (from, to) in [(&a, &b), (&b, &a)] {
        let mut messages = to.messages();
        for number in 0..3_u32 {
            from.send_reliable(to.name(), number.to_be_bytes()).await.unwrap();
        }
        let mut taken = take(&mut messages, 3).await;
        taken.sort_unstable();
        assert_eq!(taken, [0, 1, 2]);
        assert_eq!(count(to, "user_messages_received").await, 3);
        assert_eq!(count(from, "kept_stream_messages_sent").await, 0);
    }
    stop_all(&[a, b]).await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_is_dialled_again() {
    let network = MemoryNetwork::new();
    let mut nodes = cluster(&network, 2).await;
    nodes[0].send_reliable(memory_address(2), "before").await.unwrap();
    nodes.pop().unwrap().stop().await;
    let error = nodes[0].send_reliable(memory_address(2), "lost").await.unwrap_err();
    assert!(matches!(error, SendError::Request(RequestError::Exchange { .. })), "{error}");

    let again = in_memory(&network, 2);
    let mut messages = again.messages();
    nodes[0].send_reliable(memory_address(2), "after").await.unwrap();
    let Some(Item::Item(message)) = messages.next().await else { panic!("no message") };
    assert_eq!(&*message.payload, b"after");
    stop_all(&[nodes.pop().unwrap(), again]).await;
}

/// The queue of a subscriber has room for 1024 messages. When it is full, senders wait for up to a
/// second.
#[tokio::test]
async fn senders_wait_for_a_slow_subscriber() {
    const MANY: u32 = 4_000;
    let [a, b] = pair(None).await;
    let mut messages = b.messages();
    let sending = tokio::spawn({
        let a = a.clone();
        async move {
            let mut sends = JoinSet::new();
            for number in 0..MANY {
                let a = a.clone();
                sends.spawn(async move { a.send_reliable("b", number.to_be_bytes()).await });
            }
            sends.join_all().await
        }
    });
    eventually_stats("the queue is full", &b, |stats| {
        stats.get("kept_stream_messages_received").is_some_and(|received| received >= 1_024)
    })
    .await;
    let mut taken = take(&mut messages, MANY).await;
    taken.sort_unstable();
    assert_eq!(taken, (0..MANY).collect::<Vec<_>>());
    assert!(sending.await.unwrap().iter().all(Result::is_ok));
    stop_all(&[a, b]).await;
}

/// Returns the bytes of a message with this number, as the dialer sends them.
fn numbered(number: u32) -> Vec<u8> {
    let (mut message, mut sealed) = (Vec::new(), Vec::new());
    StreamMessage::Numbered { number: SeqNo(number), payload: b"raw" }.encode(&mut message);
    let side = if number == 1 { Side::Dialer } else { Side::Listener };
    Envelope::default().seal_stream(&message, side, [0; 12], &mut sealed);
    sealed
}

/// Reads the next message from the listener. Returns `None` if it has closed the stream.
fn read_answer(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let mut decoder = StreamDecoder::new(Side::Listener);
    let mut chunk = [0; 256];
    loop {
        if let Some(body) = decoder.poll(&Envelope::default()).unwrap() {
            return Some(body);
        }
        match stream.read(&mut chunk).unwrap() {
            0 => return None,
            length => decoder.push(&chunk[..length]),
        }
    }
}

fn dial(to: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(to).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    stream
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_with_a_wrong_number_or_another_message_is_closed() {
    let node = loopback("a").start().await.unwrap();
    let mut ack = Vec::new();
    StreamMessage::Ack(Ack { seq: SeqNo(1), payload: &[] }).encode(&mut ack);
    let invalid = [numbered(3), numbered(1), ack, b"\x63 an unknown message".to_vec()];
    for (before, wrong) in invalid.into_iter().enumerate() {
        let to = node.local_addr();
        let is_closed = tokio::task::spawn_blocking(move || {
            let mut stream = dial(to);
            stream.write_all(&numbered(1)).unwrap();
            let body = read_answer(&mut stream).unwrap();
            let Ok(StreamMessage::Ack(ack)) = memberlist::decode_stream(&body) else {
                panic!("no ack")
            };
            assert_eq!((ack.seq, ack.payload), (SeqNo(1), &b"keeps"[..]));
            stream.write_all(&wrong).unwrap();
            read_answer(&mut stream).is_none()
        });
        assert!(is_closed.await.unwrap());
        let refused = count(&node, "stream_messages_refused").await;
        assert_eq!(refused, before as u64 + 1);
    }
    node.stop().await;
}

/// At the limit, the listener acknowledges the message and closes the stream. The sender opens a
/// new stream for the next message, so nothing is lost.
#[tokio::test]
async fn at_the_limit_of_open_streams_each_message_has_its_own() {
    const LIMIT: usize = 1_024;
    let network = MemoryNetwork::new();
    let node = in_memory(&network, 1);
    let crowd = network.transport(memory_address(2)).unwrap();
    let mut streams = Vec::new();
    for number in 0..=LIMIT {
        let mut stream = crowd.dial(memory_address(1)).await.unwrap();
        stream.write_all(&numbered(1)).await.unwrap();
        let mut answer = [0; 64];
        let length = stream.read(&mut answer).await.unwrap();
        let Ok(StreamMessage::Ack(ack)) = memberlist::decode_stream(&answer[..length]) else {
            panic!("no ack")
        };
        assert_eq!(ack.payload == b"keeps", number < LIMIT, "stream {number}");
        streams.push(stream);
    }
    assert_eq!(
        streams.last_mut().unwrap().read(&mut [0]).await.unwrap(),
        0,
        "the last stream is still open"
    );
    let other = in_memory(&network, 3);
    assert!(other.join([memory_address(1)]).await.succeeded());
    let mut messages = node.messages();
    for number in 0..3_u32 {
        other.send_reliable(memory_address(1), number.to_be_bytes()).await.unwrap();
    }
    assert_eq!(take(&mut messages, 3).await, [0, 1, 2]);
    stop_all(&[node, other]).await;
}

/// Acts as a member that agrees to keep the stream of its first message. Returns when the node
/// closes it.
async fn keep_first_stream(transport: MemoryTransport) {
    let (mut stream, _) = transport.accept().await.unwrap();
    assert_ne!(stream.read(&mut [0; 1024]).await.unwrap(), 0, "no message");
    let (mut ack, mut sealed) = (Vec::new(), Vec::new());
    StreamMessage::Ack(Ack { seq: SeqNo(1), payload: b"keeps" }).encode(&mut ack);
    Envelope::default().seal_stream(&ack, Side::Listener, [0; 12], &mut sealed);
    stream.write_all(&sealed).await.unwrap();
    assert_eq!(stream.read(&mut [0; 1]).await.unwrap(), 0);
}

/// A node keeps 256 streams open. It closes the stream to any further member after each message.
#[tokio::test]
async fn messages_arrive_at_more_members_than_streams_can_stay_open() {
    const MANY: u16 = 300;
    let network = MemoryNetwork::new();
    // Each member accepts only one stream, which a push/pull must not take.
    let config =
        Config { probe_interval: NEVER, push_pull_interval: Duration::ZERO, ..Config::lan() };
    let transport = network.transport(memory_address(1)).unwrap();
    let node = Cluster::builder("a").config(config).start_on(transport).unwrap();
    let names: Vec<_> = (0..MANY).map(|number| format!("member-{number}")).collect();
    let (mut view, mut members) = (Vec::new(), JoinSet::new());
    let mut writer = PushPullWriter::new(&mut view, true, MANY.into());
    for (name, number) in names.iter().zip(0..MANY) {
        let [high, low] = number.to_be_bytes();
        let address = SocketAddr::from(([10, 1, high, low], 7946));
        let versions = Versions::current(Delegate::SERF, Mark::Mingle);
        let incarnation = Incarnation::FIRST;
        let alive = Alive { incarnation, node: name, address: address.into(), meta: b"", versions };
        writer.record(&NodeState { state: State::Alive, alive });
        members.spawn(keep_first_stream(network.transport(address).unwrap()));
    }
    writer.finish();
    let mut stream =
        network.transport(memory_address(2)).unwrap().dial(memory_address(1)).await.unwrap();
    stream.write_all(&view).await.unwrap();
    eventually("the node knows all members", || node.members().len() == 1 + usize::from(MANY))
        .await;

    for name in &names {
        assert_eq!(node.send_reliable(name.as_str(), "hello").await, Ok(()));
    }
    for _ in 256..MANY {
        members.join_next().await.unwrap().unwrap();
    }
    assert_eq!(members.len(), 256, "the other streams stay open");
    assert!(members.try_join_next().is_none());
    node.stop().await;
}

/// An unfinished message occupies memory, so its stream times out sooner than an idle one.
#[tokio::test(start_paused = true)]
async fn a_stream_with_an_unfinished_message_times_out() {
    let network = MemoryNetwork::new();
    let node = in_memory(&network, 1);
    let crowd = network.transport(memory_address(2)).unwrap();
    let mut stream = crowd.dial(memory_address(1)).await.unwrap();
    stream.write_all(&numbered(1)).await.unwrap();
    assert_ne!(stream.read(&mut [0; 64]).await.unwrap(), 0, "no ack");
    let next = numbered(2);
    stream.write_all(&next[..next.len() - 1]).await.unwrap();
    let start = tokio::time::Instant::now();
    assert_eq!(stream.read(&mut [0; 64]).await.unwrap(), 0, "the stream is still open");
    assert!(start.elapsed() < Duration::from_secs(5), "{:?}", start.elapsed());
    assert_eq!(count(&node, "streams_timed_out").await, 1);
    node.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_stream_is_closed_and_replaced_for_the_next_message() {
    let network = MemoryNetwork::new();
    let nodes = cluster(&network, 2).await;
    let mut messages = nodes[1].messages();
    for number in 0..2_u32 {
        let before = count(&nodes[1], "streams_accepted").await;
        nodes[0].send_reliable(memory_address(2), number.to_be_bytes()).await.unwrap();
        assert!(count(&nodes[1], "streams_accepted").await > before, "no new stream");
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert_eq!(count(&nodes[1], "exchanges_open").await, 0);
    }
    assert_eq!(take(&mut messages, 2).await, [0, 1]);
    stop_all(&nodes).await;
}
