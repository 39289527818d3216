//! The compression of typed messages between members with equal and with different settings.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use mingle::messaging::{Compression, Compressor, Lz4, Raw, Subscriber};
use mingle::transport::MemoryNetwork;
use mingle::{CallError, Cluster, Item, NotSent, StartError, Target};

use crate::common::{add_member_of_0_2, all_see_alive, eventually, memory_address, patient, soon};

const HOUR: Duration = Duration::from_secs(3600);

/// LZ4 under any name. It counts the messages that it compresses, and has a fault for each message
/// that begins with the name of one.
#[derive(Clone)]
struct Probe {
    name: &'static str,
    compressed: Arc<AtomicUsize>,
}

impl Probe {
    fn new(name: &'static str) -> Self {
        Self { name, compressed: Arc::default() }
    }

    fn setting(&self) -> Compression {
        Compression::with(self.clone())
    }

    /// Returns the number of compressed messages since the last call.
    fn take(&self) -> usize {
        self.compressed.swap(0, Ordering::Relaxed)
    }
}

impl Compressor for Probe {
    fn name(&self) -> &str {
        self.name
    }

    fn compress(&self, plain: &[u8]) -> io::Result<Vec<u8>> {
        assert!(!plain.starts_with(b"panic in compress"), "a bug");
        self.compressed.fetch_add(1, Ordering::Relaxed);
        Lz4.compress(plain)
    }

    fn decompress(&self, compressed: &[u8], plain: &mut [u8]) -> io::Result<usize> {
        let length = Lz4.decompress(compressed, plain)?;
        assert!(!plain.starts_with(b"panic in decompress"), "a bug");
        Ok(match plain {
            [b'm', b'o', b'r', b'e', ..] => length + 1,
            [b'l', b'e', b's', b's', ..] => length - 1,
            _ => length,
        })
    }
}

/// Starts `node-N`, which answers each request with its bytes.
fn start(network: &MemoryNetwork, n: u8, compression: Compression) -> Cluster {
    let builder = Cluster::builder(format!("node-{n}")).config(patient());
    let transport = network.transport(memory_address(n)).unwrap();
    let node = builder.message_compression(compression).start_on(transport).unwrap();
    let mut requests = node.raw("m").requests();
    tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            request.respond(&request).unwrap();
        }
    });
    node
}

async fn cluster<const N: usize>(
    network: &MemoryNetwork,
    settings: [Compression; N],
) -> Vec<Cluster> {
    let nodes = Vec::from_iter((1..).zip(settings).map(|(n, it)| start(network, n, it)));
    for node in &nodes[1..] {
        assert!(node.join([memory_address(1)]).await.succeeded());
    }
    eventually("all see each other", || all_see_alive(&nodes, N)).await;
    nodes
}

/// Returns a message that fits into a packet when it is compressed.
fn padded(start: &str) -> Bytes {
    format!("{start:5000}").into()
}

/// Returns a message that is too long for a packet even when it is compressed.
fn long() -> Bytes {
    (0..5000).map(|n| format!("item number {n}, ")).collect::<String>().into()
}

async fn next(subscriber: &mut Subscriber<Raw>) -> Result<Bytes, String> {
    match soon(subscriber.next_checked()).await.unwrap() {
        Ok(Item::Item(received)) => Ok(received.message.0),
        Ok(Item::Gap { missed }) => panic!("{missed} are missing"),
        Err(error) => Err(error.reason.to_string()),
    }
}

/// Sends from the first node to the last in six ways, each of which must work: two kinds of request,
/// two kinds of direct message, packets and the tree.
async fn send_in_every_way(nodes: &[Cluster]) {
    let (raw, last) = (nodes[0].raw("m"), nodes.last().unwrap());
    let (name, mut messages) = (last.local().name().to_owned(), last.raw("m").subscribe());
    assert!(raw.request(&*name, long()).await.unwrap().0 == long());
    let mut answers = raw.request_all(Target::others(), long());
    for _ in 1..nodes.len() {
        assert!(answers.next().await.unwrap().result.unwrap().0 == long());
    }
    for (target, message) in [
        (Target::from(&*name), long()),
        (Target::all().except(["node-1"]), long()),
        (Target::others(), padded("")),
        (Target::others(), long()),
    ] {
        assert!(raw.publish(target, message.clone()).await.unwrap().is_complete());
        assert!(next(&mut messages).await.unwrap() == message);
    }
}

