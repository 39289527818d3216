//! Pulls on streams. They end for lack of progress, and never because of their duration.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_rumor::{Machine, Pieces};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::link::{Link, MARK, Position, Purpose, RETENTION, STALL, within};
use super::task::BUFFER;
use crate::host::runtime::{JoinSet, sleep};

/// The pause after an attempt to resume that brought nothing.
const REDIAL: Duration = Duration::from_millis(500);

/// The running pulls of a replica, at most one for each peer.
pub(super) struct Downloads<L> {
    link: Arc<L>,
    /// The longest response, in bytes.
    limit: usize,
    running: BTreeMap<SocketAddr, (AbortHandle, watch::Receiver<Position>)>,
    /// A task that only releases a snapshot returns `None`.
    tasks: JoinSet<Option<(SocketAddr, io::Result<Pieces>)>>,
}

impl<L: Link> Downloads<L> {
    pub(super) fn new(link: &Arc<L>, limit: usize) -> Self {
        Self { link: Arc::clone(link), limit, running: BTreeMap::new(), tasks: JoinSet::new() }
    }

    pub(super) fn start(&mut self, peer: SocketAddr, request: Vec<u8>, can_resume: bool) {
        self.cancel(peer);
        let (link, limit, (progress, watched)) =
            (Arc::clone(&self.link), self.limit, watch::channel(Position::default()));
        let mut download = Download {
            link,
            peer,
            limit,
            progress,
            position: Position::default(),
            pieces: Pieces::default(),
            last: Vec::new(),
        };
        let task = self.tasks.spawn(async move {
            let result = download.run(request, can_resume).await;
            Some((peer, result))
        });
        self.running.insert(peer, (task, watched));
    }

    /// Ends a download, and lets its source free the snapshot.
    pub(super) fn cancel(&mut self, peer: SocketAddr) {
        let Some((task, position)) = self.running.remove(&peer) else { return };
        task.abort();
        let (link, position) = (Arc::clone(&self.link), *position.borrow());
        if position.snapshot != 0 {
            self.tasks.spawn(async move { release(&*link, peer, position).await.ok().and(None) });
        }
    }

    pub(super) fn report(&self, machine: &mut Machine) {
        for (&peer, (_, position)) in &self.running {
            let Position { total, offset, .. } = *position.borrow();
            if total.max(offset) > 0 {
                machine.handle_progress(peer, offset, Some(total).filter(|&total| total > 0));
            }
        }
    }

    /// Waits for the next result. Dropping the future loses nothing.
    pub(super) async fn next(&mut self) -> Option<(SocketAddr, io::Result<Pieces>)> {
        loop {
            let ended = self.tasks.join_next_with_id().await?;
            let Ok((id, Some((peer, result)))) = ended else { continue };
            // A task can finish just before it is cancelled.
            if self.running.get(&peer).is_some_and(|(task, _)| task.id() == id) {
                self.cancel(peer);
                return Some((peer, result));
            }
        }
    }

    pub(super) async fn stop(mut self) {
        self.tasks.shutdown().await;
    }
}

struct Download<L> {
    link: Arc<L>,
    peer: SocketAddr,
    limit: usize,
    progress: watch::Sender<Position>,
    /// The total is 0 while it is unknown.
    position: Position,
    pieces: Pieces,
    /// The piece that is being filled.
    last: Vec<u8>,
}

impl<L: Link> Download<L> {
    async fn run(&mut self, request: Vec<u8>, can_resume: bool) -> io::Result<Pieces> {
        if can_resume {
            self.persist(&request).await?;
        } else {
            let stream = ask(&*self.link, self.peer, request).await?;
            self.read(stream).await?;
        }
        self.pieces.push(std::mem::take(&mut self.last));
        self.link.unwrap(self.peer, std::mem::take(&mut self.pieces))
    }

    /// Opens one stream after another, until the response is complete or its snapshot is gone.
    async fn persist(&mut self, mut request: &[u8]) -> io::Result<()> {
        let mut moved = Instant::now();
        loop {
            let before = self.position.offset;
            let Err(error) = self.resume(std::mem::take(&mut request)).await else { return Ok(()) };
            let is_final = matches!(
                error.kind(),
                ErrorKind::InvalidInput | ErrorKind::FileTooLarge | ErrorKind::ConnectionRefused
            );
            if self.position.offset > before {
                moved = Instant::now();
            }
            if is_final || self.position.snapshot == 0 || moved.elapsed() > RETENTION {
                return Err(error);
            }
            if self.position.offset == before {
                sleep(REDIAL).await;
            }
        }
    }

    async fn resume(&mut self, request: &[u8]) -> io::Result<()> {
        let request = [&MARK, &self.position.encode()[..], request].concat();
        let mut stream = ask(&*self.link, self.peer, request).await?;
        let mut head = [0; Position::SIZE];
        within(STALL, stream.read_exact(&mut head)).await?;
        let offered = Position::decode(&head);
        let is_start = self.position.total == 0 && offered.offset == 0;
        if offered.total == 0 || !(is_start || offered == self.position) {
            let text = "the peer can't continue where the transfer stopped";
            return Err(io::Error::new(ErrorKind::InvalidInput, text));
        }
        self.position = offered;
        self.read(stream).await
    }

    /// Reads up to the total, or to the end of the stream if that is unknown.
    async fn read(&mut self, stream: L::Stream) -> io::Result<()> {
        let total = Some(self.position.total).filter(|&total| total > 0);
        let mut stream = stream.take(total.unwrap_or(u64::MAX) - self.position.offset);
        loop {
            let known = total.unwrap_or(self.position.offset);
            if known > self.limit as u64 {
                return Err(ErrorKind::FileTooLarge.into());
            }
            self.progress.send_replace(self.position);
            if self.last.len() == self.last.capacity() {
                self.pieces.push(std::mem::take(&mut self.last));
                self.last.reserve_exact(self.pieces.next_size());
            }
            match within(STALL, stream.read_buf(&mut self.last)).await? {
                0 if self.position.offset < known => return Err(ErrorKind::UnexpectedEof.into()),
                0 => return Ok(()),
                length => self.position.offset += length as u64,
            }
        }
    }
}

async fn ask<L: Link>(link: &L, peer: SocketAddr, request: Vec<u8>) -> io::Result<L::Stream> {
    let mut stream = link.dial(peer, Purpose::Pull).await?;
    for chunk in link.wrap(request.into()).into_vec().chunks(BUFFER) {
        within(STALL, stream.write_all(chunk)).await?;
    }
    within(STALL, stream.shutdown()).await?;
    Ok(stream)
}

/// Resumes at the end, which lets the source free its snapshot.
async fn release(link: &impl Link, peer: SocketAddr, position: Position) -> io::Result<()> {
    let end = Position { offset: position.total, ..position };
    let mut stream = ask(link, peer, [&MARK, &end.encode()[..]].concat()).await?;
    // Some transports discard the unsent bytes of a stream that is dropped.
    within(STALL, stream.read_u8()).await.map(drop)
}
