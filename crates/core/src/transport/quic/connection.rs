//! The connection to one peer.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quinn::{Connection, ConnectionError, SendDatagramError, TransportErrorCode, VarInt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tokio_rustls::rustls::AlertDescription;
use tokio_rustls::rustls::pki_types::CertificateDer;

use crate::host::runtime::{sleep, timeout};
use crate::refusals::OWN_NAME;
use crate::transport::names::Names;
use crate::transport::refusal::Explained;
use crate::transport::tls::{self, causes};
use crate::transport::{PeerIdentity, redial};

/// The state of the connection to a peer.
#[derive(Debug, Default)]
pub(super) struct Peer {
    connection: Option<Watched>,
    is_dialling: bool,
    /// Packets that wait for the connection.
    waiting: Vec<Bytes>,
    /// Why and when the last attempt to connect failed.
    failed: Option<(io::ErrorKind, Instant)>,
}

/// A connection that is given up if the peer no longer answers.
#[derive(Debug)]
struct Watched {
    link: Arc<Link>,
    /// The number of datagrams that had arrived at the last packet.
    heard: u64,
    /// The time of the first packet since then.
    asked: Option<Instant>,
}

/// An open connection.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) connection: Connection,
    peer: SocketAddr,
    /// The peer's certificate, if names are checked.
    pub(super) identity: Option<PeerIdentity>,
    /// Set once the certificate has matched a member at the peer's address.
    is_member: AtomicBool,
    /// The slots for packets that wait for a stream.
    large: Arc<Semaphore>,
    /// Each open stream has a clone.
    streams: Arc<()>,
}

/// The result of sending a packet.
#[derive(Debug)]
pub(super) enum Sent {
    /// It is on its way, or waits for the connection.
    Done,
    /// It waits, and the caller must connect.
    MustDial,
    /// It does not fit into a datagram. The caller must send it on a stream.
    TooLarge(Large),
    /// It or an older one was dropped, because the peer is too slow or can't be reached.
    Dropped(io::ErrorKind),
}

/// A packet that needs a stream of its own.
#[derive(Debug)]
pub(super) struct Large {
    connection: Connection,
    packet: Bytes,
    _slot: OwnedSemaphorePermit,
}

/// The longest time without a datagram from a peer after a packet was sent.
const SILENCE: Duration = Duration::from_secs(5);
/// The pause after a failed attempt to connect.
const PAUSE: Duration = Duration::from_millis(500);
/// The most packets that wait for a connection.
const MAX_WAITING: usize = 64;
/// The most packets that wait for a stream on one connection.
const MAX_LARGE: usize = 256;

impl Watched {
    /// Returns `true` if the peer is there, as far as this node can know.
    fn is_alive(&mut self) -> bool {
        if self.link.connection.close_reason().is_some() {
            return false;
        }
        let heard = self.link.connection.stats().udp_rx.datagrams;
        if heard > self.heard {
            (self.heard, self.asked) = (heard, None);
        }
        self.asked.get_or_insert_with(Instant::now).elapsed() < SILENCE
    }
}

impl Peer {
    /// Returns the connection, unless the peer no longer answers on it.
    pub(super) fn link(&mut self) -> Option<Arc<Link>> {
        let watched = self.connection.as_mut()?;
        if watched.is_alive() {
            return Some(Arc::clone(&watched.link));
        }
        self.connection.take()?.link.close();
        None
    }

    pub(super) fn send(&mut self, packet: Bytes) -> Sent {
        let sent = self.link().and_then(|link| link.send(packet.clone()));
        sent.unwrap_or_else(|| self.wait(packet))
    }

    fn wait(&mut self, packet: Bytes) -> Sent {
        if let Some((kind, at)) = self.failed.filter(|_| !self.is_dialling)
            && at.elapsed() < PAUSE
        {
            return Sent::Dropped(kind);
        }
        if self.waiting.len() >= MAX_WAITING {
            return Sent::Dropped(io::ErrorKind::WouldBlock);
        }
        self.waiting.push(packet);
        let must_dial = !self.is_dialling;
        self.is_dialling = true;
        if must_dial { Sent::MustDial } else { Sent::Done }
    }

    /// Uses a new connection, and returns the packets that waited for it.
    pub(super) fn connected(&mut self, link: Arc<Link>) -> Vec<Bytes> {
        (self.is_dialling, self.failed) = (false, None);
        self.connection = Some(Watched { link, heard: 0, asked: None });
        std::mem::take(&mut self.waiting)
    }

    /// Notes that the peer can't be reached, and drops its packets.
    pub(super) fn fail(&mut self, kind: io::ErrorKind) {
        self.is_dialling = false;
        self.failed = Some((kind, Instant::now()));
        self.waiting.clear();
    }

    /// Returns `true` if packets and new streams use this connection.
    pub(super) fn uses(&self, link: &Arc<Link>) -> bool {
        self.connection.as_ref().is_some_and(|watched| Arc::ptr_eq(&watched.link, link))
    }

    /// Forgets a connection that has ended or is about to, unless another one has replaced it.
    pub(super) fn end(&mut self, link: &Arc<Link>) {
        if self.uses(link) {
            self.connection = None;
        }
    }

    /// Returns `true` if no connection is open or being opened.
    pub(super) const fn is_unconnected(&self) -> bool {
        self.connection.is_none() && !self.is_dialling
    }

    /// Closes the connection to make room. One with streams stays until it is idle.
    pub(super) fn evict(self) {
        if let Some(watched) = self.connection.filter(|watched| !watched.link.has_streams()) {
            watched.link.close();
        }
    }
}

