//! Replays captured messages of mingle 0.1 to a current node. Live tests with such nodes are in
//! `interop`.

use std::net::SocketAddr;
use std::path::Path;

use mingle::transport::{MemoryNetwork, MemoryTransport, Transport};
use mingle::{Cluster, Config, Item, Key, Keyring};
use mingle_wire::{Envelope, Side, StreamDecoder, StreamMessage, memberlist};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::common::{NEVER, eventually};

/// The address of the old node, which is part of the captured bytes.
const OLD: &str = "127.0.0.1:17946";
/// The address of the current node.
const NEW: &str = "127.0.0.1:17947";

fn captured(file: &str) -> Vec<u8> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../wire/vectors/mingle-0.1");
    std::fs::read(folder.join(file)).unwrap()
}

/// Starts a current node, and returns it with the transport of the old one. Probes are too rare to
/// interfere.
fn start(key: Option<&Key>) -> (Cluster, MemoryTransport) {
    let network = MemoryNetwork::new();
    let old = network.transport(OLD.parse().unwrap()).unwrap();
    let config = Config { probe_interval: NEVER, ..Config::lan() };
    let mut builder = Cluster::builder("new").config(config);
    if let Some(key) = key {
        builder = builder.label("lbl-test").keyring(Keyring::new(vec![key.clone()]));
    }
    (builder.start_on(network.transport(NEW.parse().unwrap()).unwrap()).unwrap(), old)
}

/// Opens a stream from the old node to the current one, and writes captured bytes.
async fn replay(old: &MemoryTransport, file: &str) -> <MemoryTransport as Transport>::Stream {
    let mut stream = old.dial(NEW.parse().unwrap()).await.unwrap();
    stream.write_all(&captured(file)).await.unwrap();
    stream
}

#[tokio::test(start_paused = true)]
async fn a_node_of_version_0_1_can_join_and_send_messages() {
    let key = Key::from_bytes(&(0..16).collect::<Vec<u8>>()).unwrap();
    for (ending, key) in [(".bin", None), ("-label-enc16.bin", Some(&key))] {
        let (new, old) = start(key);
        let mut stream = replay(&old, &format!("join-request{ending}")).await;
        assert_ne!(stream.read(&mut [0; 1]).await.unwrap(), 0, "no answer to the join");
        let datagram = captured(&format!("alive{ending}"));
        old.try_send_to(&datagram, NEW.parse::<SocketAddr>().unwrap()).unwrap();
        for name in ["old", "other"] {
            eventually(name, || new.member(name).is_some()).await;
            assert_eq!(new.member(name).unwrap().versions().dialect(), Some(0));
        }

        let mut messages = new.messages();
        let mut stream = replay(&old, &format!("kept-stream{ending}")).await;
        for payload in ["one", "two", "three"] {
            let Some(Item::Item(message)) = messages.next().await else { panic!("no {payload}") };
            assert_eq!((&*message.payload, message.sender), (payload.as_bytes(), None));
        }
        assert_ne!(stream.read(&mut [0; 1]).await.unwrap(), 0, "no acknowledgement");
        new.stop().await;
    }
}

/// The old node accepted exactly the captured request, and sent the captured answer.
#[tokio::test(start_paused = true)]
async fn a_node_of_version_0_1_accepts_a_message() {
    let (new, old) = start(None);
    replay(&old, "join-request.bin").await.read_exact(&mut [0; 1]).await.unwrap();
    eventually("the old node is a member", || new.member("old").is_some()).await;
    let sending = tokio::spawn({
        let new = new.clone();
        async move { new.send_reliable("old", "one").await }
    });

    let (mut stream, _) = old.accept().await.unwrap();
    let mut chunk = [0; 1024];
    let length = stream.read(&mut chunk).await.unwrap();
    let mut decoder = StreamDecoder::new(Side::Dialer);
    decoder.push(&chunk[..length]);
    let body = decoder.poll(&Envelope::default()).unwrap().unwrap();
    let Ok(StreamMessage::Ping(ping)) = memberlist::decode_stream(&body) else { panic!("no ping") };
    assert_eq!((ping.node, ping.source.node), ("old", "new"));
    stream.write_all(&captured("ping-answer.bin")).await.unwrap();

    let (mut stream, _) = old.accept().await.unwrap();
    let expected = captured("named-request.bin");
    let mut request = vec![0; expected.len()];
    stream.read_exact(&mut request).await.unwrap();
    assert_eq!(request, expected);
    stream.write_all(&captured("named-answer.bin")).await.unwrap();
    assert_eq!(sending.await.unwrap(), Ok(()));
    new.stop().await;
}
