//! Streams of bytes between two members.

use std::fmt;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use mingle_wire::messaging::{MAX_RECORD, Opening};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;

use super::dialing;
use super::records::{Broken, Records};
use crate::driver::Handle;
use crate::history::member::Member;
use crate::messaging::error::{CallError, NotSent};
use crate::messaging::failover::{Candidates, Progress, Withdraw};
use crate::messaging::{Messaging, Target};
use crate::queues::work::{Consumer, WorkQueues};
use crate::shared::Shared;

/// A stream of bytes to another member, in both directions: [`Cluster::open`](crate::Cluster::open) and
/// [`Cluster::streams`](crate::Cluster::streams).
///
/// It has a connection of its own, so streams do not delay each other. Call
/// `tokio::io::AsyncWriteExt::shutdown` after the last byte. Otherwise the other side gets an error
/// at the end, because something could be missing.
pub struct ByteStream {
    records: Records,
    member: Arc<str>,
    /// The content of the last record. The first `taken` bytes of it have been read.
    record: Vec<u8>,
    taken: usize,
    end: End,
    /// Ready when the node has stopped.
    stopped: Pin<Box<dyn Future<Output = ()> + Send>>,
    /// Frees a place when the stream is dropped.
    _slot: Option<OwnedSemaphorePermit>,
}

/// The directions that have ended. An empty record is the end of a direction.
#[derive(Clone, Copy, Debug, Default)]
struct End {
    ours: bool,
    theirs: bool,
    /// The transport's own end, which follows their empty record, has been read too.
    transport: bool,
}

impl ByteStream {
    pub(crate) fn new(
        mut records: Records,
        member: Arc<str>,
        shared: &Arc<Shared>,
        slot: Option<OwnedSemaphorePermit>,
    ) -> Self {
        records.keep_keys();
        let shared = Arc::clone(shared);
        let stopped = Box::pin(async move {
            shared.lifetime.stop.wait().await;
        });
        let end = End::default();
        Self { records, member, record: Vec::new(), taken: 0, end, stopped, _slot: slot }
    }

    /// Returns the name of the member at the other end. Any node that has the cluster's key can claim
    /// any name.
    #[must_use]
    pub fn member(&self) -> &str {
        &self.member
    }

    /// Rejects a key as soon as it is removed. Otherwise a stream that never ends would outlast a lockout.
    pub(crate) fn reject_removed_keys(&mut self) {
        self.records.keep_no_keys();
    }

    /// Fails when the node has stopped.
    fn check(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        match self.stopped.as_mut().poll(context) {
            Poll::Ready(()) => {
                // The future must not be polled again.
                self.stopped = Box::pin(std::future::ready(()));
                Err(io::Error::new(io::ErrorKind::NotConnected, "the node has stopped"))
            }
            Poll::Pending => Ok(()),
        }
    }
}

impl AsyncRead for ByteStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        loop {
            let rest = this.record.get(this.taken..).unwrap_or_default();
            if !rest.is_empty() {
                let length = rest.len().min(buffer.remaining());
                buffer.put_slice(rest.get(..length).unwrap_or_default());
                this.taken += length;
                return Poll::Ready(Ok(()));
            }
            if this.end.transport {
                return Poll::Ready(Ok(()));
            }
            this.check(context)?;
            if this.end.theirs {
                // TLS and WebSocket end a direction with a message. If that stayed unread, dropping
                // the stream would reset the connection and discard what this side has yet to send.
                let _ = ready!(this.records.poll_record(context, &mut Vec::new()));
                this.end.transport = true;
                continue;
            }
            this.record.clear();
            this.taken = 0;
            match ready!(this.records.poll_record(context, &mut this.record)) {
                Ok(true) => this.end.theirs = this.record.is_empty(),
                Ok(false) => return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
                Err(broken) => {
                    this.records.note(&broken);
                    return Poll::Ready(Err(match broken {
                        Broken::Io(error) => error,
                        Broken::Refused(why) => io::Error::new(io::ErrorKind::InvalidData, why),
                    }));
                }
            }
        }
    }
}

