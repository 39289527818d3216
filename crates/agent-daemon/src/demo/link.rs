use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};

use mingle::sync::lock;
use mingle::transport::{NetTransport, Transport};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The two ends of a link, in ascending order.
type Pair = [SocketAddr; 2];

/// The links that drop all traffic in both directions, each with the tasks that wait for its repair.
#[derive(Clone, Debug, Default)]
pub(super) struct Cuts(Arc<Mutex<BTreeMap<Pair, Vec<Waker>>>>);

impl Cuts {
    pub(super) fn cut(&self, one: SocketAddr, other: SocketAddr) {
        lock(&self.0).entry(pair(one, other)).or_default();
    }

    pub(super) fn heal(&self, one: SocketAddr, other: SocketAddr) {
        let waiting = lock(&self.0).remove(&pair(one, other));
        waiting.into_iter().flatten().for_each(Waker::wake);
    }

    fn are_cut(&self, one: SocketAddr, other: SocketAddr) -> bool {
        lock(&self.0).contains_key(&pair(one, other))
    }

    /// Ready unless the link is cut.
    fn poll_intact(&self, link: Pair, context: &Context<'_>) -> Poll<()> {
        let mut cuts = lock(&self.0);
        let Some(waiting) = cuts.get_mut(&link) else { return Poll::Ready(()) };
        if !waiting.iter().any(|waker| waker.will_wake(context.waker())) {
            waiting.push(context.waker().clone());
        }
        Poll::Pending
    }
}

fn pair(one: SocketAddr, other: SocketAddr) -> Pair {
    [one.min(other), one.max(other)]
}

/// UDP and TCP as for any agent, except that a cut link drops packets and stalls connections.
pub(super) struct Link {
    pub(super) net: NetTransport,
    pub(super) cuts: Cuts,
}

impl Transport for Link {
    type Stream = Stream;

    fn local_addr(&self) -> SocketAddr {
        self.net.local_addr()
    }

    fn refuses_only_if_closed(&self) -> bool {
        self.net.refuses_only_if_closed()
    }

    fn connects_to_paused(&self) -> bool {
        self.net.connects_to_paused()
    }

    fn try_send_to(&self, packet: &[u8], to: SocketAddr) -> io::Result<()> {
        if self.cuts.are_cut(self.local_addr(), to) {
            return Ok(());
        }
        self.net.try_send_to(packet, to)
    }

    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.net.try_recv_from(buffer)
    }

    async fn readable(&self) -> io::Result<()> {
        self.net.readable().await
    }

    async fn accept(&self) -> io::Result<(Self::Stream, SocketAddr)> {
        let (inner, from) = self.net.accept().await?;
        Ok((Stream { inner, link: None }, from))
    }

    async fn dial(&self, to: SocketAddr) -> io::Result<Self::Stream> {
        let link = pair(self.local_addr(), to);
        poll_fn(|context| self.cuts.poll_intact(link, context)).await;
        Ok(Stream { inner: self.net.dial(to).await?, link: Some((self.cuts.clone(), link)) })
    }
}

type NetStream = <NetTransport as Transport>::Stream;

/// A connection that stalls while its link is cut.
pub(super) struct Stream {
    inner: NetStream,
    /// `None` if the stream was accepted. Only the dialer knows both gossip addresses, and stalling
    /// one end is enough.
    link: Option<(Cuts, Pair)>,
}

impl Stream {
    fn poll_inner(&mut self, context: &Context<'_>) -> Poll<Pin<&mut NetStream>> {
        if let Some((cuts, link)) = &self.link {
            ready!(cuts.poll_intact(*link, context));
        }
        Poll::Ready(Pin::new(&mut self.inner))
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_inner(context)).poll_read(context, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_inner(context)).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_inner(context)).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_inner(context)).poll_shutdown(context)
    }
}
