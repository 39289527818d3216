//! Streams the events of the cluster to clients, the watchers.
//!
//! One task formats each event once, and all watchers share its bytes. A watcher that is too slow
//! loses events, and receives a gap event and a new snapshot. Snapshots consist of chunks, which
//! watchers share as well.

mod event;
mod event_log;
mod member_texts;
mod watcher;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use mingle::sync::lock;
use mingle::{Event, Events};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Interval, MissedTickBehavior};

use self::event_log::{EventLog, Subscription};
pub(crate) use self::watcher::Watcher;
use crate::api::{DecisionView, StatusEvent};
use crate::error::{Code, Error};
use crate::task::spawn;

/// The maximum number of watchers.
const MAX_WATCHERS: usize = 256;
/// The time between two status events.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// The number of status events per event with round trip times.
const STATUSES_PER_RTTS: u32 = 5;

/// Publishes events to the watchers.
pub struct Feed {
    log: Mutex<EventLog>,
    permits: Arc<Semaphore>,
    /// Notified when a watcher has connected.
    watched: Notify,
    /// Locked while a snapshot is made, so that the next one can use its texts.
    snapshot_lock: tokio::sync::Mutex<()>,
    /// Set while the members' texts are cached.
    caches_texts: AtomicBool,
}

/// The time for which the members' texts are cached. Round trip times in them can be this old.
const CACHE_TIME: Duration = Duration::from_secs(5);

impl Feed {
    pub fn new(epoch: SystemTime) -> Arc<Self> {
        let permits = Arc::new(Semaphore::new(MAX_WATCHERS));
        Arc::new(Self {
            log: Mutex::new(EventLog::new(epoch)),
            permits,
            watched: Notify::new(),
            snapshot_lock: tokio::sync::Mutex::default(),
            caches_texts: AtomicBool::new(false),
        })
    }

    /// Subscribes a watcher to all events from now on, or after the event with this ID if the later
    /// ones are still available. Fails if there are [`MAX_WATCHERS`] already.
    pub async fn watch(self: &Arc<Self>, after: Option<&str>) -> Result<Watcher, Error> {
        let permit = Arc::clone(&self.permits).try_acquire_owned().map_err(|_| {
            let detail = format!(
                "{MAX_WATCHERS} clients are already watching; close one of them, or use another \
                 agent"
            );
            Error::new(Code::TooManyRequests, detail)
        })?;
        let watcher = Watcher::new(Arc::clone(self), permit, after).await;
        self.watched.notify_one();
        Ok(watcher)
    }

    /// Subscribes a watcher. Formats the changed members first, on a thread that may block.
    async fn subscribe(self: &Arc<Self>, after: Option<(u64, u64)>) -> Subscription {
        let _lock = self.snapshot_lock.lock().await;
        let feed = Arc::clone(self);
        let subscribing = tokio::task::spawn_blocking(move || {
            // Format most members without locking the log, so that events do not have to wait.
            let stale = feed.log().stale_chunks(after);
            for chunk in stale {
                let text = chunk.format();
                feed.log().store_text(&chunk, text);
            }
            feed.log().subscribe(after)
        });
        let subscription = subscribing.await.expect("formatting members does not panic");
        if !self.caches_texts.swap(true, Ordering::Relaxed) {
            let feed = Arc::clone(self);
            spawn(async move {
                tokio::time::sleep(CACHE_TIME).await;
                feed.caches_texts.store(false, Ordering::Relaxed);
                feed.log().clear_texts();
            });
        }
        subscription
    }

    /// Publishes every event until the node stops, and the agent's status while there are watchers.
    pub(super) async fn run<F>(&self, mut events: Events, status: impl Fn() -> F)
    where
        F: Future<Output = StatusEvent>,
    {
        let mut due = tokio::time::interval(STATUS_INTERVAL);
        due.set_missed_tick_behavior(MissedTickBehavior::Skip);
        while let Some(next) = next(self, &mut events, &mut due).await {
            match next {
                Next::Event(event) => self.log().add(&event),
                Next::Status => {
                    let status = status().await;
                    let mut log = self.log();
                    log.status(status);
                    if log.status_count().is_multiple_of(STATUSES_PER_RTTS) {
                        log.send_rtts();
                    }
                }
            }
        }
    }

    /// Shows a user event or a query to all watchers.
    pub(crate) fn show(&self, decision: DecisionView) {
        self.log().decide(decision);
    }

    /// Reports to all watchers that the agent ends, and ends their streams.
    pub fn end(&self) {
        self.log().end();
    }

    fn rtts(&self) -> Bytes {
        self.log().rtts()
    }

    fn watchers(&self) -> usize {
        MAX_WATCHERS - self.permits.available_permits()
    }

    fn log(&self) -> MutexGuard<'_, EventLog> {
        // A panic elsewhere cannot leave the log inconsistent, because each change is a single
        // step.
        lock(&self.log)
    }
}

/// Counts as one watcher until it is dropped.
type Permit = OwnedSemaphorePermit;

enum Next {
    Event(Event),
    Status,
}

