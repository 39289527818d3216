//! A stream of TLS that ends when its peer is no longer trusted.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use std::{fmt, io};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, ServerConfig, Side};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::authority::Handshake;
use super::causes::in_words;
use crate::host::runtime::timeout;
use crate::transport::refusal::Explained;

/// An encrypted stream. It fails once the peer's certificate has expired or is revoked, or its
/// authority is no longer trusted.
pub struct Secured<S> {
    /// Boxed, because it has more than a kilobyte, and tasks and channels reserve room for many.
    stream: Box<TlsStream<S>>,
    /// One for reading and one for writing, because two tasks may wait for them.
    distrust: [Pin<Box<dyn Future<Output = Explained> + Send + Sync>>; 2],
    ended: Option<Explained>,
}

const READING: usize = 0;
const WRITING: usize = 1;

/// The time for a peer to read why it was refused.
const LINGER: Duration = Duration::from_secs(1);
/// The most bytes of a refused peer to discard during that time.
const MAX_DISCARDED: u64 = 1 << 20;

impl<S: AsyncRead + AsyncWrite + Unpin> Secured<S> {
    pub(super) async fn accept(
        handshake: Handshake,
        config: Arc<ServerConfig>,
        stream: S,
    ) -> io::Result<Self> {
        match TlsAcceptor::from(config).accept(stream).into_fallible().await {
            Ok(stream) => Ok(Self::new(stream.into(), handshake, Side::Client)),
            Err((error, mut stream)) => {
                // A client sends data before its certificate is verified. Closing the stream with
                // unread bytes would reset it, and the client might not see the alert.
                let linger = async {
                    stream.shutdown().await?;
                    tokio::io::copy(&mut stream.take(MAX_DISCARDED), &mut tokio::io::sink()).await
                };
                let _ = timeout(LINGER, linger).await;
                Err(in_words(error))
            }
        }
    }

    pub(in crate::transport) async fn connect(
        handshake: Handshake,
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
        stream: S,
    ) -> io::Result<Self> {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        match TlsConnector::from(config).connect(name, stream).await {
            Ok(stream) => Ok(Self::new(stream.into(), handshake, Side::Server)),
            Err(error) if matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof) => {
                let why = "the peer closed the connection instead of beginning TLS; check that it \
                           runs, and give all members the same transport";
                Err(Explained::new(why).into_error(error.kind()))
            }
            Err(error) => Err(in_words(error)),
        }
    }

    fn new(stream: TlsStream<S>, handshake: Handshake, peer: Side) -> Self {
        let trust = handshake.trust(stream.get_ref().1.peer_certificates().unwrap_or(&[]), peer);
        Self {
            stream: Box::new(stream),
            distrust: [Box::pin(trust.clone().lost()), Box::pin(trust.lost())],
            ended: None,
        }
    }

    pub(super) fn peer_certificates(&self) -> Option<&[CertificateDer<'static>]> {
        self.stream.get_ref().1.peer_certificates()
    }

    /// Fails if the peer is no longer trusted, and otherwise wakes the task when that changes.
    fn check(&mut self, direction: usize, cx: &mut Context<'_>) -> io::Result<()> {
        if self.ended.is_none()
            && let Poll::Ready(why) = self.distrust[direction].as_mut().poll(cx)
        {
            self.ended = Some(why);
        }
        let ended = self.ended.clone();
        ended.map_or(Ok(()), |why| Err(why.into_error(io::ErrorKind::PermissionDenied)))
    }

    fn poll_writing<T>(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut TlsStream<S>>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        self.check(WRITING, cx)?;
        let written = ready!(write(Pin::new(&mut *self.stream), cx));
        Poll::Ready(written.map_err(|error| {
            // The peer may have sent the reason before it closed the stream.
            match Pin::new(&mut self.stream).poll_read(cx, &mut ReadBuf::new(&mut [])) {
                Poll::Ready(Err(why)) if why.kind() == io::ErrorKind::InvalidData => in_words(why),
                _ => error,
            }
        }))
    }
}

impl<S> fmt::Debug for Secured<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secured").finish_non_exhaustive()
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Secured<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(READING, cx)?;
        Pin::new(&mut self.stream).poll_read(cx, buffer).map_err(in_words)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Secured<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_writing(cx, |stream, cx| stream.poll_write(cx, bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_writing(cx, AsyncWrite::poll_flush)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_writing(cx, AsyncWrite::poll_shutdown)
    }
}
