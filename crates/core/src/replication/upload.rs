//! Responds to the pulls of peers, and retains long responses so that their transfer can resume.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mingle_reconcile::Encoded;
use mingle_rumor::MAX_REQUEST;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};
use tokio::time::Instant;
use tracing::debug;

use super::Core;
use super::link::{Link, MARK, Position, RETENTION, STALL, within};
use super::task::BUFFER;
use crate::host::runtime::{JoinSet, sleep, timeout, timeout_at};
use crate::packets::PACKET_SIZE;
use crate::random::entropy;
use crate::sync::lock;

/// The most open streams of peers.
const MAX_SERVED: usize = 64;
/// The most responses above [`LARGE`] that are sent at once. Each can refer to all items of the replica.
const MAX_LARGE: usize = 8;
const LARGE: usize = 2 << 20;
/// The most snapshots that wait for their peer to resume.
const MAX_IDLE: usize = 16;
/// The longest wait for room in a stream. The system reports room only when much of its buffer is free.
const WRITE_STALL: Duration = Duration::from_secs(60);
/// The time for each byte of a request. A peer must not occupy the server by sending one slowly.
const BYTE_TIME: Duration = Duration::from_micros(125);

/// Runs the tasks that answer the streams of peers.
pub(crate) struct Server {
    tasks: JoinSet<()>,
    pub(crate) uploads: Arc<Uploads>,
}

impl Server {
    pub(crate) fn new(core: &Arc<Core>) -> Self {
        let (core, large) = (Arc::clone(core), Semaphore::new(MAX_LARGE));
        let budget = core.lock().machine.replica().hard_limit();
        let uploads = Arc::new(Uploads { core, large, budget, snapshots: Mutex::default() });
        Self { tasks: JoinSet::new(), uploads }
    }

    /// Answers a stream, or closes it if there are too many. The peer then asks another node.
    pub(crate) fn serve(&mut self, answer: impl Future<Output = io::Result<()>> + Send + 'static) {
        while self.tasks.try_join_next().is_some() {}
        let idle = lock(&self.uploads.snapshots).iter().filter(|it| it.is_idle).count();
        if self.tasks.len() >= MAX_SERVED + idle {
            self.uploads.core.lock().refused += 1;
            return;
        }
        self.tasks.spawn(async {
            if let Err(error) = answer.await {
                debug!(target: "mingle::replication::upload", %error, "answering a pull failed");
            }
        });
    }

    pub(crate) async fn stop(mut self) {
        self.tasks.shutdown().await;
    }
}

pub(crate) struct Uploads {
    core: Arc<Core>,
    large: Semaphore,
    /// The most bytes of idle snapshots.
    budget: usize,
    /// At most one for each peer, the oldest first.
    snapshots: Mutex<VecDeque<Snapshot>>,
}

struct Snapshot {
    peer: SocketAddr,
    id: u64,
    bytes: Arc<Encoded>,
    is_idle: bool,
    /// Dropping it ends the task that sends and retains the snapshot.
    task: oneshot::Sender<()>,
}

impl Uploads {
    pub(crate) async fn respond<L: Link>(
        &self,
        link: &L,
        peer: SocketAddr,
        request: Vec<u8>,
        stream: L::Stream,
    ) -> io::Result<()> {
        let resumable = request.strip_prefix(&MARK).and_then(<[u8]>::split_first_chunk);
        let Some((position, pull)) = resumable else {
            let (bytes, _permit) = self.encode(link, peer, &request).await?;
            return write(stream, None, &bytes).await;
        };
        let position = Position::decode(position);
        if position.snapshot != 0 {
            return match self.take(peer, position) {
                Some(bytes) => self.send_and_retain(peer, position, bytes, stream, None).await,
                None => write(stream, Some(Position::default()), &Encoded::default()).await,
            };
        }
        // The peer has given up its last transfer.
        lock(&self.snapshots).retain(|snapshot| snapshot.peer != peer);
        let (bytes, permit) = self.encode(link, peer, pull).await?;
        drop(request);
        let mut position = Position { total: bytes.size() as u64, ..Position::default() };
        if bytes.size() <= BUFFER {
            return write(stream, Some(position), &bytes).await;
        }
        position.snapshot = u64::from_le_bytes(entropy().map_err(io::Error::other)?).max(1);
        self.send_and_retain(peer, position, Arc::new(bytes), stream, permit).await
    }

