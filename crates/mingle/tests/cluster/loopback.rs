//! Nodes that use UDP and TCP on the loopback interface.

use std::net::SocketAddr;
use std::time::Duration;

use mingle::{
    BindAddress, Cluster, Config, ConfigError, Delegate, Item, JoinError, Key, KeyError, Keyring,
    Mark, ResolveError, StartError, State, Versions, Via,
};

use crate::common::{
    NEVER, Start, all_see_alive, eventually, eventually_stats, loopback, quick, states, stop_all,
};

fn key(byte: u8) -> Key {
    Key::from_bytes(&[byte; 32]).unwrap()
}

fn keyring(byte: u8) -> Keyring {
    Keyring::new(vec![key(byte)])
}

/// Starts two nodes, and waits until they see each other.
async fn pair(first: mingle::Builder, second: mingle::Builder) -> [Cluster; 2] {
    joined([first.start().await.unwrap(), second.start().await.unwrap()]).await
}

async fn joined(nodes: [Cluster; 2]) -> [Cluster; 2] {
    let report = nodes[1].join([nodes[0].local_addr()]).await;
    assert!(report.succeeded(), "{report}");
    eventually("both see each other", || all_see_alive(&nodes, 2)).await;
    nodes
}

/// Joins the second node to the first, which must fail. Returns the error and both nodes.
async fn refused_join(
    first: mingle::Builder,
    second: mingle::Builder,
) -> (JoinError, [Cluster; 2]) {
    let nodes = [first.start().await.unwrap(), second.start().await.unwrap()];
    let report = nodes[1].join([nodes[0].local_addr()]).await;
    assert!(!report.succeeded(), "{report}");
    let attempts = report.targets[0].result.clone().unwrap();
    let error = attempts[0].result.clone().unwrap_err();
    (error, nodes)
}

#[tokio::test]
async fn three_nodes_join_exchange_messages_and_leave() {
    join_exchange_messages_and_leave(mingle::Builder::start).await;
}

pub(crate) async fn join_exchange_messages_and_leave(start: impl Start) {
    let nodes = [start(loopback("a")).await, start(loopback("b").tag("role", "db")).await];
    let nodes = joined(nodes.map(Result::unwrap)).await;
    let third = start(loopback("c").seeds([nodes[0].local_addr()])).await.unwrap();
    assert!(third.joined().await);
    let nodes = [nodes[0].clone(), nodes[1].clone(), third];
    eventually("all see each other", || all_see_alive(&nodes, 3)).await;
    assert_eq!(nodes[2].member("b").unwrap().tags()["role"], "db");
    assert_eq!(nodes[2].member("b").unwrap().address(), nodes[1].local_addr());
    eventually("round trips are measured", || nodes[0].rtt("b").is_some()).await;

    let mut messages = nodes[0].messages();
    nodes[2].send("a", "packet").await.unwrap();
    let Some(Item::Item(message)) = messages.next().await else { panic!("no message") };
    assert_eq!((&*message.payload, message.from), (b"packet".as_slice(), nodes[2].local_addr()));
    let big = vec![7; 1 << 20];
    nodes[2].send_reliable("a", big.clone()).await.unwrap();
    let Some(Item::Item(message)) = messages.next().await else { panic!("no message") };
    assert!(*message.payload == *big && matches!(message.via, Via::Stream(_)));

    nodes[1].leave().await.unwrap();
    let left = |node: &Cluster| states(node)["b"] == State::Left;
    eventually("all see that b has left", || nodes.iter().all(left)).await;
    stop_all(&nodes).await;
}

#[tokio::test]
async fn ipv6_works_if_the_host_supports_it() {
    use_ipv6(mingle::Builder::start).await;
}

pub(crate) async fn use_ipv6(start: impl Start) {
    let bind = |name| loopback(name).bind("[::1]:0");
    let Ok(first) = start(bind("a")).await else { return };
    let second = start(bind("b")).await.unwrap();
    let address = first.local_addr().to_string();
    assert!(address.starts_with("[::1]:"));
    assert!(second.join([address]).await.succeeded());
    let nodes = [first, second];
    eventually("both see each other", || all_see_alive(&nodes, 2)).await;
    eventually("a ping is answered", || nodes[0].rtt("b").is_some()).await;
    stop_all(&nodes).await;
}

#[tokio::test]
async fn a_node_bound_to_all_addresses_accepts_ipv4_and_ipv6() {
    bind_all_addresses(mingle::Builder::start).await;
}

