//! Nodes that require each member's name in its certificate, and nodes that have another name.
//!
//! A misnamed node checks no names itself, because an agent that does would not start.

use std::net::SocketAddr;

use mingle::transport::{AnyTransport, Framed, Identity, Quic, Tcp, Tls, Transport as _};
use mingle::{Builder, Cluster, Config, Item, Key, Keyring, Rumors, State};
use mingle_wire::memberlist::PushPullWriter;
use mingle_wire::{
    Alive, Incarnation, NodeState, Parties, Ping, SeqNo, Source, StreamMessage, Versions,
};
use rcgen::SanType;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::certificates::{Files, Signer};
use crate::common::{
    Log, NEVER, all_see_alive, eventually, eventually_stats, patient, quick, soon,
};
use crate::sidecar::receive;

#[derive(Clone, Copy)]
enum Kind {
    Tls,
    Quic,
}

#[derive(Clone, Copy)]
enum Names {
    Checked,
    Ignored,
}

/// Runs each case on each transport.
macro_rules! on_each_transport {
    ($($case:ident,)*) => {$(
        mod $case {
            #[tokio::test]
            async fn tls() {
                super::$case(super::Site::new(super::Kind::Tls)).await;
            }

            #[tokio::test]
            async fn quic() {
                super::$case(super::Site::new(super::Kind::Quic)).await;
            }
        }
    )*};
}

on_each_transport! {
    a_misnamed_node_cannot_join,
    a_misnamed_seed_learns_no_member,
    a_misnamed_node_does_not_replace_a_dead_member,
    a_renamed_machine_cannot_join_with_its_old_certificate,
    a_stream_needs_a_sender_that_is_in_the_certificate,
    nothing_is_sent_to_an_address_without_a_member,
    a_connection_ends_when_another_member_is_announced_at_its_address,
    a_member_that_another_node_has_admitted_gets_no_stream,
    a_member_that_rests_exchanges_views,
    correct_names_work_whoever_checks_them,
    a_correct_name_joins_at_the_address_of_a_crashed_member,
    a_restarted_node_pings_the_members_that_it_remembers,
    a_renewed_certificate_needs_the_name_too,
    a_joiner_with_another_key_learns_that_cause,
    rumors_without_members_reject_the_check,
}

/// A certificate authority, and the transport of its nodes.
struct Site {
    kind: Kind,
    authority: Signer,
}

fn any_port() -> SocketAddr {
    ([127, 0, 0, 1], 0).into()
}

impl Site {
    fn new(kind: Kind) -> Self {
        Self { kind, authority: Signer::root("authority") }
    }

    fn issue(&self, host: &str) -> Files {
        let name = SanType::DnsName(host.try_into().unwrap());
        self.authority.issue(|params| params.subject_alt_names = vec![name.clone()])
    }

    /// Opens a transport with a certificate for `host`.
    async fn bind(&self, host: &str, names: Names, at: SocketAddr) -> AnyTransport {
        self.bind_as(&self.issue(host).read().unwrap(), names, at).await
    }

    async fn bind_as(&self, identity: &Identity, names: Names, at: SocketAddr) -> AnyTransport {
        let bind = async || {
            let (at, identity) = (at.into(), identity.clone());
            let tls = async |identity| Tcp::bind(at).await.map(|tcp| Tls::new(tcp, identity));
            Ok::<_, mingle::StartError>(match (self.kind, names) {
                (Kind::Tls, Names::Checked) => {
                    AnyTransport::new(Framed::new(tls(identity).await?.check_names()))
                }
                (Kind::Tls, Names::Ignored) => AnyTransport::new(Framed::new(tls(identity).await?)),
                (Kind::Quic, Names::Checked) => {
                    AnyTransport::new(Quic::bind_with_names(at, identity).await?)
                }
                (Kind::Quic, Names::Ignored) => AnyTransport::new(Quic::bind(at, identity).await?),
            })
        };
        // The tasks of a stopped transport keep its port for a moment.
        soon(async {
            loop {
                match bind().await {
                    Ok(transport) => return transport,
                    Err(_) => tokio::time::sleep(quick().gossip_interval).await,
                }
            }
        })
        .await
    }

