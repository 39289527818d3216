//! Recordings of the node's inputs. A separate thread writes them, so that the node never waits for
//! the disk.

mod folder;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use mingle_proto::{Begin, End, Input, Instant, Journal, Node, Origin, Output, Room};
use tokio::sync::{mpsc, oneshot};
use tracing::{debug, warn};

use crate::host::runtime::timeout;
use crate::host::{self, Clock};
use crate::shared::Shared;
use crate::stats::Tally;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::recorder";

pub(crate) use folder::Folder;

/// The lowest limit for all files together, in bytes.
pub(crate) const MIN_BYTES: u64 = 1 << 20;

/// The folder for recordings, and its limit in bytes.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) folder: Folder,
    pub(crate) bytes: u64,
}

/// Encodes the node's inputs and outputs, and sends them to the thread that writes them.
#[derive(Debug)]
pub(crate) struct Recorder {
    journal: Journal,
    clock: Clock,
    /// The header of the next segment.
    origin: Origin,
    /// Bytes of entries that were sent to the thread since the segment began; `None` without a
    /// segment.
    sent: Option<usize>,
    /// The size of a segment, in bytes.
    segment_bytes: usize,
    /// The time of the oldest entry that was not sent to the thread yet.
    since: Option<Instant>,
    writer: Option<Writer>,
}

/// The connection to the thread.
#[derive(Debug)]
struct Writer {
    jobs: mpsc::UnboundedSender<Job>,
    /// The number of bytes that are not written yet.
    waiting: Arc<AtomicUsize>,
    /// Completes when the thread has ended.
    ended: oneshot::Receiver<()>,
    shared: Arc<Shared>,
}

enum Job {
    /// Starts a new file with these bytes.
    Begin(Vec<u8>),
    /// Appends to the open file.
    Append(Vec<u8>),
}

/// The number of segments in a full recording. Each begins with the whole view, so more segments
/// need more space. With fewer, more is lost when the oldest is deleted.
const SEGMENTS: u64 = 8;
/// Entries are sent to the thread when they have this many bytes.
const CHUNK: usize = 64 << 10;
/// Entries are sent to the thread after this time at the latest. A process that is killed loses
/// them.
const FLUSH_AFTER: Duration = Duration::from_millis(200);
/// The most bytes that may wait for the disk.
const MAX_WAITING: usize = 32 << 20;
/// The longest time that a stopping node waits for the disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

impl Recorder {
    /// Starts the thread.
    pub(crate) fn start(plan: Plan, name: &str, clock: &Clock, shared: Arc<Shared>) -> Self {
        let Plan { folder, bytes } = plan;
        let now = clock.now();
        let unix_nanos = unix_nanos(clock, now);
        debug!(target: TARGET, folder = ?folder.path(), bytes, "recording has started");
        Self {
            journal: Journal::new(),
            clock: clock.clone(),
            origin: Origin {
                name: name.to_owned(),
                program: concat!("mingle ", env!("CARGO_PKG_VERSION")).to_owned(),
                run: unix_nanos,
                number: 1,
                begin: Begin::Start,
                now,
                unix_nanos,
            },
            sent: None,
            segment_bytes: usize::try_from(bytes / SEGMENTS).unwrap_or(usize::MAX),
            since: None,
            writer: Writer::start(folder, shared),
        }
    }

    /// Records an input before the node processes it.
    pub(crate) fn input(&mut self, node: &Node, now: Instant, input: &Input<'_>) {
        if self.writer.is_none() {
            return;
        }
        let entries = self.sent.map(|sent| sent + self.journal.waiting());
        if entries.is_none_or(|entries| entries >= self.segment_bytes) && Journal::can_begin(node) {
            self.begin(node, now);
        }
        if self.sent.is_none() {
            return;
        }
        let before = self.journal.waiting();
        self.journal.input(now, input);
        if self.journal.waiting() - before > self.segment_bytes {
            // A message this large would push everything else out of the recording.
            let mut bytes = self.journal.take();
            bytes.truncate(before);
            self.append(bytes);
            self.gap();
        }
        self.since = self.since.or(Some(now));
    }

    /// Records an output of the node.
    pub(crate) fn output(&mut self, room: Room, output: &Output, body: &[u8]) {
        if self.sent.is_some() {
            self.journal.output(room, output, body);
        }
    }

    /// Records that the node has no further outputs.
    pub(crate) fn drained(&mut self, room: Room) {
        if self.sent.is_some() {
            self.journal.drained(room);
        }
    }

    /// Sends entries to the thread if there are many, or if they have waited long enough.
    pub(crate) fn tick(&mut self) {
        let waited = || self.since.map(|since| self.clock.now().since(since));
        if self.journal.waiting() >= CHUNK || waited() >= Some(FLUSH_AFTER) {
            self.flush();
        }
    }