impl AsyncWrite for ByteStream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.end.ours {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        this.check(context)?;
        ready!(this.records.poll_flush(context))?;
        let length = bytes.len().min(MAX_RECORD);
        if length > 0 {
            this.records.put(bytes.get(..length).unwrap_or_default());
            if let Poll::Ready(Err(error)) = this.records.poll_flush(context) {
                return Poll::Ready(Err(error));
            }
        }
        Poll::Ready(Ok(length))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.check(context)?;
        this.records.poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.check(context)?;
        if !this.end.ours {
            ready!(this.records.poll_flush(context))?;
            this.records.put(&[]);
            this.end.ours = true;
        }
        this.records.poll_shutdown(context)
    }
}

impl fmt::Debug for ByteStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ByteStream").field("member", &self.member).finish_non_exhaustive()
    }
}

/// Receives the streams that members open with one name:
/// [`Cluster::streams`](crate::Cluster::streams). It is also a
/// [`Stream`].
///
/// If there are several subscriptions, each stream goes to one of them.
#[derive(Debug)]
pub struct ByteStreams(Consumer<ByteStream>);

impl ByteStreams {
    pub(crate) fn new(streams: &WorkQueues<ByteStream>, name: &str) -> Self {
        Self(streams.subscribe(name))
    }

    /// Waits for the next stream. Returns `None` when the node has stopped.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<ByteStream> {
        self.0.next().await
    }
}

impl Stream for ByteStreams {
    type Item = ByteStream;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<ByteStream>> {
        self.0.poll_next(context)
    }
}

/// Opens a stream to the best member of a target that accepts it.
pub(crate) async fn open(
    node: &Handle,
    messaging: &Arc<Messaging>,
    target: &Target,
    name: &str,
) -> Result<ByteStream, CallError> {
    crate::messaging::codec::check_name(name)
        .map_err(|why| CallError::NotSent { member: None, why })?;
    let mut last = None;
    let mut candidates =
        Candidates::new(node, messaging, target, node.shared.traffic.connector.within);
    while let Some(member) = candidates.pop() {
        let is_sent = IsSent::default();
        let opening = pin!(open_to(node, &member, name, is_sent.clone()));
        let Some(result) = candidates.supervise(&member, &is_sent, opening).await else { continue };
        match result {
            Ok(stream) => return Ok(stream),
            Err(why) => last = Some(CallError::not_sent(member.name(), why)),
        }
    }
    Err(last.unwrap_or(CallError::NotSent { member: None, why: NotSent::no_member(target) }))
}

/// Decides once whether the first message of a stream is sent or withdrawn. After that message, the
/// member's subscriber receives the stream.
#[derive(Clone, Default)]
struct IsSent(Arc<OnceLock<bool>>);

impl Withdraw for IsSent {
    fn progress(&self) -> Progress {
        if self.0.get() == Some(&true) { Progress::Sent } else { Progress::Stuck }
    }

    fn withdraw(&self) -> bool {
        self.0.set(false).is_ok()
    }
}

async fn open_to(
    node: &Handle,
    member: &Arc<Member>,
    name: &str,
    is_sent: IsSent,
) -> Result<ByteStream, NotSent> {
    let shared = Arc::clone(&node.shared);
    let (to, opening, within) = (Arc::clone(member), name.to_owned(), Arc::clone(&shared));
    let records = node.run(async move {
        let is_wanted = || *is_sent.0.get_or_init(|| true);
        dialing::open_if(&within, &to, Opening::Bytes { name: &opening }, &is_wanted).await
    });
    let records = records.await.unwrap_or(Err(NotSent::Stopped))?;
    Ok(ByteStream::new(records, member.name().into(), &shared, None))
}