    async fn member(&self, builder: fn(&str) -> Builder, name: &str) -> Cluster {
        builder(name).start_on(self.bind(name, Names::Checked, any_port()).await).unwrap()
    }

    /// Starts `db-1` with the certificate of `laptop`.
    async fn misnamed(&self, at: SocketAddr) -> Cluster {
        watchful("db-1").start_on(self.bind("laptop", Names::Ignored, at).await).unwrap()
    }

    /// Lets a correctly named peer report the state of another member.
    async fn report(&self, to: &Cluster, member @ (name, _, reported): (&str, SocketAddr, State)) {
        let witness = self.bind("witness", Names::Ignored, any_port()).await;
        let incarnation = to.member(name).map_or(Incarnation::FIRST, |known| known.incarnation);
        let view = view_of(&[("witness", witness.local_addr(), State::Left), member], incarnation);
        assert!(!is_rejected(&witness, to, &view).await);
        eventually("the report has arrived", || state(to, name) == Some(reported)).await;
    }

    /// Returns the node `a`, and the address of its member `name`, which has died.
    async fn after_a_death(&self, name: &str) -> (Cluster, SocketAddr) {
        let (a, victim) = (self.member(watchful, "a").await, self.member(watchful, name).await);
        join(&victim, &a).await;
        victim.stop().await;
        eventually("the member is dead", || state(&a, name) == Some(State::Dead)).await;
        (a, victim.local_addr())
    }
}

/// Returns a node that notices a crash.
fn watchful(name: &str) -> Builder {
    let mut config = Config { tcp_timeout: Config::lan().tcp_timeout, ..quick() };
    // On a busy machine, nodes with such short intervals would keep postponing their verdicts.
    config.rules.lateness = mingle_proto::Lateness::Ignored;
    Cluster::builder(name).config(config)
}

/// Returns a node that neither probes its members nor exchanges views on its own.
fn quiet(name: &str) -> Builder {
    let tcp_timeout = Config::lan().tcp_timeout;
    Cluster::builder(name).config(Config { push_pull_interval: NEVER, tcp_timeout, ..patient() })
}

fn state(node: &Cluster, name: &str) -> Option<State> {
    node.member(name).map(|member| member.state)
}

async fn join(node: &Cluster, seed: &Cluster) {
    let report = node.join([seed.local_addr()]).await;
    assert!(report.succeeded(), "{report}");
    eventually("the seed has the member", || seed.member(node.name()).is_some()).await;
}

/// Checks that the join fails because of a name.
async fn join_fails(node: &Cluster, seed: &Cluster) {
    let report = node.join([seed.local_addr()]).await;
    assert!(!report.succeeded(), "{report}");
    assert!(report.to_string().contains("as a DNS name"), "{report}");
}

/// Waits until both nodes report the cause, and checks that the misnamed one knows no member.
async fn both_know_why(member: &Cluster, misnamed: &Cluster) {
    let reports = |node: &Cluster, is_own_fault| {
        let refused = node.refused();
        refused.iter().any(|it| it.is_own_fault == is_own_fault && it.remedy.contains("DNS name"))
    };
    eventually("the member reports the cause", || reports(member, false)).await;
    eventually("the misnamed node reports the cause", || reports(misnamed, true)).await;
    assert_eq!(misnamed.members().len(), 1);
}

/// Returns a view of these live members.
fn view(members: &[(&str, SocketAddr)]) -> Vec<u8> {
    let members: Vec<_> = members.iter().map(|&(name, at)| (name, at, State::Alive)).collect();
    view_of(&members, Incarnation::FIRST)
}

fn view_of(members: &[(&str, SocketAddr, State)], incarnation: Incarnation) -> Vec<u8> {
    let mut view = Vec::new();
    let mut writer = PushPullWriter::new(&mut view, false, members.len().try_into().unwrap());
    for &(node, address, state) in members {
        let (address, versions) = (address.into(), Versions([1, 0xa5, 2, 2, 5, 5]));
        let alive = Alive { incarnation, node, address, meta: b"", versions };
        writer.record(&NodeState { state, alive });
    }
    writer.finish();
    view
}

