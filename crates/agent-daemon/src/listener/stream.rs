//! The byte stream of a connection: TCP, TLS or a Unix socket.

use std::future::Future;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use mingle::sync::lock;
use mingle::transport::unstable::explain;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::rustls::{Error, ServerConfig};
use tokio_rustls::server::TlsStream;
use tokio_rustls::{Accept, TlsAcceptor};
use tracing::{debug, warn};

pub(super) enum Stream {
    Tcp(TcpStream),
    Tls(Tls),
    #[cfg(unix)]
    Unix(tokio::net::UnixStream),
}

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::listener::stream";

/// A TLS connection. The handshake is part of the first read, so that a slow one does not delay
/// other clients.
pub(super) enum Tls {
    Handshaking(Box<Accept<TcpStream>>),
    Open(Box<TlsStream<TcpStream>>),
    /// The handshake has failed.
    Broken,
}

impl Tls {
    pub(super) fn new(config: Arc<ServerConfig>, stream: TcpStream) -> Self {
        Self::Handshaking(Box::new(TlsAcceptor::from(config).accept(stream)))
    }

    fn poll_open(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Pin<&mut TlsStream<TcpStream>>>> {
        if let Self::Handshaking(handshake) = self {
            match ready!(Pin::new(handshake).poll(context)) {
                Ok(open) => *self = Self::Open(Box::new(open)),
                Err(error) => {
                    log_handshake(&error);
                    *self = Self::Broken;
                    return Poll::Ready(Err(error));
                }
            }
        }
        match self {
            Self::Open(open) => Poll::Ready(Ok(Pin::new(open))),
            Self::Handshaking(_) | Self::Broken => {
                Poll::Ready(Err(io::ErrorKind::NotConnected.into()))
            }
        }
    }
}

/// Logs a failed handshake. It warns once a minute of clients that refuse the agent's certificate.
fn log_handshake(error: &io::Error) {
    static WARNED: Mutex<Option<Instant>> = Mutex::new(None);
    let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref()) else { return };
    let mut warned = lock(&WARNED);
    let is_due = warned.is_none_or(|at| at.elapsed() >= Duration::from_secs(60));
    if is_due && matches!(error, Error::AlertReceived(_)) {
        *warned = Some(Instant::now());
        warn!(target: TARGET, "an HTTPS client aborted the handshake: {}", explain(error));
    } else {
        debug!(target: TARGET, %error, "an HTTPS handshake failed");
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Tcp(stream) => Pin::new(stream).poll_read(context, buffer),
            Self::Tls(tls) => ready!(tls.poll_open(context))?.poll_read(context, buffer),
            #[cfg(unix)]
            Self::Unix(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &mut *self {
            Self::Tcp(stream) => Pin::new(stream).poll_write_vectored(context, slices),
            Self::Tls(tls) => ready!(tls.poll_open(context))?.poll_write_vectored(context, slices),
            #[cfg(unix)]
            Self::Unix(stream) => Pin::new(stream).poll_write_vectored(context, slices),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Tcp(stream) => Pin::new(stream).poll_flush(context),
            Self::Tls(tls) => ready!(tls.poll_open(context))?.poll_flush(context),
            #[cfg(unix)]
            Self::Unix(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Tcp(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Tls(Tls::Open(stream)) => Pin::new(stream).poll_shutdown(context),
            // Without a handshake there is no TLS session to close.
            Self::Tls(Tls::Handshaking(_) | Tls::Broken) => Poll::Ready(Ok(())),
            #[cfg(unix)]
            Self::Unix(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}
