//! A reliable message reaches the member that it is for, or fails. It never reaches another node
//! that has taken over the member's address.

use std::net::SocketAddr;
use std::time::Duration;

use mingle::transport::{MemoryNetwork, Transport};
use mingle::{Cluster, Config, Item, Key, Keyring, Mark, Message, Messages, SendError};
use mingle_wire::{Ack, Envelope, SeqNo, Side, StreamMessage, memberlist};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::common::{NEVER, eventually, memory_address, stop_all};

/// A network, and the settings of the nodes in it.
#[derive(Clone)]
struct Setup {
    /// `None` for the loopback interface.
    memory: Option<MemoryNetwork>,
    key: Option<Key>,
    mark: Mark,
}

impl Setup {
    /// Returns both transports, each with and without a key and a label.
    fn all(mark: Mark) -> impl Iterator<Item = Self> {
        let keys = [None, Some(Key::from_bytes(&[7; 16]).unwrap())];
        keys.into_iter().flat_map(move |key| {
            [None, Some(MemoryNetwork::new())].map(|memory| Self { memory, key: key.clone(), mark })
        })
    }

    /// Starts a node at this address, or at a free one. Its probe interval is longer than the
    /// tests, so it declares no member dead.
    async fn start(&self, name: &str, at: Option<SocketAddr>) -> Cluster {
        let config = Config { probe_interval: NEVER, ..Config::lan() };
        let mut builder = Cluster::builder(name).config(config).mark(self.mark);
        if let Some(key) = &self.key {
            builder = builder.label("lbl").keyring(Keyring::new(vec![key.clone()]));
        }
        match &self.memory {
            Some(network) => {
                let at = at.unwrap_or_else(|| memory_address(name.as_bytes()[0]));
                builder.start_on(network.transport(at).unwrap()).unwrap()
            }
            None => {
                let at = at.unwrap_or(([127, 0, 0, 1], 0).into());
                builder.bind(at.to_string()).start().await.unwrap()
            }
        }
    }

    /// Starts `a` and `b`, and waits until they see each other.
    async fn pair(&self) -> [Cluster; 2] {
        let nodes = [self.start("a", None).await, self.start("b", None).await];
        assert!(nodes[1].join([nodes[0].local_addr()]).await.succeeded());
        eventually("both see each other", || nodes.iter().all(|node| node.members().len() == 2))
            .await;
        nodes
    }
}

async fn count(node: &Cluster, name: &str) -> u64 {
    node.stats().await.get(name).unwrap()
}

async fn take(messages: &mut Messages) -> Message {
    match messages.next().await {
        Some(Item::Item(message)) => message,
        other => panic!("{other:?} instead of a message"),
    }
}

fn text(message: &Message) -> &str {
    std::str::from_utf8(&message.payload).unwrap()
}

#[tokio::test]
async fn a_node_at_the_address_of_another_member_refuses_messages_for_it() {
    for setup in Setup::all(Mark::Mingle) {
        let [a, b] = setup.pair().await;
        let address = b.local_addr();
        b.stop().await;

        let x = setup.start("x", Some(address)).await;
        let mut messages = x.messages();
        let error = a.send_reliable("b", "for b").await.unwrap_err();
        let found = Some("x".into());
        assert_eq!(error, SendError::OtherNode { name: "b".into(), address, found });
        assert_eq!(count(&x, "messages_for_others").await, 1);
        a.send_reliable(address, "for any node there").await.unwrap();
        let message = take(&mut messages).await;
        assert_eq!((text(&message), message.sender.as_deref()), ("for any node there", Some("a")));
        x.stop().await;

        let b = setup.start("b", Some(address)).await;
        let mut messages = b.messages();
        a.send_reliable("b", "for b again").await.unwrap();
        assert_eq!(
            text(&take(&mut messages).await),
            "for b again",
            "a restarted node is the same member"
        );
        stop_all(&[a, b]).await;
    }
}

#[tokio::test]
async fn an_open_stream_is_not_reused_for_another_node_at_the_same_address() {
    for setup in Setup::all(Mark::Mingle) {
        let [a, b] = setup.pair().await;
        let address = b.local_addr();
        a.send_reliable("b", "before").await.unwrap();
        b.stop().await;
        let x = setup.start("x", Some(address)).await;
        let mut messages = x.messages();
        // The first message may still go on the stream to the node that has stopped.
        let first = a.send_reliable("b", "for b").await.unwrap_err();
        let second = a.send_reliable("b", "for b").await.unwrap_err();
        let is_refusal = |error: &SendError| matches!(error, SendError::OtherNode { .. });
        assert!(is_refusal(&second), "{first}, then {second}");
        a.send_reliable(address, "for any node there").await.unwrap();
        assert_eq!(text(&take(&mut messages).await), "for any node there");
        stop_all(&[a, x]).await;
    }
}

