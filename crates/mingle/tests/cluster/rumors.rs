//! Rumors on real sockets.

use std::time::Duration;

use bytes::Bytes;
use mingle::replication::OpenError;
use mingle::{Item, Key, PublishError, RumorSubscriber, Rumors, RumorsBuilder, StartError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

use crate::common::{eventually, loopback, soon};

fn keyless() -> RumorsBuilder {
    Rumors::builder("news").bind("127.0.0.1:0")
}

fn peer() -> RumorsBuilder {
    keyless().key(Key::from_bytes(&[7; 32]).unwrap())
}

async fn next(subscriber: &mut RumorSubscriber) -> Result<Bytes, u64> {
    match soon(subscriber.next()).await.unwrap() {
        Item::Item(rumor) => Ok(rumor.message),
        Item::Gap { missed } => Err(missed),
    }
}

#[tokio::test]
async fn a_late_peer_gets_ten_thousand_messages_in_order_with_one_pull() {
    let (early, late) = (peer().start().await.unwrap(), peer().start().await.unwrap());
    for number in 0..10_000 {
        early.publish(number.to_string()).await.unwrap();
    }
    late.set_peers([format!("localhost:{}", early.local_addr().port())]).unwrap();
    eventually("all have arrived", || late.pending() == 10_000).await;
    assert_eq!(late.status().counters.deltas, 1);
    let mut messages = late.subscribe();
    for number in 0..10_000 {
        assert_eq!(next(&mut messages).await.unwrap(), number.to_string());
    }
    assert_eq!(late.pending(), 0);
    late.stop().await;
    assert_eq!(messages.next().await, None);
    assert_eq!(late.publish("x").await, Err(PublishError::Stopped));
}

#[tokio::test]
async fn a_message_right_before_a_stop_arrives() {
    let stays = peer().start().await.unwrap();
    let goes = peer().peers([stays.local_addr()]).start().await.unwrap();
    goes.publish("bye").await.unwrap();
    goes.stop().await;
    assert_eq!(next(&mut stays.subscribe()).await.unwrap(), "bye");
}

#[tokio::test]
async fn messages_of_any_length_pass_peers_that_do_not_list_their_sender() {
    let hub = peer().start().await.unwrap();
    let spoke = || peer().peers([hub.local_addr()]).start();
    let (a, b) = (spoke().await.unwrap(), spoke().await.unwrap());
    let mut messages = b.subscribe();
    for length in (1250..1400).step_by(7).chain(4087..=4096).chain([0, 65_536, 3 << 20]) {
        a.publish(vec![1; length]).await.unwrap();
        assert_eq!(next(&mut messages).await.unwrap().len(), length);
    }
}

#[tokio::test]
async fn plaintext_wrong_keys_and_garbage_move_a_counter_and_nothing_else() {
    let good = peer().start().await.unwrap();
    good.publish("secret").await.unwrap();
    let (to, socket) = (good.local_addr(), UdpSocket::bind("127.0.0.1:0").await.unwrap());
    // An unknown cipher, an empty body, a part of a block, and lengths that lie.
    let garbage: [&[u8]; 5] = [&[99; 40], &[0], &[0; 50], b"\xd2\x05\xff", b"\x07\xff\xff"];
    for bytes in garbage {
        socket.send_to(bytes, to).await.unwrap();
        let mut stream = TcpStream::connect(to).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        stream.shutdown().await.unwrap();
        assert_eq!(stream.read(&mut [0; 9]).await.unwrap(), 0);
    }
    eventually("all are counted", || good.status().refused >= 10).await;
    for stranger in [keyless().unencrypted(), keyless().key(Key::from_bytes(&[8; 32]).unwrap())] {
        let before = good.status().refused;
        let stranger = stranger.peers([to]).start().await.unwrap();
        stranger.publish("forged").await.unwrap();
        eventually("it is refused", || good.status().refused > before + 2).await;
        stranger.stop().await;
    }
    assert_eq!((good.pending(), good.status().counters.bytes_sent), (1, 0));
}

#[cfg(feature = "passphrase")]
#[tokio::test]
async fn a_passphrase_gives_the_key_of_the_reference_implementation() {
    // printf 'open sesame' | argon2 'mingle rumors news' -id -t 2 -k 19456 -p 1 -r
    let key: [u128; 2] = [0xe025d57b685777280d7edd2c432e7610, 0xdc62a75e6dc2843b30333cb90fc2d616];
    let key = Key::from_bytes(key.map(u128::to_be_bytes).as_flattened()).unwrap();
    let a = keyless().passphrase("open sesame").start().await.unwrap();
    let b = keyless().key(key).peers([a.local_addr()]).start().await.unwrap();
    a.publish("hello").await.unwrap();
    assert_eq!(next(&mut b.subscribe()).await.unwrap(), "hello");
    assert_eq!(keyless().passphrase("").start().await.unwrap_err(), OpenError::NoKey);
}

#[tokio::test]
async fn the_limit_refuses_own_messages_and_leaves_a_gap_in_those_of_others() {
    let large = peer().keep(Duration::MAX).start().await.unwrap();
    for byte in 0..5 {
        large.publish(vec![byte; 1000]).await.unwrap();
    }
    let small = peer().limit(3000).peers([large.local_addr()]).start().await.unwrap();
    let mut messages = small.subscribe();
    assert_eq!(next(&mut messages).await, Err(3));
    assert_eq!(next(&mut messages).await.unwrap()[0], 3);
    assert!(matches!(small.publish(vec![0; 1000]).await, Err(PublishError::Full(_))));
}

#[tokio::test]
async fn a_state_folder_remembers_deliveries_and_belongs_to_one_peer() {
    let folder = tempfile::tempdir().unwrap();
    let a = peer().start().await.unwrap();
    let b = peer().peers([a.local_addr()]).state(folder.path().join("new"));
    for text in ["one", "two"] {
        a.publish(text).await.unwrap();
        let running = b.clone().start().await.unwrap();
        assert_eq!(next(&mut running.subscribe()).await.unwrap(), text);
        let second = b.clone().start().await.unwrap_err();
        assert!(matches!(second, OpenError::Start(StartError::StateInUse { .. })), "{second}");
        running.stop().await;
    }
}

#[tokio::test]
async fn rumors_use_the_members_of_a_cluster_or_need_their_own_settings() {
    let a = loopback("a").start().await.unwrap();
    let b = loopback("b").seeds([a.local_addr()]).start().await.unwrap();
    let here = Rumors::builder("news").among(&a).await.unwrap();
    here.publish("hello").await.unwrap();
    let there = Rumors::builder("news").among(&b).await.unwrap();
    assert_eq!(next(&mut there.subscribe()).await.unwrap(), "hello");
    assert_eq!(keyless().among(&a).await.unwrap_err(), OpenError::SetByCluster { setting: "bind" });
    assert_eq!(keyless().start().await.unwrap_err(), OpenError::NoKey);
    assert!(matches!(peer().peers(["a:b:c"]).start().await, Err(OpenError::Peer(_))));
}
