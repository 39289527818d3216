//! Queues in which each subscriber gets every item.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_core::Stream;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::host::runtime::timeout_at;
use crate::stats::{Tallies, Tally};
use crate::sync::lock;

/// One step of a [`Subscription`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item<T> {
    /// The next item.
    Item(T),
    /// The subscriber was too slow, and the oldest items were dropped.
    Gap {
        /// The number of dropped items.
        missed: u64,
    },
}

/// Receives all items of one kind that arrive after the subscription was made.
///
/// The queue is bounded, so that a slow subscriber never delays the node. When 1024 items or 16 MiB
/// are waiting, the oldest are dropped, and [`Item::Gap`] reports their number. The subscription is
/// also a [`Stream`].
#[derive(Debug)]
pub struct Subscription<T> {
    queue: Arc<Queue<T>>,
}

impl<T> Subscription<T> {
    /// Waits for the next item. Returns `None` when the node has stopped and the queue is empty.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Item<T>> {
        poll_fn(|context| self.queue.poll_next(context)).await
    }
}

impl<T> Stream for Subscription<T> {
    type Item = Item<T>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Item<T>>> {
        self.queue.poll_next(context)
    }
}

impl<T> From<Arc<Queue<T>>> for Subscription<T> {
    fn from(queue: Arc<Queue<T>>) -> Self {
        Self { queue }
    }
}

/// An item that a subscriber can receive.
pub(crate) trait Queued: Debug + Send + 'static {
    /// Counts the items that slow subscribers missed.
    const MISSED: Tally;
}

/// An item that is made from a published `E`.
pub(crate) trait Select<E>: Queued + Sized {
    /// Converts a published item; `None` if this kind of subscriber does not receive it.
    fn select(item: &E) -> Option<Self>;
}

/// An item that a later snapshot of all members may replace.
pub(crate) trait Covered {
    /// Returns `true` if a later snapshot contains the item's effect.
    fn is_covered(&self) -> bool;
}

impl<T: Queued + Clone> Select<Self> for T {
    fn select(item: &Self) -> Option<Self> {
        Some(item.clone())
    }
}

/// The publishing side, with the queues of all subscribers that receive items made from `E`.
#[derive(Debug)]
pub(crate) struct Topic<E> {
    subscribers: Mutex<Subscribers<E>>,
    /// The time without a read after which publishers no longer wait for a subscriber.
    patience: Duration,
}

#[derive(Debug)]
struct Subscribers<E> {
    queues: Vec<Weak<dyn AnyQueue<E>>>,
    is_closed: bool,
}

/// A queue of any item type.
trait AnyQueue<E>: Debug + Send + Sync {
    fn push_selected(&self, item: &E, bytes: usize, tallies: &Tallies);
    fn is_awaited(&self, patience: Duration) -> bool;
    fn room(&self) -> &Notify;
    fn miss(&self, count: u64);
    fn close(&self);
}

impl<E, T: Select<E>> AnyQueue<E> for Queue<T> {
    fn push_selected(&self, item: &E, bytes: usize, tallies: &Tallies) {
        if let Some(item) = T::select(item) {
            tallies.add(T::MISSED, self.push(item, bytes));
        }
    }

    fn is_awaited(&self, patience: Duration) -> bool {
        self.is_awaited(patience)
    }

    fn room(&self) -> &Notify {
        &self.room
    }

    fn miss(&self, count: u64) {
        let mut state = lock(&self.state);
        state.missed = state.missed.saturating_add(count);
        wake(state);
    }

    fn close(&self) {
        self.close();
    }
}

impl<E> Topic<E> {
    pub(crate) const fn new() -> Self {
        Self::with_patience(ABANDONED)
    }

    pub(crate) const fn with_patience(patience: Duration) -> Self {
        let subscribers = Subscribers { queues: Vec::new(), is_closed: false };
        Self { subscribers: Mutex::new(subscribers), patience }
    }

    pub(crate) fn subscribe<T: Select<E>>(&self) -> Subscription<T> {
        let queue = Arc::new(Queue::new());
        self.attach(&queue);
        Subscription { queue }
    }

    /// Adds a queue that receives everything from now on.
    pub(crate) fn attach<T: Select<E>>(&self, queue: &Arc<Queue<T>>) {
        let mut subscribers = lock(&self.subscribers);
        if subscribers.is_closed {
            queue.close();
        } else {
            // A topic without items would otherwise keep every subscription that it ever had.
            subscribers.queues.retain(|queue| queue.strong_count() > 0);
            let queue: Weak<Queue<T>> = Arc::downgrade(queue);
            subscribers.queues.push(queue);
        }
    }

