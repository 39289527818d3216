//! The task that passes events and queries on to the listeners.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;

use futures_core::Stream;
use mingle_serf_core::{Heard, INTERNAL};
use tokio::sync::{mpsc, oneshot};
use tokio::task::coop::consume_budget;
use tokio::time::Instant;

use super::error::check;
use super::handle::{Core, PATIENCE};
use super::keys::KeyQuery;
use super::order::Order;
use super::wire::{self, Batch, Sent, Unstamped};
use super::{Query, UserEvent};
use crate::messaging::{Received, Requests, Subscriber};
use crate::queues::fanout::{Item, Queued, Subscription};
use crate::stats::Tally;

/// An item of [`Serf::listen`](super::Serf::listen).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Incoming {
    /// An event to act on.
    Event(Arc<UserEvent>),
    /// A query. All listeners share it.
    Query(Arc<Query>),
    /// An event that must not be acted on, because it could undo later events of its sender.
    Late(Arc<UserEvent>),
    /// An event whose name or payload no mingle member could send.
    InvalidEvent(Arc<UserEvent>),
    /// A query of that kind, which has been refused.
    InvalidQuery,
}

impl Queued for Incoming {
    const MISSED: Tally = Tally::SerfMessagesMissed;
}

/// The number of events after which no further batch shares their write. All of them must fit into
/// the queue behind the state machine.
const EVENTS_AT_ONCE: usize = 256;
/// The same for the bytes of their payloads.
const BYTES_AT_ONCE: usize = 8 << 20;

/// Returns the next item if it has arrived already.
async fn ready_item<S: Stream + Unpin>(items: &mut S) -> Option<S::Item> {
    match poll_fn(|context| Poll::Ready(Pin::new(&mut *items).poll_next(context))).await {
        Poll::Ready(item) => item,
        Poll::Pending => None,
    }
}

/// The queue of batches. They can wait there for a slow disk, or for the answer of another sender.
struct Batches {
    queue: Subscriber<Batch>,
    /// The last time at which the queue was empty, so none of its batches has arrived earlier.
    since: Instant,
}

impl Batches {
    async fn next(&mut self) -> Option<Item<Received<Batch>>> {
        if let Some(item) = ready_item(&mut self.queue).await {
            return Some(item);
        }
        self.since = Instant::now();
        let item = self.queue.next().await;
        self.since = Instant::now();
        item
    }
}

type Flushes = mpsc::UnboundedReceiver<oneshot::Sender<()>>;

/// Subscribes before the task runs, so that no message arrives without a subscriber.
pub(super) fn start(core: Arc<Core>, flushes: Flushes) -> impl Future<Output = ()> {
    let (cluster, heard) = (&core.cluster, core.cluster.serf().subscribe());
    let batches = Batches { queue: cluster.subscribe(), since: Instant::now() };
    let (unstamped, queries) = (cluster.subscribe(), cluster.requests());
    let on_end = OnEnd(core);
    async move {
        let core = &on_end.0;
        // Each subscription is read to its own end, because that of requests comes first.
        tokio::join!(core.events(heard, batches, unstamped, flushes), core.queries(queries));
        drop(on_end);
    }
}

/// Ends the listeners when the task ends, even if its runtime shuts down.
struct OnEnd(Arc<Core>);

impl Drop for OnEnd {
    fn drop(&mut self) {
        self.0.incoming.close();
        self.0.keys.close();
    }
}

impl Core {
    /// The events of mingle members go to the state machine, and come back among those of Serf agents.
    async fn events(
        &self,
        mut heard: Subscription<Heard>,
        mut batches: Batches,
        mut unstamped: Subscriber<Unstamped>,
        mut flushes: Flushes,
    ) {
        let (cluster, mut order) = (&self.cluster, Order::open(&self.cluster).await);
        let done = loop {
            // Other tasks of this thread get their turn, even during a flood of events.
            consume_budget().await;
            tokio::select! {
                biased;
                Some(first) = heard.next() => self.pass_on(Some(first), &mut heard).await,
                Some(item) = unstamped.next() => {
                    let Some(Received { message, from }) = self.unless_gap(item) else { continue };
                    let sent = Sent { event: message, is_gossiped: false, may_coalesce: false };
                    self.take(vec![sent], &from, order.admits_unstamped(cluster, &from)).await;
                }
                item = batches.next() => {
                    let Some(item) = item else { return };
                    self.take_batches(item, &mut batches, &mut order, &flushes).await;
                }
                Some(done) = flushes.recv() => break done,
            }
        };
        // The node is about to stop, and a sender must not count a later event as delivered.
        drop((batches, unstamped));
        cluster.serf().call(&cluster.node, |serf, _| serf.release_events()).await;
        self.pass_on(None, &mut heard).await;
        drop(done);
        while let Some(first) = heard.next().await {
            self.pass_on(Some(first), &mut heard).await;
        }
    }