pub(crate) async fn bind_all_addresses(start: impl Start) {
    let any =
        loopback("any").bind(":0").advertise("127.0.0.1".parse::<std::net::IpAddr>().unwrap());
    let any = start(any).await.unwrap();
    let port = any.local_addr().port();
    let v4 = start(loopback("v4")).await.unwrap();
    assert!(v4.join([format!("127.0.0.1:{port}")]).await.succeeded());
    if let Ok(v6) = start(loopback("v6").bind("[::1]:0")).await {
        assert!(v6.join([format!("[::1]:{port}")]).await.succeeded());
        v6.leave().await.unwrap();
        v6.stop().await;
    }
    eventually("it answers pings", || v4.rtt("any").is_some()).await;
    eventually("its pings are answered", || any.rtt("v4").is_some()).await;
    assert_eq!(any.local().address(), SocketAddr::from(([127, 0, 0, 1], port)));
    stop_all(&[any, v4]).await;
}

#[tokio::test]
async fn a_join_address_may_have_a_host_name_and_a_node_name() {
    let nodes = [loopback("a").start().await.unwrap(), loopback("b").start().await.unwrap()];
    let port = nodes[0].local_addr().port();
    let report = nodes[1].join([format!("a/localhost:{port}")]).await;
    assert!(report.succeeded(), "{report}");
    eventually("both see each other", || all_see_alive(&nodes, 2)).await;
    stop_all(&nodes).await;
}

#[tokio::test]
async fn a_join_report_has_the_result_of_each_address() {
    let stopped = loopback("stopped").start().await.unwrap();
    let unused = stopped.local_addr();
    stopped.stop().await;
    let nodes = [loopback("a").start().await.unwrap(), loopback("b").start().await.unwrap()];
    let live = nodes[0].local_addr().to_string();
    let given = [unused.to_string(), "no port:x".to_owned(), "nowhere.invalid".to_owned(), live];
    let report = nodes[1].join(given.clone()).await;
    assert!(report.succeeded());
    assert_eq!(report.contacted(), 1);
    let [unreachable, malformed, unknown, joined] = &report.targets[..] else {
        panic!("{report:?}")
    };
    let kind = std::io::ErrorKind::ConnectionRefused;
    let attempt = &unreachable.result.as_ref().unwrap()[0];
    assert_eq!((attempt.address, &attempt.result), (unused, &Err(JoinError::Unreachable { kind })));
    let text = given[1].clone();
    assert_eq!(malformed.result, Err(ResolveError::Malformed { text }));
    assert!(matches!(unknown.result, Err(ResolveError::Lookup { .. })), "{unknown:?}");
    assert_eq!(joined.result.as_ref().unwrap()[0].result, Ok(1));
    assert_eq!(report.to_string().lines().count(), 4);
    stop_all(&nodes).await;
}

#[tokio::test]
async fn keys_can_be_replaced_while_an_encrypted_cluster_runs() {
    let secret = |name| loopback(name).label("prod").keyring(keyring(1)).compress(true);
    let nodes = pair(secret("a"), secret("b")).await;
    let mut messages = nodes[0].messages();
    for node in &nodes {
        node.install_key(key(2)).unwrap();
    }
    for node in &nodes {
        node.use_key(&key(2)).unwrap();
    }
    for node in &nodes {
        assert_eq!(node.remove_key(&key(2)), Err(KeyError::PrimaryRemoved));
        node.remove_key(&key(1)).unwrap();
        assert_eq!(node.list_keys(), [key(2)]);
    }
    for node in &nodes {
        assert_eq!(node.set_keyring(Keyring::default()), Err(KeyError::PrimaryRemoved));
        node.set_keyring(Keyring::new(vec![key(2), key(3)])).unwrap();
        assert_eq!(node.list_keys(), [key(2), key(3)]);
    }
    nodes[1].send("a", "still here").await.unwrap();
    assert!(matches!(messages.next().await, Some(Item::Item(_))));
    assert!(nodes[1].stats().await.get("messages_sealed_under_key").unwrap() > 0);
    eventually("all are alive", || all_see_alive(&nodes, 2)).await;
    stop_all(&nodes).await;
}

#[tokio::test]
async fn a_node_with_another_key_is_refused_and_counted() {
    let (error, nodes) =
        refused_join(loopback("a").keyring(keyring(1)), loopback("b").keyring(keyring(2))).await;
    assert_eq!(error, JoinError::Unanswered);
    nodes[1].send(nodes[0].local_addr(), "hello").await.unwrap();
    eventually_stats("the stream and the packet are counted", &nodes[0], |stats| {
        stats.get_reason("envelopes_refused", "decrypt") == Some(2)
    })
    .await;
    stop_all(&nodes).await;
}

