//! UDP through io_uring.

mod ring;

use std::io;
use std::net::{SocketAddr, UdpSocket};

use rustix::net::SendFlags;
use tokio::net::TcpStream;

use self::ring::Ring;
use super::net::{Sockets, destination};
use super::overflow::send_if_refused;
use super::{Dialer as _, ReceiveBuffer, Tcp, Transport};
use crate::addresses::bind::BindAddress;
use crate::error::StartError;

/// Like [`NetTransport`](super::NetTransport), but packets pass through io_uring, on a thread of
/// their own. It needs Linux 6.0. Streams use ordinary TCP.
///
/// Other members see no difference, so they may use either transport, or run memberlist or Serf.
///
/// ```
/// use mingle::transport::IoUring;
/// use mingle::{Cluster, StartError};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), StartError> {
/// let builder = || Cluster::builder("a").bind("127.0.0.1:0");
/// let node = match builder().start_with(IoUring::bind).await {
///     Err(StartError::IoUring { .. }) => builder().start().await?,
///     started => started?,
/// };
/// # node.stop().await;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct IoUring {
    ring: Ring,
    /// The same socket as in the ring.
    packets: UdpSocket,
    streams: Tcp,
    receive_buffer: Option<ReceiveBuffer>,
}

impl IoUring {
    /// Binds both sockets like [`NetTransport::bind`](super::NetTransport::bind), and starts the
    /// thread.
    ///
    /// # Errors
    ///
    /// Fails with [`StartError::IoUring`] if the kernel lacks io_uring or forbids it, as most
    /// container runtimes do. It also fails if the port is in use, or if the system refuses the
    /// address.
    pub async fn bind(bind: BindAddress) -> Result<Self, StartError> {
        let Sockets { packets, streams, receive_buffer } = Sockets::bind(bind)?;
        let ring = Ring::start(&packets).await;
        let ring = ring.map_err(|error| StartError::IoUring { kind: error.kind() })?;
        Ok(Self { ring, packets, streams, receive_buffer })
    }
}

impl Transport for IoUring {
    type Stream = TcpStream;

    fn local_addr(&self) -> SocketAddr {
        self.streams.local_addr()
    }

    fn refuses_only_if_closed(&self) -> bool {
        true
    }

    fn connects_to_paused(&self) -> bool {
        true
    }

    fn try_send_to(&self, packet: &[u8], to: SocketAddr) -> io::Result<()> {
        let to = destination(self.local_addr(), to);
        // A caller that is faster than the ring sends the packet itself. That slows it down, as the
        // ordinary transport does, and loses nothing.
        if !self.ring.try_send(packet, to) {
            let sent = rustix::net::sendto(&self.packets, packet, SendFlags::DONTWAIT, &to);
            send_if_refused(sent.map_err(Into::into), &self.packets, packet, to)?;
        }
        Ok(())
    }

    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.ring.receive(buffer)
    }

    async fn readable(&self) -> io::Result<()> {
        self.ring.readable().await;
        Ok(())
    }

    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        self.streams.accept().await
    }

    async fn dial(&self, to: SocketAddr) -> io::Result<TcpStream> {
        self.streams.dial(to).await
    }

    fn receive_buffer(&self) -> Option<ReceiveBuffer> {
        self.receive_buffer
    }

    fn packets_dropped(&self) -> Option<u64> {
        Some(super::drops::count(&self.packets).unwrap_or_default() + self.ring.dropped())
    }
}
