//! Sends input to real nodes that has crashed other implementations. Each is refused and counted,
//! and nothing else happens.
//!
//! These tests need the process for themselves, because the last one measures its processor time,
//! and other tests would add to that.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

#[expect(dead_code, reason = "this file uses a part of it")]
#[path = "cluster/common.rs"]
mod common;

use std::io::{Read, Write};
use std::net::{TcpStream, UdpSocket};
use std::thread;
use std::time::Duration;

use common::{eventually_stats, loopback};
use mingle::{Cluster, Config, Key, Keyring, Stats};
use mingle_wire::{Envelope, Side, StreamMessage};

/// The counter that a datagram increments, and the counter's label `reason` if it has one.
type Expected = (&'static str, Option<&'static str>);

fn count(stats: &Stats, (name, reason): Expected) -> u64 {
    let found = match reason {
        Some(reason) => stats.get_reason(name, reason),
        None => stats.get(name),
    };
    found.unwrap_or_else(|| panic!("no counter {name} {reason:?}"))
}

/// Sends each datagram. Checks that its counter rises by one and that the view does not change.
async fn check(node: &Cluster, datagrams: &[(&str, Vec<u8>, Expected)]) {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let version = node.stats().await.get("view_version");
    for (what, bytes, expected) in datagrams {
        let before = count(&node.stats().await, *expected);
        socket.send_to(bytes, node.local_addr()).unwrap();
        eventually_stats(what, node, |stats| count(stats, *expected) == before + 1).await;
    }
    assert_eq!(node.members().len(), 1, "a member was added");
    assert_eq!(node.stats().await.get("view_version"), version, "a member has changed");
    let done = node.set_tags([("still", "here")]).await;
    assert_eq!(done, Ok(()), "the node no longer works");
}

const ENVELOPE: &str = "envelopes_refused";
const MESSAGE: &str = "messages_refused";

#[tokio::test]
async fn a_node_with_a_key_refuses_packets_that_it_cannot_decrypt() {
    let keyring = Keyring::new(vec![Key::from_bytes(&[7; 16]).unwrap()]);
    let node = loopback("a").keyring(keyring).start().await.unwrap();
    let with_version = |version: u8, length: usize| {
        let mut bytes = vec![0xa5; length];
        bytes[0] = version;
        bytes
    };
    let table = [
        ("an unknown cipher byte", with_version(77, 80), (ENVELOPE, Some("version_unsupported"))),
        ("a body that is not whole blocks", with_version(0, 61), (ENVELOPE, Some("decrypt"))),
        ("an encrypted body without content", with_version(1, 28), (ENVELOPE, Some("too_short"))),
        ("a version byte alone", vec![1], (ENVELOPE, Some("too_short"))),
        ("an empty datagram", Vec::new(), (ENVELOPE, Some("empty"))),
        ("an unexpected label", b"\xf4\x03lbl\x00".to_vec(), (ENVELOPE, Some("label_mismatch"))),
        ("a truncated label", b"\xf4\xff".to_vec(), (ENVELOPE, Some("label_malformed"))),
    ];
    check(&node, &table).await;
    node.stop().await;
}