/// A refusal carries the name of the refusing node. Here it is not UTF-8, or longer than a name may
/// be.
#[tokio::test(start_paused = true)]
async fn a_refusal_with_an_invalid_name_is_still_a_refusal() {
    for answer in [&b"\xff"[..], &[b'x'; 256]] {
        let network = MemoryNetwork::new();
        let setup = Setup { memory: Some(network.clone()), key: None, mark: Mark::Mingle };
        let [a, b] = setup.pair().await;
        let address = b.local_addr();
        b.stop().await;
        let x = network.transport(address).unwrap();
        let refusing = async {
            let (mut stream, _) = x.accept().await.unwrap();
            assert_ne!(stream.read(&mut [0; 1024]).await.unwrap(), 0, "no message");
            let (mut ack, mut sealed) = (Vec::new(), Vec::new());
            StreamMessage::Ack(Ack { seq: SeqNo(0), payload: answer }).encode(&mut ack);
            Envelope::default().seal_stream(&ack, Side::Listener, [0; 12], &mut sealed);
            stream.write_all(&sealed).await.unwrap();
        };
        let (sent, ()) = tokio::join!(a.send_reliable("b", "for b"), refusing);
        assert_eq!(sent, Err(SendError::OtherNode { name: "b".into(), address, found: None }));
        a.stop().await;
    }
}

/// A memberlist node cannot refuse a message, but it does not answer a ping for another name.
#[tokio::test]
async fn a_memberlist_node_is_pinged_by_name_before_a_message() {
    for setup in Setup::all(Mark::Plain) {
        let [a, b] = setup.pair().await;
        let address = b.local_addr();
        b.stop().await;
        let x = setup.start("x", Some(address)).await;
        let mut messages = x.messages();
        let error = a.send_reliable("b", "for b").await.unwrap_err();
        assert_eq!(error, SendError::OtherNode { name: "b".into(), address, found: None });
        assert_eq!(count(&x, "pings_for_others").await, 1);
        a.send_reliable(address, "for any node there").await.unwrap();
        let message = take(&mut messages).await;
        assert_eq!((text(&message), &message.sender), ("for any node there", &None));
        x.stop().await;

        let b = setup.start("b", Some(address)).await;
        let mut messages = b.messages();
        for _ in 0..3 {
            a.send_reliable("b", "for b again").await.unwrap();
            assert_eq!(text(&take(&mut messages).await), "for b again");
        }
        assert_eq!(count(&b, "stream_pings_received").await, 1, "an answer is valid for some time");
        stop_all(&[a, b]).await;
    }
}

/// The cached stream belongs to a mingle node, which would refuse a message for another member. The
/// node that now has the address would not.
#[tokio::test(start_paused = true)]
async fn after_a_downgrade_to_memberlist_a_member_is_pinged_by_name() {
    let network = MemoryNetwork::new();
    let mut setup = Setup { memory: Some(network.clone()), key: None, mark: Mark::Mingle };
    let [a, b] = setup.pair().await;
    let address = b.local_addr();
    a.send_reliable("b", "before").await.unwrap();
    b.stop().await;
    setup.mark = Mark::Plain;
    let b = setup.start("b", Some(address)).await;
    assert!(b.join([a.local_addr()]).await.succeeded());
    let speaks_memberlist = || a.member("b").unwrap().versions().dialect().is_none();
    eventually("a sees that b speaks memberlist", speaks_memberlist).await;
    b.stop().await;

    let other = network.transport(address).unwrap();
    // A memberlist node closes the stream when it receives an unknown message.
    let closing = async { drop(other.accept().await.unwrap()) };
    let (sent, ()) = tokio::join!(a.send_reliable("b", "first"), closing);
    assert!(sent.is_err());
    let pinged = async {
        let (mut stream, _) = other.accept().await.unwrap();
        let mut message = [0; 1024];
        let length = stream.read(&mut message).await.unwrap();
        let message = memberlist::decode_stream(&message[..length]).unwrap();
        assert!(matches!(message, StreamMessage::Ping(ping) if ping.node == "b"), "{message:?}");
    };
    let (sent, ()) = tokio::join!(a.send_reliable("b", "second"), pinged);
    assert!(sent.is_err(), "the ping was not answered");
    a.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_member_that_has_just_answered_a_probe_is_not_pinged_again() {
    let network = MemoryNetwork::new();
    let start = |name: &str, number| {
        let config = Config { probe_interval: Duration::from_secs(2), ..Config::lan() };
        let transport = network.transport(memory_address(number)).unwrap();
        Cluster::builder(name).config(config).mark(Mark::Plain).start_on(transport).unwrap()
    };
    let (a, b) = (start("a", 1), start("b", 2));
    let mut pongs = a.pongs();
    assert!(b.join([memory_address(1)]).await.succeeded());
    assert!(matches!(pongs.next().await, Some(Item::Item(_))));
    a.send_reliable("b", "hello").await.unwrap();
    assert_eq!(count(&b, "stream_pings_received").await, 0);
    stop_all(&[a, b]).await;
}

#[tokio::test]
async fn reliable_messages_state_their_sender_and_packets_do_not() {
    for setup in Setup::all(Mark::Mingle) {
        let [a, b] = setup.pair().await;
        let mut messages = b.messages();
        for _ in 0..2 {
            a.send_reliable("b", "reliable").await.unwrap();
            assert_eq!(take(&mut messages).await.sender.as_deref(), Some("a"));
        }
        a.send("b", "packet").await.unwrap();
        let message = take(&mut messages).await;
        assert_eq!((message.sender, message.from), (None, a.local_addr()));
        stop_all(&[a, b]).await;
    }
}
