//! Certificates that expire, change or are unfit, on all transports that use them.

mod revocation;

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mingle::transport::{
    AnyTransport, Dialer as _, Framed, Identity, NetTransport, Quic, Tcp, Tls, Transport, WebSocket,
};
use mingle::{ByteStream, Cluster};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};

use crate::common::{eventually, soon};
use crate::sidecar::receive;

/// An authority, or an intermediate one.
pub(crate) struct Signer {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

/// Makes a certificate expire at this time, rounded down to a second.
fn until(end: SystemTime) -> impl Fn(&mut CertificateParams) + Copy {
    let end = Duration::from_secs(end.duration_since(UNIX_EPOCH).unwrap().as_secs());
    move |params| params.not_after = rcgen::date_time_ymd(1970, 1, 1) + end
}

const DAY: Duration = Duration::from_secs(24 * 3600);

impl Signer {
    fn new(name: &str, by: Option<&Self>, change: impl Fn(&mut CertificateParams)) -> Self {
        let (mut params, key) = (params(name), KeyPair::generate().unwrap());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(&mut params);
        let signed = match by {
            Some(by) => params.signed_by(&key, &by.issuer),
            None => params.self_signed(&key),
        };
        Self { pem: signed.unwrap().pem(), issuer: Issuer::new(params, key) }
    }

    pub(crate) fn root(name: &str) -> Self {
        Self::new(name, None, |_| {})
    }

    /// Returns the files of a member that trusts this authority.
    pub(crate) fn issue(&self, change: impl Fn(&mut CertificateParams)) -> Files {
        let (mut params, key) = (params("member"), KeyPair::generate().unwrap());
        change(&mut params);
        let files = Files(tempfile::tempdir().unwrap());
        files.write("cert", &params.signed_by(&key, &self.issuer).unwrap().pem());
        files.write("key", &key.serialize_pem());
        files.trusting(&[self])
    }
}

pub(crate) struct Files(tempfile::TempDir);

impl Files {
    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    fn trusting(self, authorities: &[&Signer]) -> Self {
        self.write("authority", &authorities.iter().map(|it| &*it.pem).collect::<String>());
        self
    }

    fn followed_by(self, intermediate: &Signer) -> Self {
        self.write("cert", &(self.text("cert") + &intermediate.pem));
        self
    }

    /// Replaces the certificate and its key.
    pub(crate) fn renew(&self, new: &Self) {
        ["cert", "key"].into_iter().for_each(|name| self.write(name, &new.text(name)));
    }

    pub(crate) fn read(&self) -> Result<Identity, String> {
        let read = Identity::read(self.path("cert"), self.path("key"), self.path("authority"));
        read.map_err(|error| error.to_string())
    }
}

const CERTIFIED: [&str; 3] = ["tls", "quic", "websocket"];

/// A node, and the text with which others join it.
struct Node {
    node: Cluster,
    seed: String,
    identity: Identity,
}

async fn start(name: &str, kind: &str, files: &Files) -> Node {
    let (at, identity) = ("127.0.0.1:0".parse().unwrap(), files.read().unwrap());
    let tcp = Tcp::bind(at).await.unwrap();
    let url = format!("https://{}/gossip", tcp.local_addr());
    let transport = match kind {
        "udp" => AnyTransport::new(NetTransport::bind(at).await.unwrap()),
        "tcp" => AnyTransport::new(Framed::new(tcp)),
        "tls" => AnyTransport::new(Framed::new(Tls::new(tcp, identity.clone()))),
        "quic" => AnyTransport::new(Quic::bind(at, identity.clone()).await.unwrap()),
        _ => {
            let transport = WebSocket::new(url.parse().unwrap()).identity(identity.clone());
            AnyTransport::new(Framed::new(transport.listen(Tls::new(tcp, identity.clone()))))
        }
    };
    let seed = if kind == "websocket" { url } else { transport.local_addr().to_string() };
    Node { node: Cluster::builder(name).start_on(transport).unwrap(), seed, identity }
}

impl Node {
    /// Joins, and returns both ends of a stream of bytes.
    async fn connect(&self, other: &Self) -> [ByteStream; 2] {
        let report = self.node.join([&other.seed]).await;
        assert!(report.succeeded(), "{report}");
        let mut streams = other.node.streams("bytes");
        let ours = self.node.open(other.node.name(), "bytes").await.unwrap();
        [ours, soon(streams.next()).await.unwrap()]
    }

