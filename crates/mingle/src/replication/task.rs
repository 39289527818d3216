//! The task of a replica, which carries out the machine's outputs and writes its file.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_reconcile::Encoded;
use mingle_rumor::{MAX_REQUEST, Output, Pieces, SharedSave};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufWriter};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};

use super::{Core, Status, file, writers};
use crate::host;
use crate::packets::PACKET_SIZE;

/// The connection of a replica to its peers.
pub(crate) trait Link: Send + Sync + 'static {
    /// Sends a packet, which may get lost.
    fn send(&self, to: SocketAddr, packet: &[u8]);

    /// Sends a request on a stream, and reads a response of up to `limit` bytes.
    fn request(
        &self,
        to: SocketAddr,
        request: &[u8],
        limit: usize,
    ) -> impl Future<Output = io::Result<Pieces>> + Send;

    /// Passes packets, requests and the list of peers to the machine, until the replica is closed.
    fn listen(self: Arc<Self>, core: &Arc<Core>) -> impl Future<Output = ()> + Send;
}

/// The longest time without progress on a stream.
const STALL: Duration = Duration::from_secs(10);
/// The longest time for a whole request with its response.
const STREAM_TIMEOUT: Duration = Duration::from_secs(300);
/// The most streams that pull at once. They share one link, and often carry the same writes.
const MAX_PULLS: usize = 2;
/// The most deltas that are sent at once. Each can refer to all items of the replica.
const MAX_TRANSFERS: usize = 8;
/// The most open streams of peers.
const MAX_SERVED: usize = 64;
/// The pause after a failed write to the file.
const DISK_RETRY: Duration = Duration::from_secs(1);

/// Starts the task. It ends when the replica is closed and saved.
pub(crate) fn spawn(core: &Arc<Core>, link: impl Link) {
    let on_end = OnEnd(Arc::clone(core));
    tokio::spawn(async move {
        let (core, link) = (&on_end.0, Arc::new(link));
        tokio::join!(send(core, &link), Arc::clone(&link).listen(core), save_changes(core));
        writers::leave(core).await;
        drop(link);
        drop(on_end);
    });
}

/// Ends all waits when the task ends, even if its runtime shuts down.
struct OnEnd(Arc<Core>);

impl Drop for OnEnd {
    fn drop(&mut self) {
        self.0.close();
        self.0.stopped.settle(true);
    }
}

async fn send(core: &Core, link: &Arc<impl Link>) {
    let (mut requests, mut busy, mut logged) = (JoinSet::new(), BTreeSet::new(), Vec::new());
    let limit = core.lock().machine.replica().longest_delta();
    loop {
        let changed = core.changed.notified();
        let Some((outputs, pause)) = take_outputs(core) else { break };
        for output in outputs {
            match output {
                Output::Packet { to, bytes } => link.send(to, &bytes),
                Output::Request { to, bytes } if busy.len() < MAX_PULLS && busy.insert(to) => {
                    let link = Arc::clone(link);
                    requests.spawn(async move {
                        (to, within(STREAM_TIMEOUT, link.request(to, &bytes, limit)).await)
                    });
                }
                // The machine pulls again after the running request, or after its own timeout.
                _ => {}
            }
        }
        log_warnings(core, &mut logged);
        tokio::select! {
            () = changed => {}
            () = core.outputs.notified() => {}
            () = sleep(pause) => {}
            Some(Ok((peer, result))) = requests.join_next() => {
                busy.remove(&peer);
                on_response(core, peer, result);
            }
        }
    }
    requests.shutdown().await;
}

/// Returns the outputs and the time until the next ones; `None` if the replica is closed.
fn take_outputs(core: &Core) -> Option<(Vec<Output>, Duration)> {
    let mut state = core.lock_open()?;
    state.watchers.tidy(Instant::now());
    let machine = &mut state.machine;
    let outputs = std::iter::from_fn(|| machine.poll_output()).collect();
    Some((outputs, machine.poll_timeout().map_or(Duration::MAX, |at| core.clock.until(at))))
}

fn on_response(core: &Core, peer: SocketAddr, result: io::Result<Pieces>) {
    if let Err(error) = &result {
        debug!(replica = core.name, %peer, %error, "a pull on a stream failed");
    }
    let machine = &mut core.input().machine;
    match result {
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge => machine.handle_too_large(peer),
        result => machine.handle_response_pieces(peer, result.ok()),
    }
}