/// Sends one message on a stream, and returns `true` if the node rejects the sender's name.
async fn is_rejected(from: &AnyTransport, to: &Cluster, message: &[u8]) -> bool {
    let mut stream = from.dial(to.local_addr()).await.unwrap();
    stream.write_all(message).await.unwrap();
    stream.shutdown().await.unwrap();
    let mut response = Vec::new();
    // A node closes some streams without the notice of TLS.
    let _ = soon(stream.read_to_end(&mut response)).await;
    let mut decoder = mingle_wire::StreamDecoder::new(mingle_wire::Side::Listener);
    decoder.push(&response);
    let Some(body) = decoder.poll(&mingle_wire::Envelope::default()).unwrap() else { return false };
    let response = mingle_wire::memberlist::decode_stream(&body);
    matches!(response, Ok(StreamMessage::Error(text)) if text.contains("DNS name"))
}

async fn a_misnamed_node_cannot_join(site: Site) {
    let (a, misnamed) = (site.member(quiet, "a").await, site.misnamed(any_port()).await);
    join_fails(&misnamed, &a).await;
    both_know_why(&a, &misnamed).await;
    assert_eq!(state(&a, "db-1"), None);
}

async fn a_misnamed_seed_learns_no_member(site: Site) {
    let (a, misnamed) = (site.member(quiet, "a").await, site.misnamed(any_port()).await);
    join_fails(&a, &misnamed).await;
    both_know_why(&a, &misnamed).await;
    assert_eq!(state(&a, "db-1"), None);
}

async fn a_misnamed_node_does_not_replace_a_dead_member(site: Site) {
    let (a, address) = site.after_a_death("db-1").await;
    let misnamed = site.misnamed(address).await;
    // `a` dials its dead member on its own.
    both_know_why(&a, &misnamed).await;
    join_fails(&misnamed, &a).await;
    assert_eq!(state(&a, "db-1"), Some(State::Dead));
}

async fn a_renamed_machine_cannot_join_with_its_old_certificate(site: Site) {
    let (a, address) = site.after_a_death("laptop").await;
    let misnamed = site.misnamed(address).await;
    join_fails(&a, &misnamed).await;
    join_fails(&misnamed, &a).await;
    both_know_why(&a, &misnamed).await;
    assert_eq!(state(&a, "db-1"), None);
}

async fn a_stream_needs_a_sender_that_is_in_the_certificate(site: Site) {
    let (a, db) = (site.member(quiet, "a").await, site.member(quiet, "db-1").await);
    join(&db, &a).await;
    let laptop = site.bind("laptop", Names::Ignored, any_port()).await;
    let from = |sender| {
        let [mut ping, mut lane, mut session] = [const { Vec::new() }; 3];
        let source = Source { address: Some(laptop.local_addr().into()), node: sender };
        StreamMessage::Ping(Ping { seq: SeqNo(1), node: "a", source }).encode(&mut ping);
        Parties::new("a", sender).encode_strict(SeqNo(1), sender.as_bytes(), &mut lane);
        // Requests, byte streams, transfers, replicas and Raft all begin with this number.
        let number = mingle_wire::messaging::Opening::NUMBER;
        Parties::new("a", sender).encode_strict(number, b"", &mut session);
        [ping, lane, session, view(&[(sender, laptop.local_addr())])]
    };
    let mut anonymous = Vec::new();
    StreamMessage::User(b"anonymous").encode(&mut anonymous);
    let without_sender = view(&[("db-1", db.local_addr())]);
    let mut messages = a.messages();
    for message in from("db-1").iter().chain([&anonymous, &without_sender, &view(&[])]) {
        assert!(is_rejected(&laptop, &a, message).await, "{message:02x?}");
    }
    for message in from("laptop") {
        assert!(!is_rejected(&laptop, &a, &message).await, "{message:02x?}");
    }
    let Some(Item::Item(first)) = soon(messages.next()).await else { panic!("no message") };
    assert_eq!(first.payload[..], *b"laptop");
}

