//! Run a node on TCP alone, on TLS, QUIC or WebSocket, or in memory.
//!
//! All members of a cluster need the same transport. Only the first two reach memberlist and Serf.
//!
//! | the network | transport | feature |
//! |---|---|---|
//! | passes UDP and TCP | [`NetTransport`], which [`Builder::start`] uses | |
//! | passes UDP and TCP, and Linux allows io_uring | `IoUring`, which mixes with the default | `io-uring` |
//! | passes only TCP | [`Framed`] over [`Tcp`] | |
//! | passes only TCP, and members have certificates | [`Framed`] over `Tls` | `tls` |
//! | passes UDP, and members have certificates | `Quic` | `quic` |
//! | passes only HTTP, through proxies | [`Framed`] over `WebSocket` | `websocket` |
//! | is an overlay of your own | [`Framed`] over your [`Dialer`], or your [`Transport`] | |
//! | is a test in real time; for one with faults, use the crate `mingle-test` | [`MemoryNetwork`] | |
//!
//! [`Builder::start_with`] creates a transport at the address of [`Builder::bind`], and
//! [`Builder::start_on`] takes one that exists already:
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use mingle::Cluster;
//! use mingle::transport::{Framed, Tcp};
//!
//! let start = async |name| {
//!     let node = Cluster::builder(name).bind("127.0.0.1:0");
//!     node.start_with(async |address| Ok(Framed::new(Tcp::bind(address).await?))).await
//! };
//! let (a, b) = (start("a").await?, start("b").await?);
//! assert!(b.join([a.local_addr()]).await.succeeded());
//! # Ok(())
//! # }
//! ```
//!
//! [`AnyTransport`] lets a program choose at run time. A transport that reaches members by names of its
//! own needs a [`Directory`].
//!
//! [`Builder::bind`]: crate::Builder::bind
//! [`Builder::start`]: crate::Builder::start
//! [`Builder::start_on`]: crate::Builder::start_on
//! [`Builder::start_with`]: crate::Builder::start_with

mod any;
mod binding;
mod dialer;
pub(crate) mod directory;
#[cfg(target_os = "linux")]
mod drops;
mod framed;
mod inbox;
mod memory;
pub(crate) mod names;
mod net;
#[cfg(target_os = "linux")]
mod overflow;
mod peers;
#[cfg(feature = "quic")]
mod quic;
mod redial;
pub(crate) mod refusal;
mod retention;
mod source;
mod tasks;
mod tcp;
#[cfg(feature = "tls")]
mod tls;
mod udp;
#[cfg(all(feature = "io-uring", target_os = "linux"))]
mod uring;
#[cfg(feature = "websocket")]
mod websocket;

use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use mingle_proto::SendFailure;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::addresses::bind::BindAddress;
use crate::error::StartError;
use crate::refusals::Refused;

pub(crate) use any::AnyStream;
pub use any::AnyTransport;
pub use dialer::Dialer;
pub use directory::{Directory, Finding, Place};
pub use framed::Framed;
pub use memory::{MemoryNetwork, MemoryTransport};
pub use names::PeerIdentity;
pub use net::NetTransport;
#[cfg(feature = "quic")]
pub use quic::Quic;
#[doc(hidden)] // for the network of `mingle-test`
pub use redial::redial;
pub use tcp::Tcp;
#[cfg(feature = "tls")]
pub use tls::{Identity, IdentityError, Tls};
#[cfg(all(feature = "io-uring", target_os = "linux"))]
pub use uring::IoUring;
#[cfg(feature = "websocket")]
pub use websocket::{Route, Tokens, Url, WebSocket};

/// The parts of TLS that the agent uses for its HTTPS too. They have types of rustls, so they may
/// change with any version.
#[cfg(feature = "tls")]
#[doc(hidden)]
pub mod unstable {
    pub use super::tls::causes::explain;
    pub use super::tls::{Authority, Chain, certificates, client, provider};
}

