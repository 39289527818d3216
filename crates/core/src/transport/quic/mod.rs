//! QUIC: one encrypted connection for each pair of members that talk, with datagrams for packets.

mod congestion;
mod connection;
mod stream;
mod upkeep;

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quinn::{Endpoint, EndpointConfig, Incoming, TokioRuntime, VarInt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio_rustls::rustls::{self, Side};

use super::binding::{self, BindFailure};
use super::inbox::Inbox;
use super::names::{Names, displaced};
use super::peers::Peers;
use super::redial::redial;
use super::refusal::Failures;
use super::retention::Retention;
use super::tasks::Tasks;
use super::tls::authority::Handshake;
use super::{Directory, Identity, PeerIdentity, Transport};
use crate::addresses::bind::BindAddress;
use crate::addresses::canonical;
use crate::error::StartError;
use crate::host::runtime::timeout;
use crate::refusals::Refused;
use crate::sync::lock;
use connection::{Link, Peer, Sent, in_words, is_abandoned};
use stream::Stream;

/// A transport over QUIC. All members of a cluster need the same transport.
///
/// ```no_run
/// use mingle::Cluster;
/// use mingle::transport::{Identity, Quic};
///
/// # async fn start() -> Result<(), Box<dyn std::error::Error>> {
/// let identity = Identity::read("cert.pem", "key.pem", "authority.pem")?;
/// let node = Cluster::builder("a")
///     .bind("0.0.0.0:7946")
///     .start_with(async |at| Quic::bind(at, identity).await)
///     .await?;
/// # Ok(())
/// # }
/// ```
///
/// It encrypts like [`Tls`](super::Tls), and needs a certificate for each member too. The network only
/// has to let UDP through. A lost packet delays no other.
pub struct Quic {
    inner: Arc<Inner>,
    accepted: tokio::sync::Mutex<mpsc::Receiver<(Stream, SocketAddr)>>,
    /// All tasks end when this is dropped.
    _running: watch::Sender<()>,
}

struct Inner {
    endpoint: Endpoint,
    local_addr: SocketAddr,
    identity: Identity,
    names: Option<Arc<Names>>,
    peers: Mutex<Peers<Peer>>,
    retention: Retention,
    inbox: Inbox,
    failures: Failures,
    /// Limits the handshakes that are repeated, because each attempt costs a peer that is only slow.
    redials: Semaphore,
    streams: mpsc::Sender<(Stream, SocketAddr)>,
    tasks: Tasks,
}

/// The most accepted streams that wait for the node.
const MAX_ACCEPTED: usize = 64;
/// The most handshakes of peers at once. Further peers send their first datagram again.
const MAX_OPENING: usize = 1024;
const MAX_REDIALS: usize = 16;
/// The time for a handshake.
const OPEN_WITHIN: Duration = Duration::from_secs(5);
/// The time after which a connection without traffic and streams ends, which frees its memory.
const IDLE: Duration = Duration::from_secs(20);
/// The most streams that a peer may have open at once.
const MAX_STREAMS: u32 = 1024;
/// The streams of each direction that a new connection allows. quinn keeps memory for each allowed
/// stream, so the limit only rises with the use.
const FEW_STREAMS: u32 = 32;
/// The most bytes of packets that wait for the network. The oldest are dropped first. It has room
/// for all that have waited for the connection.
const SEND_BUFFER: usize = 96 << 10;
/// The name of the protocol on such connections.
const PROTOCOL: &[u8] = b"mingle";
/// The largest packet, in bytes.
const MAX_PACKET: usize = 64 << 10;

impl Quic {
    /// Binds the socket. If the host lacks the IP version of a wildcard address, the wildcard
    /// address of the other version is used.
    ///
    /// # Errors
    ///
    /// Fails if the port is in use, or if the system refuses the address.
    #[expect(clippy::unused_async, reason = "the socket needs a tokio runtime")]
    pub async fn bind(bind: BindAddress, identity: Identity) -> Result<Self, StartError> {
        Self::start(bind, identity, None)
    }

    /// Binds the socket like [`Quic::bind`], and requires that the certificate of each member has the
    /// member's name, as [`Tls::check_names`](super::Tls::check_names) does.
    ///
    /// # Errors
    ///
    /// Fails like [`Quic::bind`].
    #[expect(clippy::unused_async, reason = "the socket needs a tokio runtime")]
    pub async fn bind_with_names(
        bind: BindAddress,
        identity: Identity,
    ) -> Result<Self, StartError> {
        Self::start(bind, identity, Some(Arc::default()))
    }

    fn start(
        bind: BindAddress,
        identity: Identity,
        names: Option<Arc<Names>>,
    ) -> Result<Self, StartError> {
        let socket = binding::bind(bind, |address| {
            binding::packet_socket(address).map_err(|error| BindFailure { address, error })
        })?;
        let socket = std::net::UdpSocket::from(socket);
        let address = SocketAddr::new(bind.ip, bind.port);
        let refused = |error| BindFailure { address, error }.into_start_error();
        let local_addr = socket.local_addr().map_err(refused)?;
        let config = EndpointConfig::default();
        let server = Some(identity.current().map_err(refused)?.quic.0.clone());
        let endpoint = Endpoint::new(config, server, socket, Arc::new(TokioRuntime));
        let (streams, accepted) = mpsc::channel(MAX_ACCEPTED);
        let (running, tasks) = Tasks::new();
        let inner = Arc::new(Inner {
            endpoint: endpoint.map_err(refused)?,
            local_addr,
            identity,
            names,
            peers: Mutex::default(),
            retention: Retention::default(),
            inbox: Inbox::default(),
            failures: Failures::default(),
            redials: Semaphore::new(MAX_REDIALS),
            streams,
            tasks,
        });
        inner.spawn(accept_all(Arc::clone(&inner)));
        let identity = inner.identity.clone();
        inner.spawn(async move { identity.keep_fresh().await });
        Ok(Self { inner, accepted: tokio::sync::Mutex::new(accepted), _running: running })
    }
}

impl Drop for Quic {
    fn drop(&mut self) {
        self.inner.endpoint.close(VarInt::default(), b"");
    }
}

impl fmt::Debug for Quic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Quic").field("local_addr", &self.local_addr()).finish_non_exhaustive()
    }
}

