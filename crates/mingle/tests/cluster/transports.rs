//! Nodes on streams alone, for networks that do not let UDP through.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use mingle::transport::{AnyTransport, Dialer, Framed, Tcp, Transport};
use mingle::{Change, Cluster, Config, Event, EventKind, Item, State};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;

use crate::common::{all_see_alive, eventually, quick};

async fn tcp() -> Tcp {
    Tcp::bind("127.0.0.1:0".parse().unwrap()).await.unwrap()
}

async fn start<D: Dialer>(dialers: Vec<D>) -> Vec<Cluster> {
    start_on(dialers.into_iter().map(Framed::new).collect()).await
}

pub(crate) async fn start_on<T: Transport>(transports: Vec<T>) -> Vec<Cluster> {
    let mut nodes: Vec<Cluster> = Vec::new();
    for (n, transport) in transports.into_iter().enumerate() {
        // On a busy machine, a handshake and a join can take longer than `quick` allows.
        let config = Config { tcp_timeout: Config::lan().tcp_timeout, ..quick() };
        let builder = Cluster::builder(format!("node-{n}")).config(config);
        let node = builder.start_on(transport).unwrap();
        if let Some(first) = nodes.first() {
            let report = node.join([first.local_addr()]).await;
            assert!(report.succeeded(), "{report}");
        }
        nodes.push(node);
    }
    eventually("all see each other", || all_see_alive(&nodes, nodes.len())).await;
    nodes
}

fn state_of(node: &Cluster, name: &str) -> Option<State> {
    node.member(name).map(|member| member.state)
}

#[tokio::test]
async fn a_crash_and_a_leave_are_noticed_over_tcp_alone() {
    crash_and_leave(start(vec![tcp().await, tcp().await, tcp().await, tcp().await]).await).await;
}

pub(crate) async fn crash_and_leave(mut nodes: Vec<Cluster>) {
    let crashed = nodes.pop().unwrap();
    crashed.stop().await;
    eventually("the crash is known", || {
        nodes.iter().all(|node| state_of(node, "node-3") == Some(State::Dead))
    })
    .await;
    nodes.pop().unwrap().leave().await.unwrap();
    eventually("the goodbye is known", || {
        nodes.iter().all(|node| state_of(node, "node-2") == Some(State::Left))
    })
    .await;
}

/// TCP on which single pairs of nodes can be cut.
struct Cut {
    tcp: Tcp,
    pairs: Arc<Mutex<BTreeSet<(SocketAddr, SocketAddr)>>>,
}

impl Dialer for Cut {
    type Incoming = TcpStream;
    type Stream = TcpStream;

    fn local_addr(&self) -> SocketAddr {
        self.tcp.local_addr()
    }

    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        self.tcp.accept().await
    }

    async fn handshake(&self, incoming: TcpStream) -> io::Result<TcpStream> {
        Ok(incoming)
    }

    async fn dial(&self, to: SocketAddr) -> io::Result<TcpStream> {
        if self.pairs.lock().unwrap().contains(&(self.local_addr(), to)) {
            return Err(io::ErrorKind::HostUnreachable.into());
        }
        self.tcp.dial(to).await
    }
}

#[tokio::test]
async fn a_cut_between_two_of_six_nodes_is_no_death() {
    let pairs: Arc<Mutex<BTreeSet<_>>> = Arc::default();
    let mut dialers = Vec::new();
    for _ in 0..6 {
        dialers.push(Cut { tcp: tcp().await, pairs: Arc::clone(&pairs) });
    }
    let [a, b] = [dialers[0].local_addr(), dialers[1].local_addr()];
    pairs.lock().unwrap().extend([(a, b), (b, a)]);
    let mut nodes: Vec<Cluster> = Vec::new();
    for (n, dialer) in dialers.into_iter().enumerate().rev() {
        let config = Config { pause_tolerance: Some(Duration::from_secs(5)), ..quick() };
        let builder = Cluster::builder(format!("node-{n}")).config(config);
        let node = builder.start_on(Framed::new(dialer)).unwrap();
        if let Some(first) = nodes.first() {
            assert!(node.join([first.local_addr()]).await.succeeded());
        }
        nodes.push(node);
    }
    eventually("all see each other", || all_see_alive(&nodes, 6)).await;
    assert!(!nodes[5].join([b]).await.succeeded(), "the pair is cut");
    // As many probes as in 90 s with the usual settings.
    tokio::time::sleep(Duration::from_secs(18)).await;
    eventually("all are alive", || all_see_alive(&nodes, 6)).await;
    for node in &nodes {
        let failed = |event: &Event| matches!(&event.kind, EventKind::Member(it) if it.change == Change::Failed);
        assert!(!node.history().events.iter().any(failed));
    }
}