    /// Adds an item of this size to every queue. Without subscribers, it returns `false` and does
    /// not create the item.
    pub(crate) fn publish(
        &self,
        tallies: &Tallies,
        bytes: usize,
        item: impl FnOnce() -> E,
    ) -> bool {
        let mut subscribers = lock(&self.subscribers);
        subscribers.queues.retain(|queue| queue.strong_count() > 0);
        if subscribers.queues.is_empty() {
            return false;
        }
        let item = item();
        for queue in subscribers.queues.iter().filter_map(Weak::upgrade) {
            queue.push_selected(&item, bytes, tallies);
        }
        true
    }

    /// Gives all subscribers a gap, for items that were lost before they came here.
    pub(crate) fn miss(&self, count: u64) {
        lock(&self.subscribers)
            .queues
            .iter()
            .filter_map(Weak::upgrade)
            .for_each(|it| it.miss(count));
    }

    /// Returns `true` if there are subscribers.
    pub(crate) fn has_subscribers(&self) -> bool {
        lock(&self.subscribers).queues.iter().any(|queue| queue.strong_count() > 0)
    }

    /// Returns `true` if [`Topic::wait_for_room`] would wait.
    pub(crate) fn is_full(&self) -> bool {
        self.full().is_some()
    }

    /// Waits until every queue has room for one more item, but not longer than `until`.
    pub(crate) async fn wait_for_room(&self, until: Instant) {
        while let Some(full) = self.full() {
            let room = full.room().notified();
            if full.is_awaited(self.patience) && timeout_at(until, room).await.is_err() {
                return;
            }
        }
    }

    fn full(&self) -> Option<Arc<dyn AnyQueue<E>>> {
        let subscribers = lock(&self.subscribers);
        subscribers
            .queues
            .iter()
            .filter_map(Weak::upgrade)
            .find(|queue| queue.is_awaited(self.patience))
    }

    /// Ends all subscriptions after the items that are still waiting.
    pub(crate) fn close(&self) {
        let mut subscribers = lock(&self.subscribers);
        subscribers.is_closed = true;
        for queue in subscribers.queues.drain(..).filter_map(|queue| queue.upgrade()) {
            queue.close();
        }
    }
}

const MAX_ITEMS: usize = 1024;
const MAX_BYTES: usize = 16 << 20;
/// The default of [`Topic::patience`].
const ABANDONED: Duration = Duration::from_secs(10);
/// The capacity that an empty queue keeps.
const MIN_CAPACITY: usize = 4;

/// A bounded queue with one reader. When it is full, the oldest items are dropped.
#[derive(Debug)]
pub(crate) struct Queue<T> {
    state: Mutex<QueueState<T>>,
    /// Notified when a full queue has room again.
    room: Notify,
}

#[derive(Debug)]
struct QueueState<T> {
    items: VecDeque<(T, usize)>,
    bytes: usize,
    missed: u64,
    is_closed: bool,
    last_read: Instant,
    reader: Option<Waker>,
}

impl<T> QueueState<T> {
    fn is_full(&self) -> bool {
        self.items.len() >= MAX_ITEMS || self.bytes >= MAX_BYTES
    }
}

impl<T> Queue<T> {
    pub(crate) fn new() -> Self {
        let state = QueueState {
            items: VecDeque::new(),
            bytes: 0,
            missed: 0,
            is_closed: false,
            last_read: Instant::now(),
            reader: None,
        };
        Self { state: Mutex::new(state), room: Notify::new() }
    }

    /// Adds an item, and returns the number of older ones dropped for it. An item of any size fits
    /// unless the queue is full, because publishers wait only for a full queue.
    pub(crate) fn push(&self, item: T, bytes: usize) -> usize {
        let mut state = lock(&self.state);
        if state.reader.is_some() {
            // A burst can fill the queue before a reader that has waited for long gets its turn.
            state.last_read = Instant::now();
        }
        let mut dropped = 0;
        while state.is_full() {
            let Some((_, bytes)) = state.items.pop_front() else { break };
            state.bytes -= bytes;
            dropped += 1;
        }
        state.items.push_back((item, bytes));
        state.bytes += bytes;
        state.missed = state.missed.saturating_add(dropped as u64);
        wake(state);
        dropped
    }

    /// Returns `true` if the next item would push out another one, and waiting may help. Publishers
    /// do not wait for a subscriber that does not read at all.
    fn is_awaited(&self, patience: Duration) -> bool {
        let state = lock(&self.state);
        state.is_full() && state.last_read.elapsed() < patience
    }

    pub(crate) fn poll_next(&self, context: &mut Context<'_>) -> Poll<Option<Item<T>>> {
        let mut state = lock(&self.state);
        state.last_read = Instant::now();
        if state.missed > 0 {
            return Poll::Ready(Some(Item::Gap { missed: std::mem::take(&mut state.missed) }));
        }
        if let Some((item, bytes)) = state.items.pop_front() {
            state.bytes -= bytes;
            // Waking publishers at every item would cost more than letting them add many at once.
            if state.items.len() <= MAX_ITEMS / 2 {
                self.room.notify_waiters();
            }
            return Poll::Ready(Some(Item::Item(item)));
        }
        if state.is_closed {
            return Poll::Ready(None);
        }
        state.items.shrink_to(MIN_CAPACITY);
        state.reader = Some(context.waker().clone());
        Poll::Pending
    }