impl Transport for Quic {
    type Stream = Stream;

    fn local_addr(&self) -> SocketAddr {
        self.inner.local_addr
    }

    fn try_send_to(&self, packet: &[u8], to: SocketAddr) -> io::Result<()> {
        if packet.len() > MAX_PACKET {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let sent = self.inner.peer(to, |peer| peer.send(Bytes::copy_from_slice(packet)));
        self.inner.follow_up(sent, to)
    }

    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.inner.inbox.receive(buffer)
    }

    async fn readable(&self) -> io::Result<()> {
        self.inner.inbox.readable().await;
        Ok(())
    }

    async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        let accepted = self.accepted.lock().await.recv().await;
        accepted.ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    async fn dial(&self, to: SocketAddr) -> io::Result<Stream> {
        let link = match self.inner.peer(to, Peer::link) {
            Some(link) => {
                self.inner.spawn(Arc::clone(&link).nudge());
                link
            }
            None => self.inner.connect(to).await?,
        };
        Ok(Stream::new(&link, link.connection.open_bi().await.map_err(in_words)?))
    }

    fn has_connections(&self) -> bool {
        true
    }

    fn advertise(&self, _: SocketAddr) {
        self.inner.tasks.adopt_span();
    }

    fn keep_connections(&self, neighbours: &[SocketAddr]) {
        self.inner.retention.keep(neighbours);
    }

    fn is_encrypted(&self) -> bool {
        true
    }

    fn directory(&self) -> Option<Arc<dyn Directory>> {
        self.inner.names.clone().map(|names| names as Arc<dyn Directory>)
    }

    fn peer_identity(&self, stream: &Stream) -> Option<PeerIdentity> {
        stream.peer_identity()
    }

    fn packets_dropped(&self) -> Option<u64> {
        Some(self.inner.inbox.dropped())
    }

    fn streams_refused(&self) -> Option<u64> {
        Some(self.inner.failures.count())
    }

    fn refused(&self) -> Vec<Refused> {
        self.inner.failures.hosts()
    }
}

