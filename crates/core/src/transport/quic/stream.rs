//! A stream in both directions on a connection.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use quinn::{RecvStream, SendStream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::connection::Link;
use crate::transport::PeerIdentity;

/// A stream of QUIC. Its connection stays open for as long as it exists.
#[derive(Debug)]
pub struct Stream {
    send: SendStream,
    receive: RecvStream,
    link: Arc<Link>,
    _counted: Arc<()>,
}

impl Stream {
    pub(super) fn new(link: &Arc<Link>, (send, receive): (SendStream, RecvStream)) -> Self {
        Self { send, receive, link: Arc::clone(link), _counted: link.count_stream() }
    }

    pub(super) fn peer_identity(&self) -> Option<PeerIdentity> {
        self.link.identity.clone()
    }

    /// Replaces an error by the reason for which the connection has ended, if it has words for that.
    fn explained<T>(&self, polled: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        polled.map_err(|error| self.link.refusal().unwrap_or(error))
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = AsyncRead::poll_read(Pin::new(&mut self.receive), cx, buffer);
        self.explained(polled)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let polled = AsyncWrite::poll_write(Pin::new(&mut self.send), cx, bytes);
        self.explained(polled)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.send).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.send).poll_shutdown(cx);
        self.explained(polled)
    }
}
