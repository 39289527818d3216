use std::any::Any;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};

use super::{Directory, PeerIdentity, ReceiveBuffer, Transport};
use crate::refusals::Refused;

/// A transport of any type, for programs that choose it at run time.
///
/// Every node holds its transport in this form, so that its code is compiled only once.
///
/// ```
/// use mingle::Cluster;
/// use mingle::transport::{AnyTransport, Framed, NetTransport, Tcp};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), mingle::StartError> {
/// let has_udp = false;
/// let node = Cluster::builder("a")
///     .bind("127.0.0.1:0")
///     .start_with(async |at| {
///         Ok(if has_udp {
///             AnyTransport::new(NetTransport::bind(at).await?)
///         } else {
///             AnyTransport::new(Framed::new(Tcp::bind(at).await?))
///         })
///     })
///     .await?;
/// # node.stop().await;
/// # Ok(())
/// # }
/// ```
pub struct AnyTransport(Box<dyn Erased>);

impl AnyTransport {
    /// Hides the type of a transport.
    #[must_use]
    pub fn new(transport: impl Transport) -> Self {
        let mut given = Some(transport);
        // A second box around one of these would cost another allocation for each wait.
        let erased =
            (&mut given as &mut dyn Any).downcast_mut::<Option<Self>>().and_then(Option::take);
        erased.unwrap_or_else(|| Self(Box::new(given.expect("it was not taken"))))
    }
}

impl fmt::Debug for AnyTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnyTransport").field("local_addr", &self.0.local_addr()).finish()
    }
}

/// A stream of bytes of any type.
pub trait Duplex: Any + AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: Any + AsyncRead + AsyncWrite + Send + Unpin> Duplex for S {}

pub(crate) type AnyStream = Box<dyn Duplex>;
type Pending<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// [`Transport`] without its type.
trait Erased: Send + Sync {
    fn local_addr(&self) -> SocketAddr;
    fn try_send_to(&self, packet: &[u8], to: SocketAddr) -> io::Result<()>;
    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)>;
    fn readable(&self) -> Pending<'_, ()>;
    fn accept(&self) -> Pending<'_, (AnyStream, SocketAddr)>;
    fn dial(&self, to: SocketAddr) -> Pending<'_, AnyStream>;
    fn refuses_only_if_closed(&self) -> bool;
    fn connects_to_paused(&self) -> bool;
    fn is_encrypted(&self) -> bool;
    fn directory(&self) -> Option<Arc<dyn Directory>>;
    fn peer_identity(&self, stream: &dyn Duplex) -> Option<PeerIdentity>;
    fn receive_buffer(&self) -> Option<ReceiveBuffer>;
    fn packets_dropped(&self) -> Option<u64>;
    fn streams_refused(&self) -> Option<u64>;
    fn refused(&self) -> Vec<Refused>;
    fn advertise(&self, address: SocketAddr);
    fn has_connections(&self) -> bool;
    fn keep_connections(&self, neighbours: &[SocketAddr]);
}

impl<T: Transport> Erased for T {
    fn local_addr(&self) -> SocketAddr {
        Transport::local_addr(self)
    }

    fn try_send_to(&self, packet: &[u8], to: SocketAddr) -> io::Result<()> {
        Transport::try_send_to(self, packet, to)
    }

    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        Transport::try_recv_from(self, buffer)
    }

    fn readable(&self) -> Pending<'_, ()> {
        Box::pin(Transport::readable(self))
    }

    fn accept(&self) -> Pending<'_, (AnyStream, SocketAddr)> {
        Box::pin(async {
            let (stream, from) = Transport::accept(self).await?;
            Ok((Box::new(stream) as AnyStream, from))
        })
    }

    fn dial(&self, to: SocketAddr) -> Pending<'_, AnyStream> {
        Box::pin(async move { Ok(Box::new(Transport::dial(self, to).await?) as AnyStream) })
    }

    fn refuses_only_if_closed(&self) -> bool {
        Transport::refuses_only_if_closed(self)
    }

    fn connects_to_paused(&self) -> bool {
        Transport::connects_to_paused(self)
    }

    fn is_encrypted(&self) -> bool {
        Transport::is_encrypted(self)
    }

    fn directory(&self) -> Option<Arc<dyn Directory>> {
        Transport::directory(self)
    }

    fn peer_identity(&self, stream: &dyn Duplex) -> Option<PeerIdentity> {
        Transport::peer_identity(self, (stream as &dyn Any).downcast_ref()?)
    }

    fn receive_buffer(&self) -> Option<ReceiveBuffer> {
        Transport::receive_buffer(self)
    }

    fn packets_dropped(&self) -> Option<u64> {
        Transport::packets_dropped(self)
    }

    fn streams_refused(&self) -> Option<u64> {
        Transport::streams_refused(self)
    }

    fn refused(&self) -> Vec<Refused> {
        Transport::refused(self)
    }

    fn advertise(&self, address: SocketAddr) {
        Transport::advertise(self, address);
    }

    fn has_connections(&self) -> bool {
        Transport::has_connections(self)
    }

    fn keep_connections(&self, neighbours: &[SocketAddr]) {
        Transport::keep_connections(self, neighbours);
    }
}

impl Transport for AnyTransport {
    type Stream = AnyStream;

    fn local_addr(&self) -> SocketAddr {
        self.0.local_addr()
    }

    fn try_send_to(&self, packet: &[u8], to: SocketAddr) -> io::Result<()> {
        self.0.try_send_to(packet, to)
    }

    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.0.try_recv_from(buffer)
    }

    async fn readable(&self) -> io::Result<()> {
        self.0.readable().await
    }

    async fn accept(&self) -> io::Result<(AnyStream, SocketAddr)> {
        self.0.accept().await
    }

    async fn dial(&self, to: SocketAddr) -> io::Result<AnyStream> {
        self.0.dial(to).await
    }

    fn refuses_only_if_closed(&self) -> bool {
        self.0.refuses_only_if_closed()
    }

    fn connects_to_paused(&self) -> bool {
        self.0.connects_to_paused()
    }

    fn is_encrypted(&self) -> bool {
        self.0.is_encrypted()
    }

    fn directory(&self) -> Option<Arc<dyn Directory>> {
        self.0.directory()
    }

    fn peer_identity(&self, stream: &AnyStream) -> Option<PeerIdentity> {
        self.0.peer_identity(&**stream)
    }

    fn receive_buffer(&self) -> Option<ReceiveBuffer> {
        self.0.receive_buffer()
    }

    fn packets_dropped(&self) -> Option<u64> {
        self.0.packets_dropped()
    }

    fn streams_refused(&self) -> Option<u64> {
        self.0.streams_refused()
    }

    fn refused(&self) -> Vec<Refused> {
        self.0.refused()
    }

    fn advertise(&self, address: SocketAddr) {
        self.0.advertise(address);
    }

    fn has_connections(&self) -> bool {
        self.0.has_connections()
    }

    fn keep_connections(&self, neighbours: &[SocketAddr]) {
        self.0.keep_connections(neighbours);
    }
}
