//! A complete transport over streams alone, for networks that do not let UDP through.
//!
//! Packets to one peer share a stream, which stays open if the peer is a neighbour. Everything else
//! gets a stream of its own, as on other transports.
//! If a peer is slow, its oldest packets are dropped, as a network would do,
//! and no other peer notices.
//!
//! Each stream names the address of its dialer, because behind a proxy all come from the same one.

mod link;
mod opening;
mod outbox;

use std::fmt;
use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::yield_now;
use tracing::debug;

use super::inbox::Inbox;
use super::names::displaced;
use super::peers::Peers;
use super::refusal::{Explained, Failures};
use super::retention::Retention;
use super::tasks::Tasks;
use super::{Dialer, Directory, PeerIdentity, Transport};
use crate::host::runtime::{sleep, timeout};
use crate::random::entropy;
use crate::refusals::Refused;
use crate::sync::lock;
use opening::{Content, Opening};
use outbox::{Link, Origin, Outbox, Pushed};

/// A transport that sends packets and streams over the streams of a [`Dialer`], such as
/// [`Tcp`](super::Tcp). All members of a cluster need the same transport.
///
/// ```
/// use mingle::Cluster;
/// use mingle::transport::{Framed, Tcp};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let a = Framed::new(Tcp::bind("127.0.0.1:0".parse()?).await?);
/// let b = Framed::new(Tcp::bind("127.0.0.1:0".parse()?).await?);
/// let a = Cluster::builder("a").start_on(a)?;
/// let b = Cluster::builder("b").start_on(b)?;
/// assert!(b.join([a.local_addr()]).await.succeeded());
/// # Ok(())
/// # }
/// ```
pub struct Framed<D: Dialer> {
    inner: Arc<Inner<D>>,
    accepted: tokio::sync::Mutex<mpsc::Receiver<(D::Stream, SocketAddr)>>,
    /// All tasks end when this is dropped.
    _running: watch::Sender<()>,
}

struct Inner<D: Dialer> {
    dialer: D,
    /// The address at which members reach this node.
    own: OnceLock<SocketAddr>,
    /// `true` if addresses only stand for places, so that the source of a stream means nothing.
    has_places: bool,
    failures: Failures,
    /// The packets that wait for each peer.
    peers: Mutex<Peers<Arc<Outbox>>>,
    retention: Retention,
    inbox: Inbox,
    tasks: Tasks,
}

/// The most accepted streams that are not open yet.
const MAX_OPENING: usize = 256;
/// The most accepted streams that wait for the node. Further ones are closed.
const MAX_ACCEPTED: usize = 1024;
/// The time for a handshake with the first bytes, and for dialling. It fits a retransmission on a slow link.
const OPEN_WITHIN: Duration = Duration::from_secs(10);
/// The pause after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

impl<D: Dialer> Framed<D> {
    /// Begins to accept streams.
    ///
    /// # Panics
    ///
    /// Panics outside of a tokio runtime.
    #[must_use]
    pub fn new(dialer: D) -> Self {
        let (running, tasks) = Tasks::new();
        let (sender, accepted) = mpsc::channel(MAX_ACCEPTED);
        let (peers, inbox) = (Mutex::default(), Inbox::default());
        let place = dialer.directory().and_then(|directory| directory.own());
        let inner = Arc::new(Inner {
            dialer,
            has_places: place.is_some(),
            own: place.map_or_else(OnceLock::new, |place| place.address.into()),
            failures: Failures::default(),
            peers,
            retention: Retention::default(),
            inbox,
            tasks,
        });
        inner.spawn(accept_all(Arc::clone(&inner), sender));
        Self { inner, accepted: tokio::sync::Mutex::new(accepted), _running: running }
    }
}

impl<D: Dialer> fmt::Debug for Framed<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Framed").field("local_addr", &self.local_addr()).finish_non_exhaustive()
    }
}

impl<D: Dialer> Transport for Framed<D> {
    type Stream = D::Stream;

    fn local_addr(&self) -> SocketAddr {
        self.inner.dialer.local_addr()
    }

    fn try_send_to(&self, packet: &[u8], to: SocketAddr) -> io::Result<()> {
        if packet.is_empty() || u16::try_from(packet.len()).is_err() {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let outbox = self.inner.outbox(to);
        match outbox.push(packet) {
            Pushed::Waits => Ok(()),
            Pushed::MustDial => {
                self.inner.begin_dialling(outbox, to);
                Ok(())
            }
            Pushed::Displaced => Err(io::ErrorKind::WouldBlock.into()),
            Pushed::Unreachable(kind) => Err(kind.into()),
        }
    }

    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.inner.inbox.receive(buffer)
    }