async fn nothing_is_sent_to_an_address_without_a_member(site: Site) {
    let a = site.member(quiet, "a").await;
    let laptop = site.bind("laptop", Names::Ignored, any_port()).await;
    let at = laptop.local_addr();
    let read_streams = async {
        loop {
            let (mut stream, _) = laptop.accept().await.unwrap();
            assert!(stream.read_u8().await.is_err(), "a message has arrived");
        }
    };
    let send = async {
        a.send_reliable(at, b"secret".to_vec()).await.unwrap_err();
        while a.stats().await.get("datagrams_unsent") == Some(0) {
            a.send(at, b"secret".to_vec()).await.unwrap();
            tokio::time::sleep(quick().gossip_interval).await;
        }
    };
    tokio::select! {
        () = soon(send) => {}
        () = read_streams => {}
        _ = laptop.readable() => panic!("a packet has arrived"),
    }
}

async fn a_connection_ends_when_another_member_is_announced_at_its_address(site: Site) {
    let a = site.member(quiet, "a").await;
    let laptop = site.bind("laptop", Names::Ignored, any_port()).await;
    let at = laptop.local_addr();
    assert!(!is_rejected(&laptop, &a, &view(&[("laptop", at)])).await);
    a.send("laptop", b"hello".to_vec()).await.unwrap();
    receive(&laptop).await;
    let (mut packet, mut messages) = (Vec::new(), a.messages());
    mingle_wire::Message::User(b"hello").encode(&mut packet);
    laptop.try_send_to(&packet, a.local_addr()).unwrap();
    soon(messages.next()).await.unwrap();
    site.report(&a, ("laptop", at, State::Left)).await;
    site.report(&a, ("db-1", at, State::Alive)).await;
    let send = async {
        while a.refused().is_empty() {
            let _ = laptop.try_send_to(&packet, a.local_addr());
            tokio::time::sleep(quick().gossip_interval).await;
        }
    };
    tokio::select! {
        () = soon(send) => {}
        message = messages.next() => panic!("{message:?}"),
    }
}

async fn a_member_that_another_node_has_admitted_gets_no_stream(site: Site) {
    // Gossip can cause the warning, which is not repeated for ten seconds.
    let mut log = Log::start("warn");
    let lenient = quiet("b").start_on(site.bind("b", Names::Ignored, any_port()).await).unwrap();
    let laptop = site.bind("laptop", Names::Ignored, any_port()).await;
    let (a, misnamed) = (site.member(quiet, "a").await, quiet("db-1").start_on(laptop).unwrap());
    // Gossip may be lost, so each node learns of the other one from a view.
    for node in [&misnamed, &a, &misnamed] {
        join(node, &lenient).await;
    }
    assert_eq!(
        (state(&a, "db-1"), state(&misnamed, "a")),
        (Some(State::Alive), Some(State::Alive))
    );
    let _listeners = (a.streams("files"), misnamed.streams("files"));
    a.open("db-1", "files").await.unwrap_err();
    misnamed.open("a", "files").await.unwrap_err();
    a.send_reliable("db-1", b"secret".to_vec()).await.unwrap_err();
    misnamed.send_reliable("a", b"forged".to_vec()).await.unwrap_err();
    let names_cause = |line: &String| line.contains("it is not for this node's name");
    eventually("the misnamed node logs why", || log.take().iter().any(names_cause)).await;
}

/// Such a member leaves itself out of its views.
async fn a_member_that_rests_exchanges_views(site: Site) {
    let a = site.member(quiet, "a").await;
    let b = site.bind("b", Names::Ignored, any_port()).await;
    assert!(!is_rejected(&b, &a, &view(&[("b", b.local_addr())])).await);
    site.report(&a, ("b", b.local_addr(), State::Left)).await;
    for without_sender in [view(&[]), view(&[("a", a.local_addr())])] {
        assert!(!is_rejected(&b, &a, &without_sender).await);
    }
    let has_all = |stats: &mingle::Stats| stats.get("push_pulls_received") == Some(4);
    eventually_stats("all views were merged", &a, has_all).await;
}