/// Sends and receives packets and streams at one address.
///
/// Sending a packet never waits; a packet that does not fit is lost. Any future can be dropped at
/// any time, which affects only the dial or accept in progress.
pub trait Transport: Send + Sync + 'static {
    /// A reliable stream of bytes.
    type Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static;

    /// Returns the local address. Its port is used for packets and for streams.
    fn local_addr(&self) -> SocketAddr;

    /// Sends one packet.
    ///
    /// # Errors
    ///
    /// Fails with `WouldBlock` if the send buffer is full, or with another error of the system.
    fn try_send_to(&self, packet: &[u8], to: SocketAddr) -> io::Result<()>;

    /// Receives one waiting packet, and returns its length and source. IPv4 sources must not be
    /// IPv4-mapped IPv6 addresses.
    ///
    /// # Errors
    ///
    /// Fails with `WouldBlock` if no packet is waiting, or with another error of the system.
    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)>;

    /// Waits until a packet may be waiting.
    fn readable(&self) -> impl Future<Output = io::Result<()>> + Send;

    /// Accepts a stream from a peer, and returns it with the peer's address.
    fn accept(&self) -> impl Future<Output = io::Result<(Self::Stream, SocketAddr)>> + Send;

    /// Opens a stream to a peer.
    fn dial(&self, to: SocketAddr) -> impl Future<Output = io::Result<Self::Stream>> + Send;

    /// Notes the address at which other members reach this node. The node calls it once, before it
    /// sends anything. A transport that wraps another one must pass it on.
    fn advertise(&self, _address: SocketAddr) {}

    /// Returns `true` if packets need a connection to each peer. The node then sends most of them to
    /// a dozen neighbours. A transport that wraps another one should pass it on.
    fn has_connections(&self) -> bool {
        false
    }

    /// Notes the neighbours, whose connections should stay open. Others may close as soon as they are
    /// idle. The node calls it whenever its view changes, if [`Self::has_connections`].
    fn keep_connections(&self, _neighbours: &[SocketAddr]) {}

    /// Returns `true` if [`Self::dial`] fails with `ConnectionRefused` only because no process
    /// listens at the peer's address. A proxy in between may refuse for other reasons. If it is
    /// `true`, the node knows sooner that a process has ended.
    fn refuses_only_if_closed(&self) -> bool {
        false
    }

    /// Returns `true` if [`Self::dial`] succeeds while the peer's process is paused, because its
    /// system accepts the connection and no handshake follows. If it is `true`, the node knows
    /// sooner that a machine is gone.
    fn connects_to_paused(&self) -> bool {
        false
    }

    /// Returns `true` if only nodes with a certificate or another secret can take part.
    fn is_encrypted(&self) -> bool {
        false
    }

    /// Returns the knowledge of the transport about members, if it needs more than addresses.
    fn directory(&self) -> Option<Arc<dyn Directory>> {
        None
    }

    /// Returns the certificate of the peer on a stream, if [`Directory::checks_names`]. The node
    /// compares it with the names on the stream. A transport that wraps another one must pass it on.
    fn peer_identity(&self, _stream: &Self::Stream) -> Option<PeerIdentity> {
        None
    }

    /// Returns the size of the receive buffer for packets; `None` if the transport does not know
    /// it.
    fn receive_buffer(&self) -> Option<ReceiveBuffer> {
        None
    }

    /// Returns the number of packets dropped so far because the receive buffer was full; `None` if
    /// the transport does not know it. May read files.
    fn packets_dropped(&self) -> Option<u64> {
        None
    }

    /// Returns the number of streams refused so far because their dialers use another transport, or
    /// have no valid certificate or token; `None` if the transport does not know it.
    fn streams_refused(&self) -> Option<u64> {
        None
    }

    /// Returns the hosts of such streams within the last five minutes.
    fn refused(&self) -> Vec<Refused> {
        Vec::new()
    }
}

/// The network of a host in `mingle-test`. It may change with any version.
#[doc(hidden)]
pub trait SimulatedNetwork: Debug + Send + Sync {
    /// Does the same as [`NetTransport::bind`].
    fn bind(&self, address: BindAddress) -> Result<AnyTransport, StartError>;
}

/// The size of the receive buffer for packets, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReceiveBuffer {
    /// The size that the transport requested.
    pub asked: usize,
    /// The size that the system granted. Linux silently limits it to `net.core.rmem_max`.
    pub granted: usize,
}

/// Translates an error of [`Transport::try_send_to`] for the node.
pub(crate) fn failure_of(error: &io::Error) -> SendFailure {
    match error.kind() {
        io::ErrorKind::WouldBlock | io::ErrorKind::OutOfMemory => SendFailure::NoRoom,
        io::ErrorKind::ConnectionRefused
        | io::ErrorKind::HostUnreachable
        | io::ErrorKind::NetworkUnreachable
        | io::ErrorKind::AddrNotAvailable => SendFailure::Unreachable,
        _ => SendFailure::Other,
    }
}