#[tokio::test]
async fn a_node_without_a_key_refuses_malformed_and_unsolicited_messages() {
    let node = loopback("a").start().await.unwrap();
    let alive = |vsn: &[u8]| {
        let mut bytes = b"\x04\x86\xa4Addr\xa4\x7f\0\0\x01\xabIncarnation\x05\xa4Meta\xc0\xa4Node\xa1x\xa4Port\xcd\x1f\x0a\xa3Vsn".to_vec();
        bytes.push(0xa0 + u8::try_from(vsn.len()).unwrap());
        bytes.extend_from_slice(vsn);
        bytes
    };
    let table = [
        ("fewer values than keys", b"\x00\x85\xa5SeqNo".to_vec(), (MESSAGE, Some("truncated"))),
        ("an empty compound message", vec![7, 1, 0, 0], (MESSAGE, Some("empty_message"))),
        (
            "a compound message with a wrong number of parts",
            vec![7, 255, 0],
            (MESSAGE, Some("truncated")),
        ),
        (
            "three version bytes instead of six",
            alive(&[1, 5, 2]),
            (MESSAGE, Some("versions_length")),
        ),
        (
            "a version range with its minimum above its maximum",
            alive(&[5, 1, 2, 0, 0, 0]),
            ("versions_refused", None),
        ),
        ("an unknown message type", vec![99, 1, 2], (MESSAGE, Some("unsupported_type"))),
        (
            "the second dialect's first byte",
            vec![mingle_wire::SECOND_DIALECT, 0],
            (MESSAGE, Some("unsupported_type")),
        ),
        (
            "a string with a wrong length of 4 GiB",
            b"\x00\x81\xa4Node\xdb\xff\xff\xff\xff".to_vec(),
            (MESSAGE, Some("truncated")),
        ),
        ("a wrong checksum", vec![12, 0, 0, 0, 0, 0, 1], (ENVELOPE, Some("checksum"))),
        (
            "a truncated LZW stream",
            b"\x09\x82\xa4Algo\x00\xa3Buf\xa1\x00".to_vec(),
            (ENVELOPE, Some("decompress")),
        ),
        (
            "an ack without a ping",
            b"\x02\x82\xa7Payload\xc0\xa5SeqNo\xce\xff\xff\xff\xff".to_vec(),
            ("answers_unasked", None),
        ),
        (
            "a dead message about an unknown node",
            b"\x05\x83\xa4From\xa1y\xabIncarnation\x05\xa4Node\xa1x".to_vec(),
            ("claims_about_strangers", None),
        ),
        (
            "an incarnation of 0",
            b"\x05\x83\xa4From\xa1y\xabIncarnation\x00\xa4Node\xa1x".to_vec(),
            (MESSAGE, Some("incarnation")),
        ),
        (
            "the highest incarnation, which Go would wrap to 0",
            b"\x05\x83\xa4From\xa1y\xabIncarnation\xce\xff\xff\xff\xff\xa4Node\xa1x".to_vec(),
            (MESSAGE, Some("incarnation")),
        ),
    ];
    check(&node, &table).await;
    node.stop().await;
}

/// Returns the bytes that carry a message on a stream, compressed.
fn compressed(message: &[u8]) -> Vec<u8> {
    let mut sealed = Vec::new();
    Envelope::default().seal_stream(message, Side::Dialer, [0; 12], &mut sealed);
    assert!(sealed.len() < 64 << 10, "{} bytes", sealed.len());
    sealed
}

/// The node shares one thread with the test, so work that it does not move to other threads delays
/// it. Unlike a delay, its share of the processor time does not depend on the machine and its load.
#[cfg(unix)]
#[tokio::test]
async fn decompressing_small_messages_to_megabytes_does_not_delay_the_node() {
    use rustix::time::{ClockId, clock_gettime};

    let used = || {
        [ClockId::ThreadCPUTime, ClockId::ProcessCPUTime]
            .map(|it| Duration::try_from(clock_gettime(it)).unwrap())
    };
    let mut user = Vec::new();
    StreamMessage::User(&vec![0; 20 << 20]).encode(&mut user);
    // A view that claims the highest number of members, but has no valid one.
    let mut view =
        b"\x06\x83\xa5Nodes\xce\x00\x10\x00\x00\xacUserStateLen\x00\xa4Join\xc2".to_vec();
    view.resize(39 << 20, 0xc0);
    let messages = [compressed(&user), compressed(&view)];
    let config = Config { tcp_timeout: common::NEVER, ..common::quick() };
    let node = loopback("a").config(config).start().await.unwrap();
    let to = node.local_addr();
    let send = |message: Vec<u8>| {
        thread::spawn(move || {
            let mut stream = TcpStream::connect(to).unwrap();
            stream.write_all(&message).unwrap();
            // Wait until the node closes the stream.
            let _ = stream.read(&mut [0]);
        })
    };
    let before = used();
    let clients: Vec<_> = (0..100).map(|number| send(messages[number % 2].clone())).collect();
    eventually_stats("the node has read all messages", &node, |stats| {
        let [user, view] = ["user_messages_received", "stream_messages_refused"];
        (stats.get(user), stats.get(view)) == (Some(50), Some(50))
    })
    .await;
    let [own, all] = [0, 1].map(|it| used()[it] - before[it]);
    println!("the thread of the node has used {own:?} of {all:?}");
    assert!(own < all / 3);
    clients.into_iter().for_each(|client| client.join().unwrap());
    node.stop().await;
}