#[tokio::test]
async fn a_node_with_another_label_is_refused_and_counted() {
    let (error, nodes) =
        refused_join(loopback("a").label("prod"), loopback("b").label("test")).await;
    assert_eq!(error, JoinError::Unanswered);
    nodes[1].send(nodes[0].local_addr(), "hello").await.unwrap();
    eventually_stats("the stream and the packet are counted", &nodes[0], |stats| {
        stats.get_reason("envelopes_refused", "label_mismatch") == Some(2)
    })
    .await;
    stop_all(&nodes).await;
}

#[tokio::test]
async fn encrypted_and_plain_nodes_refuse_each_other() {
    let (error, nodes) = refused_join(loopback("a").keyring(keyring(1)), loopback("b")).await;
    // The node encrypts its refusal, as memberlist does, so the other one cannot read it.
    assert!(matches!(error, JoinError::Refused { .. }), "{error}");
    nodes[1].send(nodes[0].local_addr(), "hello").await.unwrap();
    eventually_stats("the stream and the packet are counted", &nodes[0], |stats| {
        stats.get_reason("envelopes_refused", "not_encrypted") == Some(2)
    })
    .await;
    nodes[0].send(nodes[1].local_addr(), "hello").await.unwrap();
    eventually_stats("the refusal and the packet are counted", &nodes[1], |stats| {
        stats.get("streams_encrypted_unexpectedly") == Some(1)
            && stats.get("messages_refused") == Some(1)
    })
    .await;
    stop_all(&nodes).await;
}

#[tokio::test]
async fn encryption_can_be_introduced_node_by_node() {
    let first = loopback("a").keyring(keyring(1)).verify_incoming(false).verify_outgoing(false);
    let nodes = pair(first, loopback("b")).await;
    stop_all(&nodes).await;
}

#[tokio::test]
async fn nodes_without_a_delegate_have_opaque_meta() {
    let bare =
        |name| loopback(name).delegate(Delegate::NONE).mark(Mark::Plain).meta(*b"\x01\x02\xff");
    let nodes = pair(bare("a"), bare("b")).await;
    let member = nodes[0].member("b").unwrap();
    assert_eq!((member.meta(), member.tags().len()), (b"\x01\x02\xff".as_slice(), 0));
    assert_eq!(member.versions(), Versions([1, 5, 2, 0, 0, 0]));
    nodes[1].set_meta("new").await.unwrap();
    eventually("the new meta arrives", || nodes[0].member("b").unwrap().meta() == b"new").await;
    stop_all(&nodes).await;
}

#[tokio::test]
async fn invalid_settings_are_refused_before_any_socket_is_bound() {
    let taken = loopback("taken").start().await.unwrap();
    let address = taken.local_addr();
    let table = [
        (loopback(""), StartError::Config(ConfigError::NameEmpty)),
        (
            loopback("a").label("x".repeat(256)),
            StartError::LabelTooLong { length: 256, limit: 255 },
        ),
        (
            loopback("a").tag("k", "x".repeat(600)),
            StartError::TagsTooLong { length: 607, limit: 512 },
        ),
        (
            loopback("a").meta(vec![0; 513]),
            StartError::Config(ConfigError::MetaTooLong { length: 513 }),
        ),
        (loopback("a").tag("k", "v").meta("m"), StartError::TagsAndMeta),
        (loopback("a").bind("here"), StartError::BindAddress { text: "here".to_owned() }),
        (loopback("a").bind(address), StartError::AddressInUse { address }),
        (
            loopback("a").packet_size(100),
            StartError::PacketSize { size: 100, low: 1053, high: 65_507 },
        ),
    ];
    for (builder, expected) in table {
        assert_eq!(builder.start().await.unwrap_err(), expected);
    }
    let elsewhere: BindAddress = "192.0.2.77:0".parse().unwrap();
    let error = loopback("a").bind(elsewhere).start().await.unwrap_err();
    assert!(matches!(error, StartError::Bind { .. }), "{error}");
    taken.stop().await;
    loopback("again").bind(address).start().await.unwrap().stop().await;
}

#[tokio::test]
async fn a_node_without_a_name_gets_one() {
    let node = Cluster::builder_unnamed().bind("127.0.0.1:0").start().await.unwrap();
    assert!(!node.name().is_empty());
    assert_eq!(node.local().name(), node.name());
    node.stop().await;
}