async fn next(feed: &Feed, events: &mut Events, status: &mut Interval) -> Option<Next> {
    loop {
        let is_watched = feed.watchers() > 0;
        return tokio::select! {
            biased;
            event = events.next() => event.map(Next::Event),
            _ = status.tick(), if is_watched => Some(Next::Status),
            () = feed.watched.notified(), if !is_watched => continue,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn feed() -> Arc<Feed> {
        Feed::new(SystemTime::UNIX_EPOCH + Duration::from_nanos(0xe))
    }

    /// Returns the next event as a whole.
    async fn whole(watcher: &mut Watcher) -> String {
        let mut text = String::new();
        while !text.ends_with("\n\n") {
            let bytes = watcher.next().await.expect("the agent has not ended");
            text.push_str(std::str::from_utf8(&bytes).unwrap());
        }
        text
    }

    /// Returns the ID, if there is one, and the kind of the next event.
    async fn next(watcher: &mut Watcher) -> String {
        let text = whole(watcher).await;
        let lines = text.lines().take_while(|line| !line.starts_with("data"));
        lines.collect::<Vec<_>>().join(", ")
    }

    #[tokio::test]
    async fn a_watcher_gets_a_snapshot_and_then_each_event() {
        let feed = feed();
        let mut watcher = feed.watch(None).await.unwrap();
        feed.log().gap(7);
        assert_eq!(next(&mut watcher).await, "id: e-0, event: snapshot");
        assert_eq!(next(&mut watcher).await, "id: e-1, event: gap");
    }

    #[tokio::test]
    async fn a_reconnecting_watcher_resumes_or_gets_a_gap_and_a_snapshot() {
        let feed = feed();
        for missed in 0..3 {
            feed.log().gap(missed);
        }
        let mut back = feed.watch(Some("e-1")).await.unwrap();
        assert_eq!(next(&mut back).await, "id: e-2, event: gap");
        assert_eq!(next(&mut back).await, "id: e-3, event: gap");
        for other in ["f-1", "e-4", "e-", "", "-1", "e-1x"] {
            let mut stranger = feed.watch(Some(other)).await.unwrap();
            assert_eq!(next(&mut stranger).await, "event: gap", "{other:?}");
            assert_eq!(next(&mut stranger).await, "id: e-3, event: snapshot", "{other:?}");
        }
        for missed in 0..1024 {
            feed.log().gap(missed);
        }
        let mut late = feed.watch(Some("e-2")).await.unwrap();
        assert_eq!(next(&mut late).await, "event: gap");
        assert_eq!(next(&mut late).await, "id: e-1027, event: snapshot");
    }

    #[tokio::test]
    async fn a_slow_watcher_gets_a_gap_and_a_snapshot() {
        let feed = feed();
        let mut watcher = feed.watch(None).await.unwrap();
        for missed in 0..1030 {
            feed.log().gap(missed);
        }
        assert_eq!(next(&mut watcher).await, "id: e-0, event: snapshot");
        let gap = whole(&mut watcher).await;
        assert_eq!(gap, "event: gap\ndata: {\"missed\":1030}\n\n");
        assert_eq!(next(&mut watcher).await, "id: e-1030, event: snapshot");
        feed.log().gap(0);
        assert_eq!(next(&mut watcher).await, "id: e-1031, event: gap");
    }

    #[tokio::test]
    async fn streams_end_with_the_agent_and_watchers_are_limited() {
        let feed = feed();
        let mut watchers = Vec::new();
        while let Ok(watcher) = feed.watch(None).await {
            watchers.push(watcher);
        }
        assert_eq!(watchers.len(), MAX_WATCHERS);
        let mut watcher = watchers.pop().unwrap();
        feed.end();
        assert_eq!(next(&mut watcher).await, "id: e-0, event: snapshot");
        assert_eq!(next(&mut watcher).await, "event: end");
        assert!(watcher.next().await.is_none());
        drop(watcher);
        let mut late = feed.watch(None).await.unwrap();
        assert_eq!(next(&mut late).await, "id: e-0, event: snapshot");
        assert_eq!(next(&mut late).await, "event: end");
        assert!(late.next().await.is_none());
    }

    #[tokio::test]
    async fn a_slow_watcher_gets_only_the_latest_round_trip_times() {
        let feed = feed();
        let mut watcher = feed.watch(None).await.unwrap();
        assert_eq!(next(&mut watcher).await, "id: e-0, event: snapshot");
        feed.log().send_rtts();
        feed.log().send_rtts();
        let texts = [watcher.next().await.unwrap(), watcher.next().await.unwrap()];
        assert!(texts[0].starts_with(b"event: rtts\n"));
        assert_eq!(texts[0].as_ptr(), texts[1].as_ptr());
    }

    #[tokio::test(start_paused = true)]
    async fn a_watcher_that_reads_a_snapshot_too_slowly_is_disconnected() {
        let feed = feed();
        let (mut slow, mut fast) =
            (feed.watch(None).await.unwrap(), feed.watch(None).await.unwrap());
        assert_eq!(next(&mut fast).await, "id: e-0, event: snapshot");
        tokio::time::sleep(Duration::from_secs(61)).await;
        feed.log().gap(1);
        assert!(slow.next().await.is_none());
        assert_eq!(next(&mut fast).await, "id: e-1, event: gap");
    }
}