/// A dialer or a stream. Each open stream has a clone of its dialer's `Arc`.
struct Counted<T>(T, Arc<()>);

impl Dialer for Counted<Tcp> {
    type Incoming = TcpStream;
    type Stream = Counted<TcpStream>;

    fn local_addr(&self) -> SocketAddr {
        self.0.local_addr()
    }

    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        self.0.accept().await
    }

    async fn handshake(&self, incoming: TcpStream) -> io::Result<Self::Stream> {
        Ok(Counted(incoming, Arc::clone(&self.1)))
    }

    async fn dial(&self, to: SocketAddr) -> io::Result<Self::Stream> {
        self.handshake(self.0.dial(to).await?).await
    }
}

impl AsyncRead for Counted<TcpStream> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Counted<TcpStream> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

#[tokio::test]
async fn a_node_that_has_sent_to_all_members_keeps_only_its_neighbours() {
    const SIZE: usize = 20;
    let (mut nodes, counts) = (Vec::<Cluster>::new(), [(); SIZE].map(Arc::new));
    for (n, count) in counts.iter().enumerate() {
        let transport = AnyTransport::new(Framed::new(Counted(tcp().await, Arc::clone(count))));
        nodes.push(Cluster::builder(format!("node-{n}")).start_on(transport).unwrap());
        assert!(n == 0 || nodes[n].join([nodes[0].local_addr()]).await.succeeded());
    }
    eventually("all see each other", || all_see_alive(&nodes, SIZE)).await;
    // Earlier nodes have had other neighbours, and would keep a new connection to those for long.
    let sender = nodes.pop().unwrap();
    for node in &nodes {
        let mut messages = node.messages();
        sender.send(node.local_addr(), b"hello".to_vec()).await.unwrap();
        assert!(matches!(messages.next().await, Some(Item::Item(_))));
    }
    // This test and the dialer have a clone too.
    let open = || Arc::strong_count(&counts[SIZE - 1]) - 2;
    eventually("a dozen connections are left", || (4..=12).contains(&open())).await;
}

#[tokio::test]
async fn streams_of_other_protocols_change_nothing() {
    let nodes = start(vec![tcp().await, tcp().await]).await;
    for bytes in [&b"GET / HTTP/1.1\r\n\r\n"[..], b"mgl\x01\x07\x00\x01", b"mgl\x02", b"\x06"] {
        let mut stream = TcpStream::connect(nodes[0].local_addr()).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        stream.shutdown().await.unwrap();
        let mut answer = Vec::new();
        // The system may report the unread bytes as a reset.
        let _ = stream.read_to_end(&mut answer).await;
        assert!(answer.is_empty(), "{answer:?}");
    }
    eventually("all are alive", || all_see_alive(&nodes, 2)).await;
}

#[cfg(feature = "tls")]
mod tls {
    use std::fs;
    use std::path::Path;

    #[cfg(feature = "quic")]
    use mingle::transport::Quic;
    use mingle::transport::{Identity, IdentityError, Tls};
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

    use super::*;