    /// Returns how long the driver may sleep before the next tick.
    pub(crate) fn until_tick(&self) -> Option<Duration> {
        self.since.map(|since| self.clock.until(since + FLUSH_AFTER))
    }

    /// Ends the recording, and waits until it is written.
    pub(crate) async fn stop(mut self) {
        if self.sent.is_some() {
            self.journal.end(End::Stopped);
        }
        self.flush();
        let Some(Writer { jobs, ended, .. }) = self.writer.take() else { return };
        drop(jobs);
        if timeout(STOP_TIMEOUT, ended).await.is_err() {
            warn!(
                target: TARGET,
                "the end of the recording was not written in time, because the disk is slow"
            );
        }
    }

    fn begin(&mut self, node: &Node, now: Instant) {
        if self.sent.is_some() {
            self.journal.end(End::Continued);
            self.flush();
        }
        // The flush may have closed the writer.
        let Some(writer) = &self.writer else { return };
        if writer.is_full() {
            if self.sent.is_some() {
                self.gap();
            }
            return;
        }
        self.origin.now = now;
        self.origin.unix_nanos = unix_nanos(&self.clock, now);
        self.journal.begin(&self.origin, node);
        self.origin.number += 1;
        self.origin.begin = Begin::Continued;
        self.sent = Some(0);
        let bytes = self.journal.take();
        self.send(Job::Begin(bytes));
    }

    fn flush(&mut self) {
        self.since = None;
        let bytes = self.journal.take();
        self.append(bytes);
    }

    fn append(&mut self, bytes: Vec<u8>) {
        let (Some(sent), Some(writer)) = (&mut self.sent, &self.writer) else { return };
        if bytes.is_empty() {
            return;
        }
        if writer.is_full() {
            return self.gap();
        }
        *sent += bytes.len();
        self.send(Job::Append(bytes));
    }

    /// Marks a gap, which lasts until the next segment.
    fn gap(&mut self) {
        self.sent = None;
        self.since = None;
        self.origin.begin = Begin::Gap;
        if let Some(writer) = &self.writer {
            writer.shared.traffic.tallies.count(Tally::RecordingGaps);
        }
    }

    fn send(&mut self, job: Job) {
        let gone = self.writer.as_ref().is_some_and(|writer| writer.send(job).is_err());
        if gone {
            self.writer = None;
            self.sent = None;
        }
    }
}

/// Writes the last entries even if the driver panics.
impl Drop for Recorder {
    fn drop(&mut self) {
        self.flush();
    }
}

impl Writer {
    /// Returns `None` if the system can't start a thread, which is logged and counted.
    fn start(folder: Folder, shared: Arc<Shared>) -> Option<Self> {
        let (jobs, received) = mpsc::unbounded_channel();
        let (end, ended) = oneshot::channel();
        let waiting = Arc::<AtomicUsize>::default();
        let (left, tallies) = (Arc::clone(&waiting), Arc::clone(&shared));
        let write = async move {
            write(folder, received, &left, &tallies).await;
            // The receiver is gone if the driver panicked.
            let _ = end.send(());
        };
        match host::spawn_thread("mingle recorder", write) {
            Ok(()) => Some(Self { jobs, waiting, ended, shared }),
            Err(error) => {
                give_up(&shared, &error);
                None
            }
        }
    }

    fn is_full(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > MAX_WAITING
    }

    fn send(&self, job: Job) -> Result<(), mpsc::error::SendError<Job>> {
        let (Job::Begin(bytes) | Job::Append(bytes)) = &job;
        self.waiting.fetch_add(bytes.len(), Ordering::Relaxed);
        self.jobs.send(job)
    }
}

/// Writes until the recorder closes the channel or writing fails.
async fn write(
    mut folder: Folder,
    mut jobs: mpsc::UnboundedReceiver<Job>,
    waiting: &AtomicUsize,
    shared: &Shared,
) {
    while let Some(job) = jobs.recv().await {
        let work = || match job {
            Job::Begin(bytes) => (folder.begin().and_then(|()| folder.append(&bytes)), bytes),
            Job::Append(bytes) => (folder.append(&bytes), bytes),
        };
        let (written, bytes) = host::blocking_here(work).await;
        waiting.fetch_sub(bytes.len(), Ordering::Relaxed);
        match written {
            Ok(()) => shared.traffic.tallies.add(Tally::RecordedBytes, bytes.len()),
            Err(error) => return give_up(shared, &error),
        }
    }
}

fn give_up(shared: &Shared, error: &io::Error) {
    shared.traffic.tallies.count(Tally::RecordingsStopped);
    warn!(
        target: TARGET,
        %error,
        "recording has stopped, and the node continues without it; free some disk space or raise \
         the limit for recordings, and restart the node"
    );
}

fn unix_nanos(clock: &Clock, at: Instant) -> u64 {
    let since = clock.system_time(at).duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}
