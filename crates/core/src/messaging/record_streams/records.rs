//! A stream of records between two mingle nodes.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use mingle_wire::messaging::{Keying, RecordReader, RecordWriter, SALT};
use mingle_wire::{Key, Side, StreamError};
use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::TryRecvError;

use crate::packets::buffers::Inbox;
use crate::packets::nonces::Nonces;
use crate::shared::Shared;
use crate::stats::Tally;
use crate::transport::AnyStream;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::messaging::records";

/// The reason why a stream of records ended.
#[derive(Debug)]
pub(crate) enum Broken {
    Io(io::Error),
    Refused(StreamError),
}

impl From<io::Error> for Broken {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// The values on which both sides of a stream have agreed.
pub(crate) struct Agreed {
    /// The random bytes of the dialer and of the listener.
    pub(crate) salts: [[u8; SALT]; 2],
    pub(crate) keying: Keying,
}

/// Writes and reads records. The key of each comes from the primary key of the moment.
pub(crate) struct Records {
    stream: AnyStream,
    pub(crate) peer: SocketAddr,
    /// The member through which this node has dialled.
    pub(crate) relay: Option<Arc<str>>,
    shared: Arc<Shared>,
    writer: RecordWriter,
    reader: RecordReader,
    removed_keys: Option<Receiver<Key>>,
    nonces: Nonces,
    /// Sealed records. The first `written` bytes of them have been sent.
    out: Vec<u8>,
    written: usize,
}

/// The capacity that the buffer of an idle stream keeps.
const IDLE_CAPACITY: usize = 1 << 10;

impl Records {
    /// `side` is this node's side.
    pub(crate) fn new(
        stream: AnyStream,
        peer: SocketAddr,
        shared: Arc<Shared>,
        side: Side,
        agreed: &Agreed,
    ) -> Self {
        let (salts, keying) = (agreed.salts.each_ref().map(|salt| &salt[..]), agreed.keying);
        let theirs = match side {
            Side::Dialer => Side::Listener,
            Side::Listener => Side::Dialer,
        };
        let sealing = shared.traffic.sealer.current();
        let writer = RecordWriter::new(side, salts, &sealing.envelope).keying(keying);
        let reader = RecordReader::new(theirs, salts, &sealing.envelope).keying(keying);
        let (nonces, out) = (Nonces::default(), Vec::new());
        let (relay, removed_keys) = (None, None);
        Self { stream, peer, relay, shared, writer, reader, removed_keys, nonces, out, written: 0 }
    }

    /// Goes on accepting the keys that are removed from now on, because records may wait until the
    /// program reads them.
    pub(crate) fn keep_keys(&mut self) {
        self.removed_keys = Some(self.shared.traffic.sealer.removed_keys());
    }

    pub(crate) fn keep_no_keys(&mut self) {
        self.removed_keys = None;
    }

    fn take_removed_keys(&mut self) {
        while let Some(removed) = &mut self.removed_keys {
            match removed.try_recv() {
                Ok(key) => self.reader.keep_key(key),
                Err(TryRecvError::Lagged(_)) => {}
                Err(TryRecvError::Empty | TryRecvError::Closed) => return,
            }
        }
    }

    /// Adds a record. The caller flushes first, so that the buffer stays small.
    pub(crate) fn put(&mut self, record: &[u8]) {
        let sealing = self.shared.traffic.sealer.current();
        let nonce = || sealing.nonce(|nonce| self.nonces.fill(nonce));
        let write = |out: &mut Vec<u8>| out.extend_from_slice(record);
        self.writer.write_with(&sealing.envelope, nonce, &mut self.out, write);
    }

    pub(crate) const fn is_flushed(&self) -> bool {
        self.out.is_empty()
    }

    pub(crate) async fn send(&mut self, record: &[u8]) -> io::Result<()> {
        self.put(record);
        std::future::poll_fn(|context| self.poll_flush(context)).await
    }

    /// Writes all records. Pending until the stream has accepted them.
    pub(crate) fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let rest = self.out.get(self.written..).unwrap_or_default();
            if rest.is_empty() {
                self.out.clear();
                self.out.shrink_to(IDLE_CAPACITY);
                self.written = 0;
                // TLS and WebSocket hold bytes back while the socket is full.
                return Pin::new(&mut self.stream).poll_flush(context);
            }
            match ready!(Pin::new(&mut self.stream).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                length => {
                    self.shared.traffic.tallies.add(Tally::StreamBytesOut, length);
                    self.written += length;
                }
            }
        }
    }

    /// Appends the next record to `out`. Returns `false` at the end of the stream.
    pub(crate) fn poll_record(
        &mut self,
        context: &mut Context<'_>,
        out: &mut Vec<u8>,
    ) -> Poll<Result<bool, Broken>> {
        loop {
            let sealing = self.shared.traffic.sealer.current();
            self.take_removed_keys();
            match self.reader.poll(&sealing.envelope, out) {
                Ok(true) => return Poll::Ready(Ok(true)),
                Ok(false) => {}
                Err(error) => return Poll::Ready(Err(Broken::Refused(error))),
            }
            if ready!(self.poll_fill(context))? == 0 {
                let is_whole = self.reader.is_between_records();
                let cut = || Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
                return Poll::Ready(if is_whole { Ok(false) } else { cut() });
            }
        }
    }

    fn poll_fill(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        Inbox::with(|inbox| {
            let mut chunk = ReadBuf::new(&mut inbox.received);
            ready!(Pin::new(&mut self.stream).poll_read(context, &mut chunk))?;
            self.reader.push(chunk.filled());
            let length = chunk.filled().len();
            self.shared.traffic.tallies.add(Tally::StreamBytesIn, length);
            Poll::Ready(Ok(length))
        })
    }

    /// Closes this node's direction of the stream.
    pub(crate) fn poll_shutdown(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_flush(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    /// Counts and logs the reason why the stream ended.
    pub(crate) fn note(&self, broken: &Broken) {
        match broken {
            Broken::Io(error) => {
                tracing::debug!(target: TARGET, peer = %self.peer, %error, "a stream of messages broke");
                self.shared.traffic.tallies.count(Tally::StreamsBroken);
            }
            Broken::Refused(error) => self.shared.traffic.refused_stream(self.peer, *error),
        }
    }
}

impl fmt::Debug for Records {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Records").field("peer", &self.peer).finish_non_exhaustive()
    }
}