    fn unless_gap<T>(&self, item: Item<T>) -> Option<T> {
        match item {
            Item::Item(item) => Some(item),
            Item::Gap { missed } => {
                self.incoming.miss(missed);
                None
            }
        }
    }

    /// Takes the batches that are ready. They share one write to the disk.
    async fn take_batches(
        &self,
        first: Item<Received<Batch>>,
        batches: &mut Batches,
        order: &mut Order,
        flushes: &Flushes,
    ) {
        let (mut next, mut taken, mut events, mut bytes) = (Some(first), Vec::new(), 0, 0);
        while let Some(item) = next.take() {
            if let Some(Received { message, from }) = self.unless_gap(item) {
                let is_next = order.admit(&self.cluster, &from, message.stamp, batches.since).await;
                events += message.events.len().max(1);
                bytes += message.events.iter().map(|it| it.event.payload.len()).sum::<usize>();
                taken.push((message.events, from, is_next));
            }
            if events < EVENTS_AT_ONCE && bytes < BYTES_AT_ONCE {
                next = ready_item(&mut batches.queue).await;
            }
        }
        order.save(&self.cluster, || !flushes.is_empty()).await;
        for (events, from, is_next) in taken {
            self.take(events, &from, is_next).await;
        }
    }

    async fn take(&self, events: Vec<Sent>, from: &Arc<str>, is_next: bool) {
        let events = Vec::from_iter(events.into_iter().map(|sent| sent.of(from)));
        if !is_next {
            for event in events {
                self.publish(Incoming::Late(Arc::new(event))).await;
            }
            return;
        }
        let count = events.len() as u64;
        let taking = self.cluster.serf().call(&self.cluster.node, |serf, now| {
            events.into_iter().for_each(|event| serf.accept_event(now, event));
        });
        if taking.await.is_none() {
            self.incoming.miss(count);
        }
    }

    /// Passes on all items that are ready. They share one write of the clocks.
    async fn pass_on(&self, first: Option<Item<Heard>>, heard: &mut Subscription<Heard>) {
        let mut items = Vec::from_iter(first);
        while let Some(item) = ready_item(heard).await {
            items.push(item);
        }
        let clocks = items.iter().rev().find_map(|item| match item {
            Item::Item(Heard::Clocks(clocks)) => Some(*clocks),
            _ => None,
        });
        if let Some((file, clocks)) = self.cluster.serf().clock_file.as_ref().zip(clocks) {
            file.store(clocks, &self.cluster.node.shared.traffic.tallies).await;
        }
        for item in items {
            match self.unless_gap(item) {
                Some(Heard::Event(event)) if check(&event.name, &event.payload).is_err() => {
                    self.publish(Incoming::InvalidEvent(event)).await;
                }
                Some(Heard::Event(event)) => self.publish(Incoming::Event(event)).await,
                Some(Heard::Query(query)) => {
                    self.take_query(Query::of_agent(&self.cluster, query)).await;
                }
                Some(Heard::Missed(missed)) => self.incoming.miss(missed),
                Some(Heard::Clocks(_)) | None => {}
            }
        }
    }

    async fn queries(&self, mut queries: Requests<wire::Query>) {
        while let Some(call) = queries.next().await {
            self.seen_query.fetch_max(call.ltime, Ordering::Relaxed);
            self.take_query(Query::of_member(&self.cluster, call)).await;
            consume_budget().await;
        }
    }

    async fn take_query(&self, query: Query) {
        let tallies = &self.cluster.node.shared.traffic.tallies;
        if let Err(error) = check(query.name(), query.payload()) {
            let _ = query.fail(error.to_string(), Vec::new(), 0);
            self.publish(Incoming::InvalidQuery).await;
        } else if !query.name().starts_with(INTERNAL) {
            self.publish(Incoming::Query(Arc::new(query))).await;
        } else if let Some(query) = KeyQuery::of(query) {
            self.keys.publish(tallies, 0, || query);
        }
    }

    /// Waits for room, because a full queue drops its oldest item, from any sender.
    async fn publish(&self, item: Incoming) {
        let _turn = self.turn.lock().await;
        self.incoming.wait_for_room(Instant::now() + PATIENCE).await;
        let bytes = match &item {
            Incoming::Event(event) | Incoming::Late(event) | Incoming::InvalidEvent(event) => {
                event.payload.len()
            }
            Incoming::Query(query) => query.payload().len(),
            Incoming::InvalidQuery => 0,
        };
        self.incoming.publish(&self.cluster.node.shared.traffic.tallies, bytes, || item);
    }
}