#[tokio::test]
async fn silent_streams_time_out() {
    let node = loopback("a").start().await.unwrap();
    let silent = tokio::net::TcpStream::connect(node.local_addr()).await.unwrap();
    eventually_stats("the silent stream times out", &node, |stats| {
        stats.get("streams_timed_out") == Some(1)
    })
    .await;
    drop(silent);
    node.stop().await;
}

#[tokio::test]
async fn silent_and_slow_streams_do_not_prevent_a_join() {
    use tokio::io::AsyncWriteExt;
    let config = Config { tcp_timeout: NEVER, ..quick() };
    let node = loopback("a").config(config).start().await.unwrap();
    let mut slow = Vec::new();
    for number in 0..300 {
        let mut stream = tokio::net::TcpStream::connect(node.local_addr()).await.unwrap();
        // Send between 0 and 6 bytes of a push/pull, and never the rest.
        stream.write_all(&b"\x06\x83\xa4Join\xc2"[..number % 7]).await.unwrap();
        slow.push(stream);
    }
    eventually_stats("all streams are open", &node, |stats| {
        stats.get("streams_accepted") == Some(300)
    })
    .await;
    let peer = loopback("b").start().await.unwrap();
    let report = peer.join([node.local_addr()]).await;
    assert!(report.succeeded(), "{report}");
    assert!(
        node.stats().await.get("exchanges_open") >= Some(300),
        "a slow stream was closed for the join"
    );
    drop(slow);
    stop_all(&[node, peer]).await;
}

#[tokio::test]
async fn the_memory_of_all_streams_together_is_bounded() {
    use tokio::io::AsyncWriteExt;
    let config = Config { tcp_timeout: NEVER, ..quick() };
    let node = loopback("a").config(config).start().await.unwrap();
    let mut message = Vec::new();
    mingle_wire::StreamMessage::User(&vec![0; 20 << 20]).encode(&mut message);
    let unfinished = &message[..15 << 20];
    let mut streams = Vec::new();
    for _ in 0..10 {
        let mut stream = tokio::net::TcpStream::connect(node.local_addr()).await.unwrap();
        // This fails for the stream that exceeds the limit, because the node closes it.
        let _ = stream.write_all(unfinished).await;
        streams.push(stream);
    }
    eventually_stats("the limit is reached", &node, |stats| {
        stats.get("streams_over_budget") >= Some(1)
    })
    .await;
    drop(streams);
    let peer = loopback("b").start().await.unwrap();
    eventually_stats("all streams are closed", &node, |stats| {
        stats.get("exchanges_open") == Some(0)
    })
    .await;
    assert!(peer.join([node.local_addr()]).await.succeeded());
    stop_all(&[node, peer]).await;
}

/// After its thread was busy, a node reads the answers that arrived meanwhile before it checks
/// deadlines.
#[tokio::test]
async fn answers_that_have_arrived_are_read_before_deadlines_expire() {
    let (ready, address) = std::sync::mpsc::channel();
    let (done, finished) = tokio::sync::oneshot::channel::<()>();
    let peer = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let peer = loopback("peer").start().await.unwrap();
            ready.send(peer.local_addr()).unwrap();
            // Answer within the probe timeout, but only after the other node has become busy.
            while finished.is_empty() {
                std::thread::sleep(Duration::from_millis(50));
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            let lag = peer.stats().await.get("loop_lag_max_microseconds").unwrap();
            peer.stop().await;
            lag
        })
    });
    let config = Config {
        probe_interval: Duration::from_millis(400),
        probe_timeout: Duration::from_millis(300),
        ..quick().with_memberlist_rules()
    };
    let node = loopback("busy").config(config).start().await.unwrap();
    assert!(node.join([address.recv().unwrap()]).await.succeeded());
    let mut pauses = 0;
    while pauses < 4 {
        let before = node.stats().await.get("datagrams_out").unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
        if node.stats().await.get("datagrams_out").unwrap() > before {
            std::thread::sleep(Duration::from_millis(800));
            pauses += 1;
        }
    }
    let stats = node.stats().await;
    node.stop().await;
    done.send(()).unwrap();
    let peer_lag = peer.join().unwrap();
    assert!(stats.get("loop_lag_max_microseconds") > Some(100_000));
    // If the machine was so busy that the peer was late too, its answers may have missed the
    // deadline.
    if peer_lag < 200_000 {
        assert_eq!(stats.get("probes_failed"), Some(0));
        assert_eq!(stats.get("suspicions_raised"), Some(0));
    }
}