impl Inner {
    /// Runs a task until the transport is dropped.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(Box::pin(work));
    }

    /// Does something with the state of a peer.
    fn peer<R>(&self, at: SocketAddr, work: impl FnOnce(&mut Peer) -> R) -> R {
        let mut peers = lock(&self.peers);
        let (peer, removed) = peers.enter(at);
        let result = work(peer);
        if let Some(removed) = removed {
            removed.evict();
        }
        result
    }

    /// Starts the work that a packet still needs.
    fn follow_up(self: &Arc<Self>, sent: Sent, to: SocketAddr) -> io::Result<()> {
        match sent {
            Sent::Done => {}
            Sent::MustDial => self.spawn(Arc::clone(self).connect_for_packets(to)),
            Sent::TooLarge(large) => self.spawn(async { drop(large.send().await) }),
            Sent::Dropped(kind) => return Err(kind.into()),
        }
        Ok(())
    }

    /// Connects to a peer, whose state notes a failure.
    async fn connect_for_packets(self: Arc<Self>, to: SocketAddr) {
        let _ = self.connect(to).await;
    }

    /// Connects to a peer.
    async fn connect(self: &Arc<Self>, to: SocketAddr) -> io::Result<Arc<Link>> {
        let handshake = self.identity.authority().handshake();
        let connected = timeout(OPEN_WITHIN, async {
            let config = self.identity.current()?.quic.1.clone();
            let attempt = || async {
                let connecting = self.endpoint.connect_with(config.clone(), to, "member");
                connecting.map_err(io::Error::other)?.await.map_err(in_words)
            };
            let connection = match self.redials.try_acquire() {
                Ok(_permit) => redial(attempt).await?,
                Err(_) => attempt().await?,
            };
            Link::new(connection, to, self.names.as_ref()).map(Arc::new)
        });
        let silent = |_| Err(io::Error::new(io::ErrorKind::TimedOut, SILENT));
        let link =
            connected.await.unwrap_or_else(silent).inspect_err(|error| self.fail(to, error))?;
        self.begin(&link, handshake, Side::Server, to);
        Ok(link)
    }

    /// Notes that a peer can't be reached.
    fn fail(&self, peer: SocketAddr, error: &io::Error) {
        self.failures.fail(peer, error);
        self.peer(peer, |it| it.fail(error.kind()));
        lock(&self.peers).sweep(Peer::is_unconnected);
    }

    /// Sends the packets that waited for a connection, and receives until it ends. `side` is the peer's.
    fn begin(
        self: &Arc<Self>,
        link: &Arc<Link>,
        handshake: Handshake,
        side: Side,
        peer: SocketAddr,
    ) {
        let trust = handshake.trust(&link.peer_certificates(), side);
        for packet in self.peer(peer, |it| it.connected(Arc::clone(link))) {
            // A new connection has room for all of them.
            let _ = link.send(packet).map(|sent| self.follow_up(sent, peer));
        }
        let (inner, link) = (Arc::clone(self), Arc::clone(link));
        self.spawn(async move {
            let refusal = tokio::select! {
                biased;
                why = trust.lost() => Some(why.into_error(io::ErrorKind::PermissionDenied)),
                error = displaced(link.identity.as_ref(), peer) => {
                    link.reject_name();
                    Some(error)
                }
                () = inner.receive(&link, peer) => link.refusal(),
                () = upkeep::run(&link, side, &inner.retention, &inner.peers, peer) => link.refusal(),
            };
            link.close();
            inner.end(&link, peer, refusal);
        });
    }

    /// Forgets a connection that has ended.
    fn end(&self, link: &Arc<Link>, peer: SocketAddr, refusal: Option<io::Error>) {
        let mut peers = lock(&self.peers);
        if let Some(state) = peers.get(peer) {
            state.end(link);
            match &refusal {
                _ if !state.is_unconnected() => {}
                // With TLS 1.3, the dialer only learns after its handshake that it is refused.
                Some(error) => state.fail(error.kind()),
                None => drop(peers.remove(peer)),
            }
        }
        peers.sweep(Peer::is_unconnected);
        drop(peers);
        if let Some(error) = refusal {
            self.failures.fail(peer, &error);
        }
    }

    /// Receives until the connection ends.
    async fn receive(&self, link: &Arc<Link>, peer: SocketAddr) {
        tokio::select! {
            () = self.receive_datagrams(link, peer) => {}
            () = self.receive_packets(link, peer) => {}
            () = self.receive_streams(link, peer) => {}
        }
    }

    async fn receive_datagrams(&self, link: &Link, peer: SocketAddr) {
        while let Ok(packet) = link.connection.read_datagram().await {
            if link.carries_packets() {
                self.inbox.push(peer, packet.into());
            }
        }
    }

    /// Receives packets that are too large for a datagram.
    async fn receive_packets(&self, link: &Link, peer: SocketAddr) {
        while let Ok(mut stream) = link.connection.accept_uni().await {
            let packet = timeout(OPEN_WITHIN, stream.read_to_end(MAX_PACKET)).await;
            if let Ok(Ok(packet)) = packet
                && link.carries_packets()
            {
                self.inbox.push(peer, packet);
            }
        }
    }

    async fn receive_streams(&self, link: &Arc<Link>, peer: SocketAddr) {
        let mut allowed = FEW_STREAMS;
        while let Ok(halves) = link.connection.accept_bi().await {
            let stream = Stream::new(link, halves);
            if allowed < MAX_STREAMS && 2 * link.open_streams() > allowed as usize {
                allowed *= 2;
                link.connection.set_max_concurrent_bi_streams(allowed.into());
            }
            // It only fails if the node has stopped.
            let _ = self.streams.send((stream, peer)).await;
        }
    }
}

