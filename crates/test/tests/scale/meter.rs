//! A transport that counts its traffic by kind.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use mingle::Keyring;
use mingle::sync::lock;
use mingle::transport::Transport;
use mingle_wire::messaging::Note;
use mingle_wire::native::Replicated;
use mingle_wire::{
    Envelope, Message, SECOND_DIALECT, Scratch, Side, StreamDecoder, StreamMessage, memberlist,
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The IP and UDP headers of a packet. Streams are counted without headers.
const HEADERS: usize = 28;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// Pings and acks, with the claims that fill them up.
    Probes,
    Gossip,
    Broadcasts,
    /// The confirmations of draining and leaving.
    Notices,
    StorePackets,
    Views,
    /// Service definitions, the census, and the streams of the store.
    Requests,
}

/// The traffic of one host, across its restarts.
#[derive(Default)]
pub(crate) struct Meter {
    envelope: Envelope,
    scratch: Scratch,
    /// The packets that the host has sent, and both directions of the streams that it has dialled.
    pub(crate) bytes: BTreeMap<Kind, usize>,
    /// An estimate of CPU time: one for each read and write, and one for each of their kilobytes.
    pub(crate) work: usize,
}

impl Meter {
    pub(crate) fn new(keyring: Keyring) -> Self {
        Self { envelope: Envelope { keyring, ..Envelope::default() }, ..Self::default() }
    }

    fn count(&mut self, kind: Option<Kind>, bytes: usize) {
        self.work += 1 + bytes / 1000;
        if let Some(kind) = kind {
            *self.bytes.entry(kind).or_default() += bytes;
        }
    }

    fn count_packet(&mut self, packet: &[u8]) {
        let mut kind = None;
        let classify = |body: &[u8]| kind = Some(kind_of_packet(body));
        self.envelope.open_packet(packet, &mut self.scratch, classify).unwrap();
        self.count(kind, HEADERS + packet.len());
    }

    fn kind_of_stream(&self, first_write: &[u8]) -> Kind {
        let mut decoder = StreamDecoder::new(Side::Dialer);
        decoder.push(first_write);
        let message = decoder.poll(&self.envelope).unwrap().expect("it is a whole message");
        match memberlist::decode_stream(&message).unwrap() {
            StreamMessage::Ping(_) => Kind::Probes,
            StreamMessage::PushPull(_) => Kind::Views,
            _ => Kind::Requests,
        }
    }
}

fn kind_of_packet(body: &[u8]) -> Kind {
    if Replicated::decode(body).is_some() {
        Kind::StorePackets
    } else if Note::decode(body).is_some() {
        Kind::Notices
    } else if body[0] == SECOND_DIALECT {
        Kind::Broadcasts
    } else {
        match memberlist::messages(body).flatten().next() {
            Some(Message::Alive(_) | Message::Suspect(_) | Message::Dead(_)) => Kind::Gossip,
            _ => Kind::Probes,
        }
    }
}

pub(crate) struct Metered<T>(pub(crate) T, pub(crate) Arc<Mutex<Meter>>);

impl<T: Transport> Transport for Metered<T> {
    type Stream = Stream<T::Stream>;

    fn local_addr(&self) -> SocketAddr {
        self.0.local_addr()
    }

    fn refuses_only_if_closed(&self) -> bool {
        self.0.refuses_only_if_closed()
    }

    fn connects_to_paused(&self) -> bool {
        self.0.connects_to_paused()
    }

    fn try_send_to(&self, packet: &[u8], to: SocketAddr) -> io::Result<()> {
        lock(&self.1).count_packet(packet);
        self.0.try_send_to(packet, to)
    }

    fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.0.try_recv_from(buffer).inspect(|&(length, _)| lock(&self.1).count(None, length))
    }

    async fn readable(&self) -> io::Result<()> {
        self.0.readable().await
    }

    async fn accept(&self) -> io::Result<(Self::Stream, SocketAddr)> {
        let (inner, from) = self.0.accept().await?;
        Ok((Stream { inner, meter: Arc::clone(&self.1), is_dialled: false, kind: None }, from))
    }

    async fn dial(&self, to: SocketAddr) -> io::Result<Self::Stream> {
        let inner = self.0.dial(to).await?;
        Ok(Stream { inner, meter: Arc::clone(&self.1), is_dialled: true, kind: None })
    }
}

pub(crate) struct Stream<S> {
    inner: S,
    meter: Arc<Mutex<Meter>>,
    is_dialled: bool,
    kind: Option<Kind>,
}

impl<S: AsyncRead + Unpin> AsyncRead for Stream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.inner).poll_read(context, buffer))?;
        lock(&self.meter).count(self.kind, buffer.filled().len() - before);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Stream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.is_dialled && self.kind.is_none() {
            let kind = lock(&self.meter).kind_of_stream(bytes);
            self.kind = Some(kind);
        }
        let written = ready!(Pin::new(&mut self.inner).poll_write(context, bytes))?;
        lock(&self.meter).count(self.kind, written);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}
