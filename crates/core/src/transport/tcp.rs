use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use socket2::{SockRef, Socket, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};

use super::binding::{self, BindFailure};
use super::redial::redial;
use super::{Dialer, source};
use crate::addresses::bind::BindAddress;
use crate::addresses::canonical;
use crate::error::StartError;
use crate::host::runtime::sleep;
use crate::host::sockets::is_early_reset;

/// Plain TCP. [`Framed`](super::Framed) makes a transport of it.
#[derive(Debug)]
pub struct Tcp {
    listener: TcpListener,
    local_addr: SocketAddr,
}

/// The pause after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

impl Tcp {
    /// Binds the socket. If the host lacks the IP version of a wildcard address, the wildcard
    /// address of the other version is used.
    ///
    /// # Errors
    ///
    /// Fails if the port is in use, or if the system refuses the address.
    #[expect(clippy::unused_async, reason = "the socket needs a tokio runtime")]
    pub async fn bind(bind: BindAddress) -> Result<Self, StartError> {
        let socket = binding::bind(bind, |address| {
            binding::stream_socket(address).map_err(|error| BindFailure { address, error })
        })?;
        Self::new(socket)
    }

    pub(super) fn new(socket: Socket) -> Result<Self, StartError> {
        let address = socket.local_addr().ok().and_then(|address| address.as_socket());
        let local_addr = address.unwrap_or((Ipv4Addr::UNSPECIFIED, 0).into());
        let refused = |error| BindFailure { address: local_addr, error }.into_start_error();
        let listener = TcpListener::from_std(socket.into()).map_err(refused)?;
        Ok(Self { listener, local_addr })
    }
}

/// Sets the options of a new connection.
pub(super) fn prepare(stream: TcpStream) -> io::Result<TcpStream> {
    let keepalive = TcpKeepalive::new().with_time(PROBE_AFTER);
    let set = stream.set_nodelay(true);
    match set.and_then(|()| SockRef::from(&stream).set_tcp_keepalive(&keepalive)) {
        Err(error) if !is_early_reset(&error) => Err(error),
        Ok(()) | Err(_) => Ok(stream),
    }
}

/// The time without traffic after which the system probes a connection. That keeps it open in
/// firewalls and load balancers, and ends it if the peer's machine is gone.
const PROBE_AFTER: Duration = Duration::from_secs(45);

impl Dialer for Tcp {
    type Incoming = TcpStream;
    type Stream = TcpStream;

    fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match self.listener.accept().await {
            Ok((stream, from)) => Ok((prepare(stream)?, canonical(from))),
            Err(error) => {
                // The process has probably run out of file descriptors, so the next attempt would
                // fail at once.
                sleep(ACCEPT_PAUSE).await;
                Err(error)
            }
        }
    }

    async fn handshake(&self, incoming: TcpStream) -> io::Result<TcpStream> {
        Ok(incoming)
    }

    async fn dial(&self, to: SocketAddr) -> io::Result<TcpStream> {
        prepare(redial(|| source::connect(self.local_addr, to)).await?)
    }

    fn refuses_only_if_closed(&self) -> bool {
        true
    }

    fn connects_to_paused(&self) -> bool {
        // Windows reports a closed port only after 2 s, so a probe would take that for a dead machine.
        !cfg!(windows)
    }
}