    /// Writes a new authority and a certificate that it has issued.
    fn issue(folder: &Path) -> Issuer<'static, KeyPair> {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        fs::write(folder.join("ca.pem"), params.self_signed(&key).unwrap().pem()).unwrap();
        let issuer = Issuer::new(params, key);
        renew(folder, &issuer, 4000);
        issuer
    }

    /// Writes a new certificate that expires in this year.
    fn renew(folder: &Path, issuer: &Issuer<'_, KeyPair>, year: i32) {
        let mut params = CertificateParams::new(vec!["node.example".to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().unwrap();
        fs::write(folder.join("cert.pem"), params.signed_by(&key, issuer).unwrap().pem()).unwrap();
        fs::write(folder.join("key.pem"), key.serialize_pem()).unwrap();
    }

    fn read(folder: &Path) -> Result<Identity, IdentityError> {
        Identity::read(folder.join("cert.pem"), folder.join("key.pem"), folder.join("ca.pem"))
    }

    #[tokio::test]
    async fn only_certificates_of_the_same_authority_take_part() {
        let [ours, theirs] = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        issue(ours.path());
        issue(theirs.path());
        let identity = read(ours.path()).unwrap();
        let dialer = async || Tls::new(tcp().await, identity.clone());
        let nodes = start(vec![dialer().await, dialer().await, dialer().await]).await;

        let foreign = Tls::new(tcp().await, read(theirs.path()).unwrap());
        let foreign = Cluster::builder("foreign").config(quick()).start_on(Framed::new(foreign));
        let plain = Framed::new(tcp().await);
        let plain = Cluster::builder("plain").config(quick()).start_on(plain);
        for outsider in [foreign.unwrap(), plain.unwrap()] {
            let report = outsider.join([nodes[0].local_addr()]).await;
            assert!(!report.succeeded(), "{report}");
            println!("{report}");
        }
        eventually("all are alive", || all_see_alive(&nodes, 3)).await;
    }

    #[cfg(feature = "quic")]
    #[tokio::test]
    async fn a_crash_and_a_leave_are_noticed_over_quic() {
        let folder = tempfile::tempdir().unwrap();
        issue(folder.path());
        let identity = read(folder.path()).unwrap();
        let quic = async || Quic::bind("127.0.0.1:0".parse().unwrap(), identity.clone()).await;
        let mut transports = Vec::new();
        for _ in 0..4 {
            transports.push(quic().await.unwrap());
        }
        let nodes = start_on(transports).await;
        let theirs = tempfile::tempdir().unwrap();
        issue(theirs.path());
        let foreign = read(theirs.path()).unwrap();
        let foreign = Quic::bind("127.0.0.1:0".parse().unwrap(), foreign).await.unwrap();
        let foreign = Cluster::builder("foreign").config(quick()).start_on(foreign).unwrap();
        let report = foreign.join([nodes[0].local_addr()]).await;
        assert!(report.to_string().contains("certificate"), "{report}");
        // A packet that is larger than the smallest datagram of QUIC.
        let mut messages = nodes[1].messages();
        nodes[0].send("node-1", [7; 1390]).await.unwrap();
        let Some(Item::Item(message)) = messages.next().await else { panic!("no message") };
        assert_eq!(message.payload[..], [7; 1390]);
        crash_and_leave(nodes).await;
    }

    #[tokio::test]
    async fn a_renewed_certificate_is_used_and_a_useless_one_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let (path, issuer) = (folder.path(), issue(folder.path()));
        let identity = read(path).unwrap();
        let before = identity.expires();
        renew(path, &issuer, 4001);
        identity.reload().unwrap();
        let after = identity.expires();
        assert!(after > before);

        renew(path, &issuer, 2001);
        let expired = identity.reload().unwrap_err().to_string();
        assert!(
            expired.contains("cert.pem\" is only valid from 1975-01-01T00:00:00Z to 2001"),
            "{expired}"
        );
        assert_eq!(identity.expires(), after);

        renew(path, &issuer, 4000);
        let text = fs::read_to_string(path.join("cert.pem")).unwrap();
        let typed = format!("\u{feff}{}", text.replace("\r\n", "\n").replace('\n', "\r\n"));
        fs::write(path.join("cert.pem"), typed).unwrap();
        read(path).unwrap();
        fs::write(path.join("key.pem"), "").unwrap();
        assert!(matches!(read(path), Err(IdentityError::Missing { what: "private key", .. })));
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_stream_notices_changed_files() {
        let folder = tempfile::tempdir().unwrap();
        let (path, issuer) = (folder.path(), issue(folder.path()));
        let identity = read(path).unwrap();
        let (before, dialer) = (identity.expires(), Tls::new(tcp().await, identity.clone()));
        renew(path, &issuer, 4001);
        let changed = fs::File::options().append(true).open(path.join("cert.pem")).unwrap();
        changed.set_modified(std::time::SystemTime::now() + Duration::from_secs(1)).unwrap();
        tokio::time::advance(Duration::from_secs(10)).await;
        // Nobody answers there, but the handshake begins.
        let silent = tcp().await;
        let dialled =
            tokio::time::timeout(Duration::from_secs(1), dialer.dial(silent.local_addr()));
        assert!(dialled.await.is_err());
        eventually("the new certificate is in use", || identity.expires() > before).await;
    }
}