    /// Removes the items for which `is_covered` returns `true`. Returns their number, and the number
    /// of items that were dropped before and not reported yet.
    pub(crate) fn discard(&self, is_covered: impl Fn(&T) -> bool) -> (usize, u64) {
        let QueueState { items, bytes, missed, .. } = &mut *lock(&self.state);
        let before = items.len();
        items.retain(|(item, _)| !is_covered(item));
        *bytes = items.iter().map(|(_, bytes)| bytes).sum();
        (before - items.len(), std::mem::take(missed))
    }

    /// Returns `true` if several items are waiting, and have more than this size.
    pub(crate) fn exceeds(&self, bytes: usize) -> bool {
        let state = lock(&self.state);
        state.items.len() > 1 && state.bytes > bytes
    }

    /// Drops all waiting items, so that the reader gets a gap.
    pub(crate) fn drop_all(&self) {
        let mut state = lock(&self.state);
        state.missed += std::mem::take(&mut state.items).len() as u64;
        state.bytes = 0;
    }

    pub(crate) fn close(&self) {
        let mut state = lock(&self.state);
        state.is_closed = true;
        wake(state);
    }
}

/// Wakes the reader after the lock is released.
fn wake<T>(mut state: MutexGuard<'_, QueueState<T>>) {
    let reader = state.reader.take();
    drop(state);
    if let Some(reader) = reader {
        reader.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Queued for usize {
        const MISSED: Tally = Tally::MessagesMissed;
    }

    /// Publishes these numbers, each with this size, and returns how many items were dropped.
    fn publish(
        topic: &Topic<usize>,
        bytes: usize,
        numbers: impl IntoIterator<Item = usize>,
    ) -> u64 {
        let tallies = Tallies::new();
        for number in numbers {
            topic.publish(&tallies, bytes, || number);
        }
        tallies.get(Tally::MessagesMissed)
    }

    #[tokio::test]
    async fn a_full_queue_drops_the_oldest_items_and_reports_a_gap() {
        let topic = Topic::new();
        let mut subscription = topic.subscribe::<usize>();
        assert_eq!(publish(&topic, 0, 0..MAX_ITEMS + 3), 3);
        assert_eq!(subscription.next().await, Some(Item::Gap { missed: 3 }));
        assert_eq!(subscription.next().await, Some(Item::Item(3)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_subscriber_that_does_not_read_is_not_waited_for() {
        let topic = Topic::new();
        let mut subscription = topic.subscribe::<usize>();
        publish(&topic, 0, 0..MAX_ITEMS);
        let waited = async || {
            let start = Instant::now();
            topic.wait_for_room(start + Duration::from_secs(1)).await;
            start.elapsed().as_secs()
        };
        let mut waits = Vec::new();
        for _ in 0..12 {
            waits.push(waited().await);
        }
        assert_eq!(waits, [1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 0, 0]);
        subscription.next().await;
        publish(&topic, 0, [0]);
        assert_eq!(waited().await, 1, "it reads again");
    }

    #[tokio::test(start_paused = true)]
    async fn a_subscriber_that_has_waited_for_long_counts_as_reading() {
        let topic = Topic::new();
        let mut subscription = topic.subscribe::<usize>();
        tokio::time::timeout(2 * ABANDONED, subscription.next()).await.unwrap_err();
        publish(&topic, 0, 0..MAX_ITEMS);
        assert!(topic.is_full());
    }

    #[tokio::test]
    async fn bytes_are_bounded_but_one_item_always_fits() {
        let topic = Topic::new();
        let mut subscription = topic.subscribe::<usize>();
        assert_eq!(publish(&topic, MAX_BYTES, [1]), 0);
        assert_eq!(publish(&topic, MAX_BYTES * 2, [2]), 1);
        topic.close();
        assert_eq!(subscription.next().await, Some(Item::Gap { missed: 1 }));
        assert_eq!(subscription.next().await, Some(Item::Item(2)));
        assert_eq!(subscription.next().await, None);
        assert_eq!(topic.subscribe::<usize>().next().await, None);
        assert!(!topic.publish(&Tallies::new(), 0, || 3));
    }

    #[tokio::test]
    async fn a_waiting_reader_is_woken_by_an_item_and_by_the_end() {
        let topic = Arc::new(Topic::new());
        let mut subscription = topic.subscribe::<usize>();
        let reader = tokio::spawn(async move {
            let mut items = Vec::new();
            while let Some(item) = subscription.next().await {
                items.push(item);
            }
            items
        });
        tokio::task::yield_now().await;
        publish(&topic, 0, [1]);
        tokio::task::yield_now().await;
        topic.close();
        assert_eq!(reader.await.unwrap(), [Item::Item(1)]);
    }
}