const SILENT: &str = "no response in time; check that the member runs and uses the transport quic too, and that no \
     firewall blocks UDP";

async fn accept_all(inner: Arc<Inner>) {
    let opening = Arc::new(Semaphore::new(MAX_OPENING));
    while let Some(incoming) = inner.endpoint.accept().await {
        match Arc::clone(&opening).try_acquire_owned() {
            Ok(slot) => inner.spawn(accept(Arc::clone(&inner), incoming, slot)),
            Err(_) => {
                let error = io::Error::other("too many peers are connecting concurrently");
                inner.failures.refuse(canonical(incoming.remote_address()), &error);
                incoming.ignore();
            }
        }
    }
}

async fn accept(inner: Arc<Inner>, incoming: Incoming, _slot: OwnedSemaphorePermit) {
    let from = canonical(incoming.remote_address());
    let handshake = inner.identity.authority().handshake();
    let accepted = timeout(OPEN_WITHIN, async {
        let config = Arc::new(inner.identity.current()?.quic.0.clone());
        let connecting = incoming.accept_with(config).map_err(in_words)?;
        let link = match connecting.await {
            Err(error) if is_abandoned(&error) => return Ok(None),
            connected => Link::new(connected.map_err(in_words)?, from, inner.names.as_ref())?,
        };
        io::Result::Ok(Some(Arc::new(link)))
    });
    match accepted.await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        Ok(Some(link)) => inner.begin(&link, handshake, Side::Client, from),
        Ok(None) => {}
        Err(error) => inner.failures.refuse(from, &error),
    }
}

/// Converts the settings of TLS.
pub(super) fn configs(
    server: &rustls::ServerConfig,
    client: &rustls::ClientConfig,
) -> Result<(quinn::ServerConfig, quinn::ClientConfig), Box<dyn std::error::Error>> {
    let mut transport = quinn::TransportConfig::default();
    transport
        .max_idle_timeout(Some(IDLE.try_into()?))
        .mtu_discovery_config(None)
        .congestion_controller_factory(Arc::new(congestion::Factory))
        .max_concurrent_bidi_streams(FEW_STREAMS.into())
        .max_concurrent_uni_streams(FEW_STREAMS.into())
        .datagram_send_buffer_size(SEND_BUFFER);
    let transport = Arc::new(transport);
    let (mut server, mut client) = (server.clone(), client.clone());
    server.alpn_protocols = vec![PROTOCOL.to_vec()];
    client.alpn_protocols = vec![PROTOCOL.to_vec()];
    let server = quinn::crypto::rustls::QuicServerConfig::try_from(server)?;
    let client = quinn::crypto::rustls::QuicClientConfig::try_from(client)?;
    let mut server = quinn::ServerConfig::with_crypto(Arc::new(server));
    let mut client = quinn::ClientConfig::new(Arc::new(client));
    server.transport_config(Arc::clone(&transport));
    client.transport_config(transport);
    Ok((server, client))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::time::sleep;

    use super::*;
    use crate::transport::tls::tests::identity;

    #[tokio::test]
    async fn only_connections_to_neighbours_and_those_with_streams_stay() {
        let folder = tempfile::tempdir().unwrap();
        let identity = identity(folder.path());
        let quic = async || Quic::bind("127.0.0.1:0".parse().unwrap(), identity.clone()).await;
        let node = quic().await.unwrap();
        // They keep no neighbours, like nodes of 0.2.0.
        let peers = [quic().await.unwrap(), quic().await.unwrap(), quic().await.unwrap()];
        let [near, busy, far] = [0, 1, 2].map(|index| peers[index].local_addr());
        node.keep_connections(&[near]);
        let lasting = node.inner.connect(near).await.unwrap();
        let mut stream = node.dial(busy).await.unwrap();
        let passing = node.inner.connect(far).await.unwrap();
        timeout(IDLE / 2, passing.connection.closed()).await.expect("it is closed early");
        assert_eq!(lasting.connection.close_reason(), None);
        stream.write_u8(7).await.unwrap();
        assert_eq!(peers[1].accept().await.unwrap().0.read_u8().await.unwrap(), 7);

        let heard = lasting.connection.stats().frame_tx.reset_stream;
        let signed = async {
            while lasting.connection.stats().frame_tx.reset_stream == heard {
                sleep(Duration::from_millis(100)).await;
            }
        };
        timeout(IDLE, signed).await.expect("a neighbour gets a sign of life");
        assert_eq!(lasting.connection.close_reason(), None);
    }
}