impl Link {
    /// Fails if names are checked, and another member is live at the peer's address.
    pub(super) fn new(
        connection: Connection,
        peer: SocketAddr,
        names: Option<&Arc<Names>>,
    ) -> io::Result<Self> {
        let mut link = Self {
            connection,
            peer,
            identity: None,
            is_member: AtomicBool::new(false),
            large: Arc::new(Semaphore::new(MAX_LARGE)),
            streams: Arc::default(),
        };
        link.identity = names.map(|names| tls::names::identity(names, &link.peer_certificates()));
        if let Some(identity) = &link.identity {
            identity.check(peer).inspect_err(|_| link.reject_name())?;
        }
        Ok(link)
    }

    /// Returns `true` if packets may pass. Before the peer is a member, only streams may.
    pub(super) fn carries_packets(&self) -> bool {
        let Some(identity) = &self.identity else { return true };
        if !self.is_member.load(Ordering::Relaxed) && matches!(identity.check(self.peer), Ok(true))
        {
            self.is_member.store(true, Ordering::Relaxed);
        }
        self.is_member.load(Ordering::Relaxed)
    }

    /// Closes the connection, and tells the peer that its certificate lacks its name.
    pub(super) fn reject_name(&self) {
        self.connection.close(VarInt::default(), WRONG_NAME);
    }

    /// Sends a packet. Returns `None` if the connection has ended.
    pub(super) fn send(&self, packet: Bytes) -> Option<Sent> {
        if !self.carries_packets() {
            return Some(Sent::Dropped(io::ErrorKind::NotConnected));
        }
        let full = Sent::Dropped(io::ErrorKind::WouldBlock);
        let has_room = self.connection.datagram_send_buffer_space() >= packet.len();
        match self.connection.send_datagram(packet.clone()) {
            Ok(()) => Some(if has_room { Sent::Done } else { full }),
            Err(SendDatagramError::TooLarge) => {
                let Ok(slot) = Arc::clone(&self.large).try_acquire_owned() else {
                    return Some(full);
                };
                Some(Sent::TooLarge(Large {
                    connection: self.connection.clone(),
                    packet,
                    _slot: slot,
                }))
            }
            Err(_) => None,
        }
    }

    /// Returns a value that counts as an open stream until it is dropped.
    pub(super) fn count_stream(&self) -> Arc<()> {
        Arc::clone(&self.streams)
    }

    pub(super) fn open_streams(&self) -> usize {
        Arc::strong_count(&self.streams) - 1
    }

    pub(super) fn has_streams(&self) -> bool {
        self.open_streams() > 0
    }

    /// Sends something that the peer acknowledges, which keeps the connection from timing out.
    pub(super) async fn keep_alive(&self) {
        // Peers of all versions ignore a stream that is reset.
        if let Ok(mut stream) = self.connection.open_uni().await {
            let _ = stream.reset(VarInt::default());
        }
    }

    /// Sends something until the peer answers. After an outage, that ends the backoff for lost data.
    pub(super) async fn nudge(self: Arc<Self>) {
        let heard = || self.connection.stats().udp_rx.datagrams;
        let before = heard();
        let nudging = async {
            sleep(redial::PAUSE).await;
            while heard() == before {
                self.keep_alive().await;
                sleep(redial::PAUSE).await;
            }
        };
        let _ = timeout(SILENCE, nudging).await;
    }

    pub(super) fn peer_certificates(&self) -> Vec<CertificateDer<'static>> {
        let shown = self.connection.peer_identity().and_then(|it| it.downcast().ok());
        shown.map_or_else(Vec::new, |shown| *shown)
    }

    /// Returns the error if the connection has ended because one side refused the other.
    pub(super) fn refusal(&self) -> Option<io::Error> {
        Some(in_words(self.connection.close_reason()?)).filter(|it| Explained::of(it).is_some())
    }

    pub(super) fn close(&self) {
        self.connection.close(VarInt::default(), b"");
    }
}

impl Large {
    /// Sends the packet. It only fails with its connection.
    pub(super) async fn send(self) -> io::Result<()> {
        let mut stream = self.connection.open_uni().await?;
        stream.write_all(&self.packet).await?;
        Ok(stream.finish()?)
    }
}

/// The reason with which a node closes the connection of a peer that has the wrong certificate.
const WRONG_NAME: &[u8] = b"wrong name";

/// Converts the end of a connection, with the cause and the remedy if one side refused the other.
pub(super) fn in_words(error: ConnectionError) -> io::Error {
    let explained = match &error {
        ConnectionError::TransportError(ours) => {
            alert(ours.code).map(|alert| causes::by_this_node(alert, &ours.reason))
        }
        ConnectionError::ConnectionClosed(theirs) => alert(theirs.error_code).map(causes::by_peer),
        ConnectionError::ApplicationClosed(theirs) if theirs.reason == WRONG_NAME => {
            Some(Explained::own_fault(OWN_NAME))
        }
        _ => None,
    };
    explained.map_or_else(|| error.into(), |why| why.into_error(io::ErrorKind::PermissionDenied))
}

/// Returns `true` if the dialer gave up its handshake. That is routine for a distant peer, which
/// starts more attempts while it waits for the response to its first one.
pub(super) fn is_abandoned(error: &ConnectionError) -> bool {
    matches!(error, ConnectionError::ConnectionClosed(theirs)
        if theirs.error_code == TransportErrorCode::APPLICATION_ERROR)
}

/// Returns the alert of TLS that an error code stands for (RFC 9001, section 4.8).
fn alert(code: TransportErrorCode) -> Option<AlertDescription> {
    Some(u8::try_from(u64::from(code).checked_sub(0x100)?).ok()?.into())
}