/// Logs each problem when it begins.
fn log_warnings(core: &Core, logged: &mut Vec<String>) {
    // A damaged file was logged when it was found.
    let warnings = Status { damaged: None, ..Status::of(core) }.warnings();
    for warning in warnings.iter().filter(|warning| !logged.contains(warning)) {
        warn!("{warning}");
    }
    *logged = warnings;
}

/// Saves all changes. Those that arrive during one write share the next one.
async fn save_changes(core: &Arc<Core>) {
    while let Some(changes) = core.until(|state| state.machine.poll_save_shared()).await {
        if save(core, changes).await.is_err() {
            // A stop ends the pause early.
            let _ = timeout(DISK_RETRY, core.closed()).await;
        }
    }
    // The last changes, and then the record that ends the file.
    for _ in 0..2 {
        let Some(last) = core.lock().machine.poll_save_shared() else { return };
        if let Err(error) = save(core, last).await {
            return warn!(replica = core.name, %error, "the last changes were not saved; check the disk");
        }
    }
}

async fn save(core: &Core, save: SharedSave) -> io::Result<()> {
    let path = core.file.clone().expect("only a machine with a file saves");
    core.lock().saving_since = Some(Instant::now());
    let written = host::blocking(move || file::save(&path, &save)).await;
    let result = written.unwrap_or_else(|error| Err(error.into()));
    let mut state = core.input();
    state.saving_since = None;
    state.machine.handle_saved(&result);
    state.disk_errors += u64::from(result.is_err());
    state.disk_error = result.as_ref().err().map(io::Error::kind);
    result
}

/// Runs the tasks that answer the streams of peers.
pub(crate) struct Server {
    tasks: JoinSet<()>,
    /// A task needs a permit while it has a response in memory.
    pub(crate) transfers: Arc<Semaphore>,
}

impl Server {
    pub(crate) fn new() -> Self {
        Self { tasks: JoinSet::new(), transfers: Arc::new(Semaphore::new(MAX_TRANSFERS)) }
    }

    /// Answers a stream, or closes it if there are too many. The peer then asks another node.
    pub(crate) fn serve(
        &mut self,
        core: &Core,
        answer: impl Future<Output = io::Result<()>> + Send + 'static,
    ) {
        while self.tasks.try_join_next().is_some() {}
        if self.tasks.len() == MAX_SERVED {
            core.lock().refused += 1;
            return;
        }
        self.tasks.spawn(async {
            if let Err(error) = within(STREAM_TIMEOUT, answer).await {
                debug!(%error, "answering a pull failed");
            }
        });
    }

    pub(crate) async fn stop(mut self) {
        self.tasks.shutdown().await;
    }
}

/// Reads the request of a peer, which must not occupy the server by sending it slowly.
pub(crate) async fn read_request(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    // The envelope of a request is shorter than a packet.
    within(STALL, read_all(stream, MAX_REQUEST + PACKET_SIZE)).await.map(Pieces::into_vec)
}

/// Reads a stream to its end.
pub(crate) async fn read_all(
    stream: &mut (impl AsyncRead + Unpin),
    limit: usize,
) -> io::Result<Pieces> {
    let mut pieces = Pieces::default();
    loop {
        let size = pieces.next_size();
        let mut piece = Vec::with_capacity(size);
        while piece.len() < size && within(STALL, stream.read_buf(&mut piece)).await? > 0 {}
        let is_last = piece.len() < size;
        pieces.push(piece);
        if pieces.size() > limit {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        if is_last {
            return Ok(pieces);
        }
    }
}

/// Writes all bytes, and ends this direction of the stream.
pub(crate) async fn write_all(
    stream: &mut (impl AsyncWrite + Unpin),
    bytes: &Encoded,
) -> io::Result<()> {
    let mut stream = BufWriter::with_capacity(bytes.size().min(BUFFER), stream);
    for chunk in bytes.slices().flat_map(|slice| slice.chunks(BUFFER)) {
        within(STALL, stream.write_all(chunk)).await?;
    }
    within(STALL, stream.shutdown()).await
}

/// The most bytes that are written to a stream or a file at once.
pub(super) const BUFFER: usize = 64 << 10;

async fn within<T>(time: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(time, work).await?
}