    /// Only a large response waits for a permit, so that slow first syncs do not delay single writes.
    async fn encode(
        &self,
        link: &impl Link,
        peer: SocketAddr,
        request: &[u8],
    ) -> io::Result<(Encoded, Option<SemaphorePermit<'_>>)> {
        let mut permit = self.large.try_acquire().ok();
        loop {
            let response = self.core.input().machine.handle_request_shared(peer, request);
            let response = response.ok_or(io::ErrorKind::InvalidData)?;
            let is_large = response.size() > LARGE;
            if permit.is_some() || !is_large {
                return Ok((link.wrap(response), permit.filter(|_| is_large)));
            }
            drop(response);
            permit = Some(self.permit().await?);
        }
    }

    async fn permit(&self) -> io::Result<SemaphorePermit<'_>> {
        timeout(STALL, self.large.acquire()).await?.map_err(io::Error::other)
    }

    /// Removes a snapshot, and returns it if the position is before its end.
    fn take(&self, peer: SocketAddr, position: Position) -> Option<Arc<Encoded>> {
        let mut snapshots = lock(&self.snapshots);
        let place =
            snapshots.iter().position(|it| (it.peer, it.id) == (peer, position.snapshot))?;
        let bytes = snapshots.remove(place)?.bytes;
        (position.offset < position.total && position.total == bytes.size() as u64).then_some(bytes)
    }

    async fn send_and_retain(
        &self,
        peer: SocketAddr,
        position: Position,
        bytes: Arc<Encoded>,
        stream: impl AsyncWrite + Unpin,
        permit: Option<SemaphorePermit<'_>>,
    ) -> io::Result<()> {
        let ((task, removed), id) = (oneshot::channel(), position.snapshot);
        let snapshot = Snapshot { peer, id, bytes: Arc::clone(&bytes), is_idle: false, task };
        lock(&self.snapshots).push_back(snapshot);
        let sending = async move {
            let needs_permit = permit.is_none() && bytes.size() > LARGE;
            let _permit = if needs_permit { Some(self.permit().await?) } else { permit };
            write(stream, Some(position), &bytes).await
        };
        let retaining = async {
            // Even after a complete write, the last bytes can be lost in the system's buffer.
            let result = sending.await;
            self.set_idle(id);
            sleep(RETENTION).await;
            result
        };
        let result = tokio::select! {
            biased;
            _ = removed => Ok(()),
            result = retaining => result,
        };
        lock(&self.snapshots).retain(|snapshot| !snapshot.task.is_closed());
        result
    }

    /// Marks a snapshot as idle, and drops the oldest ones that exceed the limits.
    fn set_idle(&self, id: u64) {
        let mut snapshots = lock(&self.snapshots);
        snapshots.iter_mut().for_each(|snapshot| snapshot.is_idle |= snapshot.id == id);
        while let Some(oldest) = snapshots.iter().position(|snapshot| snapshot.is_idle) {
            let idle = snapshots.iter().filter(|it| it.is_idle).map(|it| it.bytes.size());
            if idle.clone().count() <= MAX_IDLE && idle.sum::<usize>() <= self.budget {
                return;
            }
            snapshots.remove(oldest);
        }
    }
}

/// Reads the request of a peer.
pub(crate) async fn read_request(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let (mut request, mut deadline) = (Vec::new(), Instant::now() + STALL);
    // The envelope of a request is shorter than a packet.
    while request.len() <= MAX_REQUEST + PACKET_SIZE {
        let length = timeout_at(deadline, stream.read_buf(&mut request)).await??;
        if length == 0 {
            return Ok(request);
        }
        let credit = BYTE_TIME * u32::try_from(length).unwrap_or(u32::MAX);
        deadline = (deadline + credit).min(Instant::now() + STALL);
    }
    Err(io::ErrorKind::FileTooLarge.into())
}

/// Writes the position and the bytes from there on, and ends this direction of the stream.
async fn write(
    mut stream: impl AsyncWrite + Unpin,
    position: Option<Position>,
    bytes: &Encoded,
) -> io::Result<()> {
    let mut skip = usize::try_from(position.map_or(0, |it| it.offset)).map_err(io::Error::other)?;
    // A peer reads only whole records. Short ones come first, so that any link shows progress.
    let (mut buffer, mut size) = (position.map(Position::encode).unwrap_or_default(), 4 << 10);
    for slice in bytes.slices() {
        let mut rest = slice.get(skip..).unwrap_or_default();
        skip = skip.saturating_sub(slice.len());
        while let Some(part) = rest.split_off(..size - buffer.len()) {
            buffer.extend_from_slice(part);
            within(WRITE_STALL, stream.write_all(&buffer)).await?;
            buffer.clear();
            size = (size + size / 8).min(BUFFER);
        }
        buffer.extend_from_slice(rest);
    }
    within(WRITE_STALL, stream.write_all(&buffer)).await?;
    within(WRITE_STALL, stream.shutdown()).await
}

#[cfg(test)]
mod tests;