#[tokio::test(start_paused = true)]
async fn members_with_the_same_compressor_use_it_in_every_way() {
    let [sender, receiver] = ["zip"; 2].map(Probe::new);
    let nodes = cluster(&MemoryNetwork::new(), [sender.setting(), receiver.setting()]).await;
    send_in_every_way(&nodes).await;
    assert_eq!((sender.take(), receiver.take()), (6, 2));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_lacks_the_compressor_gets_everything_uncompressed() {
    for lacking in [Compression::off(), Compression::default(), Probe::new("other").setting()] {
        let zip = Probe::new("zip");
        let nodes = cluster(&MemoryNetwork::new(), [zip.setting(), zip.setting(), lacking]).await;
        send_in_every_way(&nodes).await;
        assert_eq!(zip.take(), 1, "only the answer of node-2 to node-1");
        assert!(nodes[2].raw("m").request("node-1", long()).await.unwrap().0 == long());
        assert_eq!(zip.take(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_kept_message_is_readable_for_a_late_member_without_the_compressor() {
    for (name, size, compressed) in [("zip", 5000, 0), ("lz4", 4095, 0), ("lz4", 4096, 1)] {
        let (network, probe) = (MemoryNetwork::new(), Probe::new(name));
        let nodes = cluster(&network, [probe.setting().min_size(1), probe.setting()]).await;
        let message = Bytes::from(vec![7; size]);
        let kept = nodes[0].raw("m").publish(Target::others(), message.clone()).keep(HOUR);
        assert!(kept.await.unwrap().is_complete());
        assert_eq!(probe.take(), compressed, "{name}, {size} bytes");

        let late = start(&network, 3, Compression::off());
        assert!(late.join([memory_address(2)]).await.succeeded());
        assert_eq!(next(&mut late.raw("m").subscribe()).await, Ok(message));
    }
}

#[tokio::test(start_paused = true)]
async fn short_messages_are_compressed_from_the_smallest_size_on_but_not_for_version_0_2() {
    let (network, lz4) = (MemoryNetwork::new(), Probe::new("lz4"));
    let nodes = cluster(&network, [lz4.setting().min_size(100), Compression::off()]).await;
    for (size, compressed) in [(99, 0), (100, 1)] {
        let answer = nodes[0].raw("m").request("node-2", vec![7; size]).await.unwrap();
        assert_eq!((answer.0, lz4.take()), (vec![7; size].into(), compressed));
    }
    add_member_of_0_2(&network, &nodes[0]).await;
    for (size, compressed) in [(4095, 0), (4096, 1)] {
        let error = nodes[0].raw("m").request("old", vec![7; size]).await.unwrap_err();
        assert!(matches!(error, CallError::NotSent { why: NotSent::Unreachable { .. }, .. }));
        assert_eq!(lz4.take(), compressed, "{size} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn the_setting_decides_how_many_bytes_travel() {
    for (setting, is_compressed) in [
        (Compression::off(), false),
        (Compression::default(), true),
        #[cfg(feature = "snappy")]
        (Compression::with(mingle::messaging::Snappy), true),
    ] {
        let nodes = cluster(&MemoryNetwork::new(), [setting.clone(), setting.clone()]).await;
        let message = Bytes::from(vec![7; 1 << 20]);
        assert!(nodes[0].raw("m").request("node-2", message.clone()).await.unwrap().0 == message);
        for node in &nodes {
            let received = node.stats().await.get("stream_bytes_in").unwrap();
            assert_eq!(received < 1 << 18, is_compressed, "{setting:?}: {received} bytes");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_compressor_that_lies_or_panics_costs_one_message() {
    let zip = Probe::new("zip");
    let nodes = cluster(&MemoryNetwork::new(), [zip.setting(), zip.setting()]).await;
    let (raw, mut messages) = (nodes[0].raw("m"), nodes[1].raw("m").subscribe());
    let panicked = "the compressor `zip` panicked: a bug";
    for (fault, reason) in [
        ("more", "the compressor `zip` returned 5001 bytes instead of 5000"),
        ("less", "the compressor `zip` returned 4999 bytes instead of 5000"),
        ("panic in decompress", panicked),
    ] {
        let why = NotSent::Undecodable { reason: reason.into() };
        let expected = CallError::NotSent { member: Some("node-2".into()), why };
        assert_eq!(raw.request("node-2", padded(fault)).await, Err(expected));
        assert!(raw.publish(Target::others(), padded(fault)).await.unwrap().is_complete());
        assert_eq!(next(&mut messages).await, Err(reason.to_owned()));
    }
    let why = NotSent::Encoding { reason: panicked.into() };
    let expected = Some(CallError::NotSent { member: None, why });
    assert_eq!(raw.request("node-2", padded("panic in compress")).await.err(), expected);
    assert_eq!(raw.publish(Target::all(), padded("panic in compress")).await.err(), expected);
    send_in_every_way(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn only_another_compressor_is_announced_and_new_tags_keep_it() {
    let network = MemoryNetwork::new();
    for (n, name, tag) in [(1, "zip", Some("zip")), (2, "lz4", None)] {
        let node = start(&network, n, Probe::new(name).setting());
        node.set_tags([("role", "web")]).await.unwrap();
        assert_eq!(node.local().tags().get("mingle.compressor").map(String::as_str), tag);
    }
}

#[test]
fn invalid_settings_are_refused_at_the_start() {
    let check = |setting| Cluster::builder("a").message_compression(setting).validate();
    assert_eq!(check(Compression::default().min_size(1 << 20)), Ok(()));
    let (size, high) = ((1 << 20) + 1, 1 << 20);
    let expected = Err(StartError::CompressionSize { size, high });
    assert_eq!(check(Compression::default().min_size(size)), expected);
    let expected = Err(StartError::CompressorName { name: String::new() });
    assert_eq!(check(Probe::new("").setting()), expected);
}