    async fn readable(&self) -> io::Result<()> {
        self.inner.inbox.readable().await;
        Ok(())
    }

    async fn accept(&self) -> io::Result<(D::Stream, SocketAddr)> {
        let accepted = self.accepted.lock().await.recv().await;
        accepted.ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    async fn dial(&self, to: SocketAddr) -> io::Result<D::Stream> {
        Ok(self.inner.open(to, Content::Stream).await?.0)
    }

    fn advertise(&self, address: SocketAddr) {
        self.inner.tasks.adopt_span();
        self.inner.own.get_or_init(|| address);
    }

    fn has_connections(&self) -> bool {
        true
    }

    fn keep_connections(&self, neighbours: &[SocketAddr]) {
        self.inner.retention.keep(neighbours);
    }

    fn refuses_only_if_closed(&self) -> bool {
        self.inner.dialer.refuses_only_if_closed()
    }

    fn connects_to_paused(&self) -> bool {
        self.inner.dialer.connects_to_paused()
    }

    fn is_encrypted(&self) -> bool {
        self.inner.dialer.is_encrypted()
    }

    fn directory(&self) -> Option<Arc<dyn Directory>> {
        self.inner.dialer.directory()
    }

    fn peer_identity(&self, stream: &D::Stream) -> Option<PeerIdentity> {
        self.inner.dialer.peer_identity(stream)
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

impl<D: Dialer> Inner<D> {
    /// Runs a task until the transport is dropped.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(Box::pin(work));
    }

    fn begin_dialling(self: &Arc<Self>, outbox: Arc<Outbox>, to: SocketAddr) {
        self.spawn(dial(Arc::clone(self), outbox, to));
    }

    /// Opens a stream. Returns its number too.
    async fn open(&self, to: SocketAddr, content: Content) -> io::Result<(D::Stream, u32)> {
        let mut stream = self.dialer.dial(to).await?;
        self.verify(&stream, to, content)?;
        let number = entropy().map(u32::from_ne_bytes).map_err(io::Error::other)?;
        let unnamed = || (Ipv6Addr::UNSPECIFIED, self.dialer.local_addr().port()).into();
        let own = self.own.get().copied().unwrap_or_else(unnamed);
        opening::write(&mut stream, Opening { content, own, number }).await?;
        Ok((stream, number))
    }

    /// Completes an accepted stream. The address in its opening becomes that of the peer.
    async fn complete(
        &self,
        incoming: D::Incoming,
        from: SocketAddr,
    ) -> io::Result<(D::Stream, Opening)> {
        let mut stream = self.dialer.handshake(incoming).await?;
        let opening = opening::read(&mut stream).await?;
        let ip = if opening.own.ip().is_unspecified() { from.ip() } else { opening.own.ip() };
        let peer = SocketAddr::new(ip, opening.own.port());
        // The node checks the name on such a stream, and can tell the peer why it is rejected.
        if opening.content == Content::Packets || self.dialer.peer_identity(&stream).is_none() {
            self.verify(&stream, peer, opening.content)?;
        }
        Ok((stream, Opening { own: peer, ..opening }))
    }

    /// Fails if the peer is not the member at its address. Only packets need a member there.
    fn verify(&self, stream: &D::Stream, peer: SocketAddr, content: Content) -> io::Result<()> {
        if self.dialer.verify(stream, peer)? || content == Content::Stream {
            return Ok(());
        }
        // The next packet causes another dial, and by then this node may have heard of the peer.
        Err(io::ErrorKind::NotConnected.into())
    }

    /// Returns the packets that wait for a peer.
    fn outbox(&self, peer: SocketAddr) -> Arc<Outbox> {
        let mut peers = lock(&self.peers);
        let (outbox, removed) = peers.enter(peer);
        if let Some(removed) = removed {
            removed.close();
        }
        Arc::clone(outbox)
    }

    /// Carries packets on a stream until it ends. `seen` is the peer's address as the network shows it.
    async fn carry(
        self: &Arc<Self>,
        (stream, link): (D::Stream, Link),
        outbox: &Arc<Outbox>,
        peer: SocketAddr,
        seen: SocketAddr,
    ) {
        outbox.begin(link);
        // From the real source, the node can tell that a member behind NAT names a wrong address.
        let from = || if seen != peer && outbox.is_unreachable() { seen } else { peer };
        let deliver = |packet| self.inbox.push(from(), packet);
        let end = || {
            if outbox.end(link) {
                self.begin_dialling(Arc::clone(outbox), peer);
            }
        };
        let tenure = self.retention.begin(peer);
        let identity = self.dialer.peer_identity(&stream);
        let ended = tokio::select! {
            biased;
            error = displaced(identity.as_ref(), peer) => Err(error),
            ended = link::run(stream, link, outbox, tenure, deliver, end) => ended,
        };
        if let Err(error) = ended {
            // With TLS 1.3, the dialer only learns after its handshake that it is refused.
            if link.origin == Origin::Dialled && Explained::of(&error).is_some() {
                let _must_dial = outbox.end(link);
                return self.fail(outbox, peer, &error);
            }
            self.failures.fail(peer, &error);
        }
        end();
        let mut peers = lock(&self.peers);
        let is_current = peers.get(peer).is_some_and(|current| Arc::ptr_eq(current, outbox));
        if is_current && outbox.is_unconnected() {
            peers.remove(peer);
        }
    }

    /// Notes that a peer could not be dialled.
    fn fail(&self, outbox: &Outbox, peer: SocketAddr, error: &io::Error) {
        self.failures.fail(peer, error);
        outbox.fail(error.kind());
        lock(&self.peers).sweep(|outbox| outbox.is_unconnected());
    }
}

/// Dials a peer for which packets wait.
async fn dial<D: Dialer>(inner: Arc<Inner<D>>, outbox: Arc<Outbox>, to: SocketAddr) {
    // Boxed, so that an open stream does not keep the memory of its handshake.
    let opened = Box::pin(timeout(OPEN_WITHIN, inner.open(to, Content::Packets))).await;
    match opened.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
        Ok((stream, number)) => {
            let link = Link { origin: Origin::Dialled, number, arrival: 0 };
            inner.carry((stream, link), &outbox, to, to).await;
        }
        Err(error) => inner.fail(&outbox, to, &error),
    }
}

/// Accepts all streams.
async fn accept_all<D: Dialer>(
    inner: Arc<Inner<D>>,
    sender: mpsc::Sender<(D::Stream, SocketAddr)>,
) {
    let opening = Arc::new(Semaphore::new(MAX_OPENING));
    for arrival in 0.. {
        let Ok(slot) = Arc::clone(&opening).acquire_owned().await else { return };
        match inner.dialer.accept().await {
            Ok(incoming) => {
                inner.spawn(receive(Arc::clone(&inner), incoming, arrival, slot, sender.clone()));
            }
            Err(error) => {
                debug!(target: "mingle::transport::framed", %error, "can't accept a stream");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Completes an accepted stream, and uses it for what its dialer says.
async fn receive<D: Dialer>(
    inner: Arc<Inner<D>>,
    (incoming, from): (D::Incoming, SocketAddr),
    arrival: u64,
    slot: OwnedSemaphorePermit,
    sender: mpsc::Sender<(D::Stream, SocketAddr)>,
) {
    let opened = Box::pin(timeout(OPEN_WITHIN, inner.complete(incoming, from))).await;
    let opened = opened.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    drop(slot);
    let (stream, Opening { content, own: peer, number }) = match opened {
        Ok(opened) => opened,
        Err(error) => return inner.failures.refuse(from, &error),
    };
    let seen = if inner.has_places { peer } else { SocketAddr::new(from.ip(), peer.port()) };
    match content {
        Content::Packets => {
            // tokio reads a new socket before it has polled it, and then misses that the peer has
            // closed it already.
            yield_now().await;
            let origin = if seen == peer { Origin::Accepted } else { Origin::Relayed };
            let link = Link { origin, number, arrival };
            inner.carry((stream, link), &inner.outbox(peer), peer, seen).await;
        }
        Content::Stream => {
            // The node shares its room for streams among sources, so a stranger must not pick its own.
            let is_vouched = inner.dialer.is_encrypted() || from.ip().is_loopback();
            if sender.try_send((stream, if is_vouched { peer } else { seen })).is_err() {
                inner
                    .failures
                    .refuse(from, &io::Error::other("too many streams wait for the node"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::net::TcpListener;
    use tokio::time::Instant;

    use super::*;
    use crate::transport::Tcp;

    async fn framed() -> Framed<Tcp> {
        Framed::new(Tcp::bind("127.0.0.1:0".parse().unwrap()).await.unwrap())
    }

    async fn receive(transport: &Framed<Tcp>) -> (Vec<u8>, SocketAddr) {
        let mut buffer = vec![0; 2000];
        transport.readable().await.unwrap();
        let (length, from) = transport.try_recv_from(&mut buffer).unwrap();
        buffer.truncate(length);
        (buffer, from)
    }

    #[tokio::test]
    async fn packets_go_both_ways_on_one_stream() {
        let (a, b) = (framed().await, framed().await);
        a.try_send_to(b"ping", b.local_addr()).unwrap();
        assert_eq!(receive(&b).await, (b"ping".to_vec(), a.local_addr()));
        b.try_send_to(b"ack", a.local_addr()).unwrap();
        assert_eq!(receive(&a).await, (b"ack".to_vec(), b.local_addr()));
        let empty = a.try_send_to(b"", b.local_addr()).unwrap_err();
        assert_eq!(empty.kind(), io::ErrorKind::InvalidInput);
    }

    #[tokio::test]
    async fn after_a_pause_no_answer_goes_into_a_stream_that_the_peer_has_given_up() {
        let (paused, peer) = (framed().await, framed().await);
        let mut bytes = Vec::new();
        let opening = Opening { content: Content::Packets, own: peer.local_addr(), number: 1 };
        opening::write(&mut bytes, opening).await.unwrap();
        bytes.extend(b"\0\x04ping");
        // This blocks the runtime, so the streams wait in the kernel.
        for _ in 0..3 {
            let mut stream = std::net::TcpStream::connect(paused.local_addr()).unwrap();
            io::Write::write_all(&mut stream, &bytes).unwrap();
        }
        // A task answers before the runtime polls its sockets again, as the driver does.
        let answering = tokio::spawn(async move {
            for _ in 0..3 {
                let (_, from) = receive(&paused).await;
                paused.try_send_to(b"ack", from).unwrap();
            }
            paused
        });
        let _paused = answering.await.unwrap();
        for _ in 0..3 {
            let answer = timeout(Duration::from_secs(10), receive(&peer)).await;
            assert_eq!(answer.expect("the peer is dialled").0, b"ack");
        }
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn nodes_at_several_addresses_of_one_machine_are_told_apart() {
        let at = async |ip: &str| Framed::new(Tcp::bind(ip.parse().unwrap()).await.unwrap());
        let (a, b) = (at("127.0.0.1:0").await, at("127.0.0.9:0").await);
        b.try_send_to(b"ping", a.local_addr()).unwrap();
        assert_eq!(receive(&a).await, (b"ping".to_vec(), b.local_addr()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_reads_nothing_loses_its_oldest_packets_and_delays_no_other() {
        // The clock stands still while a blocking task runs, so no timeout can end the jam.
        let (_running, ended) = std::sync::mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || ended.recv_timeout(Duration::from_secs(60)));
        let (a, b) = (framed().await, framed().await);
        // The system accepts connections for it, and nobody reads them.
        let stuck = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let to = stuck.local_addr().unwrap();
        let mut lost = 0;
        while lost < 1000 {
            if a.try_send_to(&[7; 1000], to).is_err() {
                lost += 1;
            }
            yield_now().await;
        }
        let sent = Instant::now();
        a.try_send_to(b"ping", b.local_addr()).unwrap();
        assert_eq!(receive(&b).await.0, b"ping");
        assert_eq!(sent.elapsed(), Duration::ZERO);
    }

    #[tokio::test]
    async fn a_peer_that_refused_is_reported_and_dialled_again_later() {
        let (a, b) = (framed().await, framed().await);
        let to = b.local_addr();
        drop(b);
        let refused = async {
            loop {
                if let Err(error) = a.try_send_to(b"ping", to) {
                    return error.kind();
                }
                sleep(Duration::from_millis(10)).await;
            }
        };
        assert_eq!(refused.await, io::ErrorKind::ConnectionRefused);
        let b = Framed::new(Tcp::bind(to.into()).await.unwrap());
        let arrived = async {
            while b.try_recv_from(&mut [0; 4]).is_err() {
                let _ = a.try_send_to(b"ping", to);
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(Duration::from_secs(10), arrived).await.expect("it is dialled again");
    }
}