async fn correct_names_work_whoever_checks_them(site: Site) {
    let mut nodes: Vec<Cluster> = Vec::new();
    // The nodes probe each other, but a busy machine must not make them declare a member dead.
    let config = Config { tcp_timeout: Config::lan().tcp_timeout, suspicion_mult: 100, ..quick() };
    let all = [Names::Checked, Names::Ignored, Names::Checked, Names::Checked];
    for (name, names) in ["a", "b", "c", "d"].into_iter().zip(all) {
        let builder = Cluster::builder(name).config(config.clone());
        let node = builder.start_on(site.bind(name, names, any_port()).await).unwrap();
        if let Some(last) = nodes.last() {
            join(&node, last).await;
        }
        nodes.push(node);
    }
    eventually("all see each other", || all_see_alive(&nodes, 4)).await;
    for (from, to) in nodes.iter().zip(nodes.iter().cycle().skip(1)) {
        let _listener = to.streams("files");
        from.open(to.name(), "files").await.unwrap();
        from.send_reliable(to.name(), b"hello".to_vec()).await.unwrap();
        from.send_reliable(to.local_addr(), b"hello".to_vec()).await.unwrap();
        // A node of another test may dial this port, if its dead member had it.
        let refused = to.refused();
        assert!(!refused.iter().any(|it| it.remedy.contains("DNS name")), "{refused:?}");
    }
}

async fn a_correct_name_joins_at_the_address_of_a_crashed_member(site: Site) {
    let (a, old) = (site.member(quiet, "a").await, site.member(quiet, "old").await);
    join(&old, &a).await;
    old.stop().await;
    let transport = site.bind("new", Names::Checked, old.local_addr()).await;
    let new = quiet("new").start_on(transport).unwrap();
    // QUIC checks the address before the first stream, so it waits for the end of the old member.
    if matches!(site.kind, Kind::Quic) {
        site.report(&a, ("old", old.local_addr(), State::Left)).await;
    }
    join(&new, &a).await;
    site.report(&a, ("old", old.local_addr(), State::Left)).await;
    let mut messages = a.messages();
    let send = async {
        loop {
            new.send("a", b"hello".to_vec()).await.unwrap();
            tokio::time::sleep(quick().gossip_interval).await;
        }
    };
    tokio::select! {
        () = send => {}
        message = soon(messages.next()) => assert!(matches!(message, Some(Item::Item(_)))),
    }
}

async fn a_restarted_node_pings_the_members_that_it_remembers(site: Site) {
    let folder = tempfile::tempdir().unwrap();
    let start = async || {
        let transport = site.bind("a", Names::Checked, any_port()).await;
        quiet("a").state(folder.path()).start_on(transport).unwrap()
    };
    let (a, b) = (start().await, site.member(quiet, "b").await);
    join(&b, &a).await;
    a.stop().await;
    b.stop().await;
    // This peer responds to no stream, so it does not become a live member.
    let b = site.bind("b", Names::Ignored, b.local_addr()).await;
    let _a = start().await;
    receive(&b).await;
}

async fn a_renewed_certificate_needs_the_name_too(site: Site) {
    let files = site.issue("a");
    let identity = files.read().unwrap();
    let a = quiet("a").start_on(site.bind_as(&identity, Names::Checked, any_port()).await).unwrap();
    let b = site.member(quiet, "b").await;
    join(&b, &a).await;
    files.renew(&site.issue("a"));
    identity.reload().unwrap();
    a.send_reliable("b", b"hello".to_vec()).await.unwrap();
    let c = site.member(quiet, "c").await;
    join(&c, &a).await;
    files.renew(&site.issue("laptop"));
    identity.reload().unwrap();
    join_fails(&site.member(quiet, "d").await, &a).await;
}

async fn a_joiner_with_another_key_learns_that_cause(site: Site) {
    let sealed =
        |name: &str| quiet(name).keyring(Keyring::new(vec![Key::from_bytes(&[7; 32]).unwrap()]));
    let (a, b) = (site.member(sealed, "a").await, site.member(quiet, "b").await);
    let report = b.join([a.local_addr()]).await.to_string();
    assert!(report.contains("encrypt"), "{report}");
}

async fn rumors_without_members_reject_the_check(site: Site) {
    let transport = site.bind("a", Names::Checked, any_port()).await;
    let error = Rumors::builder("news").start_on(transport).await.unwrap_err();
    assert!(error.to_string().contains("among"), "{error}");
}
