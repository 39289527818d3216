use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use mingle::sync::lock;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;

use super::event::{self, Event};
use super::event_log::{Message, Subscription};
use super::{Feed, Permit};
use crate::api::{GapEvent, StreamEvent};
use crate::task::spawn;

/// A client that receives events.
pub struct Watcher {
    feed: Arc<Feed>,
    pending: Arc<Pending>,
    events: Option<Receiver<Message>>,
    _permit: Permit,
}

/// The first events of a watcher, in pieces. `None` if the watcher did not read them in time.
#[derive(Debug)]
struct Pending(Mutex<Option<VecDeque<Bytes>>>);

/// The minimum time that a watcher has to read a snapshot. Snapshots that are not read take memory.
const MIN_READ_TIME: Duration = Duration::from_secs(60);
/// The slowest allowed speed of a watcher, in bytes per second. Large snapshots get more time.
const MIN_SPEED: usize = 64 << 10;

impl Pending {
    fn new(first: VecDeque<Bytes>) -> Arc<Self> {
        let bytes: usize = first.iter().map(Bytes::len).sum();
        let time = MIN_READ_TIME + Duration::from_secs((bytes / MIN_SPEED) as u64);
        let pending = Arc::new(Self(Mutex::new(Some(first))));
        let late = Arc::downgrade(&pending);
        spawn(async move {
            tokio::time::sleep(time).await;
            if let Some(pending) = late.upgrade() {
                pending.lock().take_if(|left| !left.is_empty());
            }
        });
        pending
    }

    fn lock(&self) -> MutexGuard<'_, Option<VecDeque<Bytes>>> {
        lock(&self.0)
    }
}

impl Watcher {
    pub(super) async fn new(feed: Arc<Feed>, permit: Permit, after: Option<&str>) -> Self {
        let Subscription { mut first, later: events, has_resumed } =
            feed.subscribe(after.and_then(event::parse_id)).await;
        if after.is_some() && !has_resumed {
            first.push_front(Event::new(None, &StreamEvent::Gap(GapEvent::RECONNECTED)).bytes);
        }
        Self { feed, pending: Pending::new(first), events, _permit: permit }
    }

    /// Waits for the next event, or the next piece of one. Returns `None` after the end of the
    /// agent, or if the watcher read a snapshot too slowly.
    pub async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(bytes) = self.pending.lock().as_mut()?.pop_front() {
                return Some(bytes);
            }
            let events = self.events.as_mut()?;
            let lost = match events.recv().await {
                Ok(Message::Event(event)) => return Some(event.bytes),
                Ok(Message::Rtts) => return Some(self.feed.rtts()),
                Ok(Message::Resync) => 0,
                Err(RecvError::Closed) => return None,
                Err(RecvError::Lagged(lost)) => lost,
            };
            // The new snapshot replaces the events that are still queued.
            let missed = lost + events.len() as u64;
            let Subscription { first, later, .. } = self.feed.subscribe(None).await;
            (self.pending, self.events) = (Pending::new(first), later);
            if missed > 0 {
                return Some(Event::new(None, &StreamEvent::Gap(GapEvent { missed })).bytes);
            }
        }
    }
}
