use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_core::Stream;

use crate::history::event::{Event, EventKind};
use crate::history::timeline::Snapshot;
use crate::host;
use crate::queues::fanout::{Covered, Item, Queue, Queued, Select};
use crate::shared::Shared;
use crate::stats::Tally;

/// A subscription to the events of a node, which begins with a snapshot of all members. Returned by
/// [`crate::Cluster::events`].
///
/// A slow subscriber never delays the node, and never ends up with a wrong view. When more than
/// 1024 events are waiting, the oldest are dropped. The subscriber then gets an [`EventKind::Gap`]
/// and a new [`EventKind::Snapshot`], which replaces the changes of members that were waiting.
/// The other events that were waiting follow it, with a lower version than the snapshot.
///
/// The subscription is also a [`Stream`].
#[derive(Debug)]
pub struct Events(Synced<Event>);

impl Events {
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        Self(Synced::new(shared).with_snapshot())
    }

    /// Waits for the next event. Returns `None` when the node has stopped and all events were read.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Event> {
        poll_fn(|context| self.poll(context)).await
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Event>> {
        let step = ready!(self.0.poll(context));
        let now = host::wall_clock();
        Poll::Ready(step.map(|step| match step {
            Step::Snapshot(Snapshot { version, members }) => {
                Event::once(EventKind::Snapshot(members), now, version)
            }
            Step::Gap { missed } => Event::once(
                EventKind::Gap { missed },
                now,
                self.0.shared.published.timeline.version(),
            ),
            Step::Item(event) => event,
        }))
    }
}

impl Stream for Events {
    type Item = Event;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Event>> {
        self.poll(context)
    }
}

impl Queued for Event {
    const MISSED: Tally = Tally::EventsMissed;
}

impl Covered for Event {
    fn is_covered(&self) -> bool {
        matches!(self.kind, EventKind::Member(_))
    }
}

/// A queue that begins with a snapshot, and gets a new one after each gap.
#[derive(Debug)]
pub(super) struct Synced<T> {
    shared: Arc<Shared>,
    queue: Arc<Queue<T>>,
    snapshot: Due,
}

/// The snapshot that comes before the next item.
#[derive(Debug)]
enum Due {
    None,
    Ready(Snapshot),
    /// Taken when the subscriber reads it.
    WhenRead,
}

pub(super) enum Step<T> {
    Snapshot(Snapshot),
    Gap { missed: u64 },
    Item(T),
}

impl<T: Select<Event> + Covered> Synced<T> {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        let queue = Arc::new(Queue::new());
        shared.published.timeline.subscribers().attach(&queue);
        Self { shared: Arc::clone(shared), queue, snapshot: Due::WhenRead }
    }

    /// Takes the first snapshot now, so that every later item is received.
    fn with_snapshot(self) -> Self {
        let (snapshot, _) = self.resync();
        Self { snapshot: Due::Ready(snapshot), ..self }
    }

    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Step<T>>> {
        match std::mem::replace(&mut self.snapshot, Due::None) {
            Due::None => {}
            Due::Ready(snapshot) => return Poll::Ready(Some(Step::Snapshot(snapshot))),
            Due::WhenRead => {
                let (snapshot, _) = self.resync();
                return Poll::Ready(Some(Step::Snapshot(snapshot)));
            }
        }
        Poll::Ready(ready!(self.queue.poll_next(context)).map(|item| match item {
            Item::Item(item) => Step::Item(item),
            Item::Gap { missed } => {
                let (snapshot, replaced) = self.resync();
                self.snapshot = Due::Ready(snapshot);
                Step::Gap { missed: missed + replaced }
            }
        }))
    }

    fn resync(&self) -> (Snapshot, u64) {
        let Shared { published, traffic, .. } = &*self.shared;
        published.timeline.resync(&self.queue, &traffic.tallies)
    }
}