    /// Joins until the report has these words. An open connection may fail in another way first.
    async fn is_refused(&self, seed: &str, words: &str) {
        let mut report = String::new();
        for _ in 0..5 {
            let joined = self.node.join([seed]).await;
            assert!(!joined.succeeded(), "{joined}");
            report = joined.to_string();
            if report.contains(words) {
                return;
            }
        }
        panic!("{words:?} is not in {report:?}");
    }

    async fn has_refused(&self, words: &str) {
        let names = || self.node.refused().iter().any(|refused| refused.remedy.contains(words));
        eventually(words, names).await;
    }
}

async fn has_ended(stream: &mut ByteStream) {
    assert!(soon(stream.read(&mut [0])).await.is_err());
}

#[tokio::test]
async fn an_expired_certificate_ends_its_connections_and_joins_in_no_direction() {
    let expires = async |kind| {
        let root = Signer::root("root");
        let files =
            [root.issue(|_| {}), root.issue(until(SystemTime::now() + Duration::from_secs(8)))];
        let (valid, short) = (start("a", kind, &files[0]).await, start("b", kind, &files[1]).await);
        let [mut dialled, _open] = valid.connect(&short).await;
        let [_kept, mut accepted] = short.connect(&valid).await;
        has_ended(&mut accepted).await;
        has_ended(&mut dialled).await;
        short.is_refused(&valid.seed, "the peer rejects this node's certificate, because").await;
        valid
            .is_refused(&short.seed, "the peer's certificate or an intermediate one has expired")
            .await;
        valid.has_refused("has expired").await;
        let is_at_fault = |node: &Cluster| node.refused().iter().any(|it| it.is_own_fault);
        // The end of a connection can overtake its alert.
        soon(async {
            while !is_at_fault(&short.node) {
                assert!(!valid.node.join([&*short.seed]).await.succeeded());
            }
        })
        .await;
        assert!(!is_at_fault(&valid.node));
    };
    tokio::join!(
        Box::pin(expires("tls")),
        Box::pin(expires("quic")),
        Box::pin(expires("websocket"))
    );
}

#[tokio::test]
async fn a_removed_authority_ends_the_connections_of_its_members_only() {
    for kind in CERTIFIED {
        let (old, new) = (Signer::root("old"), Signer::root("new"));
        let files = [&new, &new, &old].map(|by| by.issue(|_| {}).trusting(&[&old, &new]));
        let a = start("a", kind, &files[0]).await;
        let (b, c) = (start("b", kind, &files[1]).await, start("c", kind, &files[2]).await);
        let ([mut of_b, mut to_b], [_of_c, mut to_c]) = (b.connect(&a).await, c.connect(&a).await);
        let [mut dialled, _accepted] = a.connect(&c).await;
        files[0].write("authority", &new.pem);
        // The renewal of the node's own certificate is under way, which must not delay this.
        files[0].write("key", "");
        assert!(a.identity.reload().is_err());
        has_ended(&mut to_c).await;
        has_ended(&mut dialled).await;
        c.is_refused(&a.seed, "the peer does not trust the CA").await;
        a.is_refused(&c.seed, "this node does not trust the CA").await;
        of_b.write_u8(7).await.unwrap();
        of_b.flush().await.unwrap();
        assert_eq!(soon(to_b.read_u8()).await.unwrap(), 7, "{kind}");
    }
}

#[tokio::test]
async fn the_authority_of_urls_is_read_again() {
    let (old, new) = (Signer::root("old"), Signer::root("new"));
    let files = old.issue(|_| {});
    let ours = old.issue(|_| {});
    let server = start("a", "websocket", &files).await;
    let transport = WebSocket::new("https://127.0.0.1:1/b".parse().unwrap());
    let transport = Framed::new(transport.authority(ours.path("authority")).unwrap());
    let node = Cluster::builder("b").start_on(transport).unwrap();
    let client = Node { node, seed: String::new(), identity: ours.read().unwrap() };
    client.is_refused(&server.seed, "the peer requires a certificate").await;
    server.has_refused("the peer shows no certificate").await;
    ours.write("authority", &new.pem);
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(10)).await;
    tokio::time::resume();
    soon(async {
        while !client.node.join([&server.seed]).await.to_string().contains("does not trust") {
            sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn another_transport_is_named_on_both_sides() {
    let files = Signer::root("root").issue(|_| {});
    for (dialer, listener, of_dialer, of_listener) in [
        ("udp", "tls", "the peer uses TLS", "the peer does not use TLS"),
        ("tcp", "tls", "the peer uses TLS", "the peer does not use TLS"),
        ("tls", "udp", "same transport", "the peer uses TLS"),
        ("tls", "tcp", "same transport", "the peer uses TLS"),
        ("tcp", "udp", "uses the transport udp", "the peer uses the transport tcp"),
        ("udp", "tcp", "transports", "the peer uses the transport udp"),
    ] {
        let (a, b) = (start("a", dialer, &files).await, start("b", listener, &files).await);
        a.is_refused(&b.seed, of_dialer).await;
        b.has_refused(of_listener).await;
    }
}

#[tokio::test]
async fn members_that_come_and_go_leave_no_tasks_behind() {
    let files = Signer::root("root").issue(|_| {});
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    for kind in ["tcp", "tls", "quic", "websocket"] {
        let stays = start("a", kind, &files).await;
        let before = tasks();
        for n in 0..10 {
            let guest = start(&format!("guest-{n}"), kind, &files).await;
            let _streams = guest.connect(&stays).await;
            guest.node.stop().await;
        }
        // The node dials the guests now and then, and QUIC waits some seconds for each of them.
        tokio::time::pause();
        soon_by_the_paused_clock(kind, || tasks() <= before).await;
        stays.node.stop().await;
        drop(stays);
        soon_by_the_paused_clock("the node's tasks end", || tasks() == 0).await;
        tokio::time::resume();
    }
}

/// Waits for ten minutes of the paused clock at most.
async fn soon_by_the_paused_clock(what: &str, condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(Duration::from_secs(600), wait).await.expect(what);
}

#[test]
fn a_chain_that_peers_would_refuse_is_refused_at_the_start() {
    let (root, now) = (Signer::root("root"), SystemTime::now());
    let middle = Signer::new("middle", Some(&root), |_| {});
    let outdated = Signer::new("outdated", Some(&root), until(now - DAY));
    let below = Signer::new("below", Some(&outdated), |_| {});
    let by = |signer: &Signer| signer.issue(|_| {}).trusting(&[&root]);
    let with = |name: &str, change: &dyn Fn(String) -> String| {
        let files = by(&root);
        files.write(name, &change(files.text(name)));
        files
    };
    let reversed = by(&middle);
    reversed.write("cert", &(middle.pem.clone() + &reversed.text("cert")));
    let legacy = "KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n";
    for (files, words) in [
        (root.issue(|it| it.extended_key_usages = vec![ServerAuth]), "lacks clientAuth"),
        (root.issue(|it| it.is_ca = IsCa::Ca(BasicConstraints::Unconstrained)), "CA:FALSE"),
        (by(&middle), "append the intermediate certificates"),
        (by(&Signer::root("root")), "the CA has not issued"),
        (by(&outdated).followed_by(&outdated), "intermediate certificate \"CN=outdated\""),
        (by(&below).followed_by(&below).followed_by(&outdated), "\"CN=outdated\" in"),
        (reversed, "is not the first in its file"),
        (with("key", &|_| by(&root).text("key")), "belongs to another certificate"),
        (with("key", &|key| key.replace("PRIVATE", "ENCRYPTED PRIVATE")), "remove its passphrase"),
        (with("key", &|key| key.replacen("KEY-----", legacy, 1)), "remove its passphrase"),
        (with("key", &|key| key.replace("PRIVATE", "PUBLIC")), "has a public key"),
        (with("cert", &|it| it.replace("CATE", "CATE REQUEST")), "a certificate signing request"),
        (with("cert", &|it| it[..200].to_owned()), "corrupt PEM"),
        (with("authority", &|it| it.chars().flat_map(|it| [it, '\0']).collect()), "UTF-16"),
        (with("authority", &|it| it.replacen("MII", "AAA", 1)), "authority\" contains no valid"),
    ] {
        let error = files.read().unwrap_err();
        assert!(error.contains(words), "{words:?} is not in {error:?}");
    }
    let binary = by(&root);
    fs::write(binary.path("key"), KeyPair::generate().unwrap().serialize_der()).unwrap();
    assert!(binary.read().unwrap_err().contains("convert it to PEM"));
    let only_dials = root.issue(|it| it.extended_key_usages = vec![ClientAuth]).read().unwrap();
    assert!(only_dials.check_serves().unwrap_err().to_string().contains("lacks serverAuth"));
    with("cert", &|it| format!("\u{feff}  {}", it.replace('\n', " \r\n  "))).read().unwrap();
    let other = Signer::root("other").pem;
    for glue in ["", "\u{feff}"] {
        with("authority", &|it| format!("{}{glue}{it}", other.trim_end())).read().unwrap();
    }
}

#[test]
fn the_expiry_is_that_of_the_first_certificate_that_is_needed() {
    let (root, now) = (Signer::root("root"), SystemTime::now());
    let middle = Signer::new("middle", Some(&root), until(now + 2 * DAY));
    let unneeded = [now - DAY, now + DAY].map(|end| Signer::new("other", Some(&root), until(end)));
    let files = middle.issue(|_| {}).trusting(&[&root]).followed_by(&unneeded[0]);
    let expires = files.followed_by(&middle).followed_by(&unneeded[1]).read().unwrap().expires();
    assert!((now + 2 * DAY).duration_since(expires).unwrap() <= Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn a_certificate_that_was_not_valid_yet_is_used_once_it_is() {
    let (root, now) = (Signer::root("root"), SystemTime::now());
    let files = root.issue(until(now + DAY));
    let identity = files.read().unwrap();
    let listener = Tcp::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let _transport = Framed::new(Tls::new(listener, identity.clone()));
    let from = now.duration_since(UNIX_EPOCH).unwrap() + Duration::from_secs(3);
    let renewed = root.issue(|it| it.not_before = rcgen::date_time_ymd(1970, 1, 1) + from);
    for name in ["cert", "key"] {
        files.write(name, &renewed.text(name));
    }
    // The paused clock lets the node look at the files many times before that, without any peer.
    eventually("the new certificate is in use", || identity.expires() > now + DAY).await;
}

async fn quic_pair() -> (Quic, Quic, SocketAddr) {
    let identity = Signer::root("root").issue(|_| {}).read().unwrap();
    let bind = async || Quic::bind("127.0.0.1:0".parse().unwrap(), identity.clone()).await.unwrap();
    let (a, b) = (bind().await, bind().await);
    let to = b.local_addr();
    (a, b, to)
}

#[tokio::test]
async fn quic_delivers_all_packets_that_wait_for_a_connection_or_reports_them() {
    let (a, b, to) = quic_pair().await;
    let lengths = (1..100).map(|n| 1000 + 4 * n);
    let sent: Vec<_> =
        lengths.filter(|&length| a.try_send_to(&vec![7; length], to).is_ok()).collect();
    assert_eq!(sent.len(), 64);
    let mut received = Vec::new();
    for _ in &sent {
        received.push(receive(&b).await.0.len());
    }
    received.sort_unstable();
    assert_eq!(received, sent);
}

#[tokio::test]
async fn quic_allows_a_thousand_streams_at_once() {
    let (a, b, to) = quic_pair().await;
    let mut open = Vec::new();
    for number in 0..1000 {
        let dialled = timeout(Duration::from_secs(30), a.dial(to)).await;
        let mut dialled = dialled.unwrap_or_else(|_| panic!("stream {number} waits")).unwrap();
        dialled.write_u16(number).await.unwrap();
        let (mut accepted, _) = b.accept().await.unwrap();
        assert_eq!(accepted.read_u16().await.unwrap(), number);
        open.push((dialled, accepted));
    }
}

#[tokio::test]
async fn quic_keeps_a_connection_with_an_idle_stream() {
    let (a, b, to) = quic_pair().await;
    let mut ours = a.dial(to).await.unwrap();
    ours.write_u8(1).await.unwrap();
    let (mut theirs, _) = b.accept().await.unwrap();
    tokio::time::pause();
    // Small steps let the datagrams arrive before the clock goes on.
    for _ in 0..6000 {
        sleep(Duration::from_millis(10)).await;
    }
    tokio::time::resume();
    ours.write_u8(2).await.unwrap();
    assert_eq!(soon(theirs.read_u16()).await.unwrap(), 0x0102);
    assert!(b.try_recv_from(&mut [0]).is_err(), "signs of life are no packets");
}
