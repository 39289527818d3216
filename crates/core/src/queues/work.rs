//! Queues whose items go to one subscriber each.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};

use crate::sync::lock;

/// The queues by name. A queue exists as long as it has subscribers.
#[derive(Debug)]
pub(crate) struct WorkQueues<T>(Mutex<Table<T>>);

#[derive(Debug)]
struct Table<T> {
    queues: BTreeMap<Arc<str>, Weak<WorkQueue<T>>>,
    /// The number of the last subscriber.
    last_consumer: u64,
    /// Selects the names that take no more items.
    is_closed: fn(&str) -> bool,
    /// `true` once all names are closed.
    has_ended: bool,
}

impl<T> Default for WorkQueues<T> {
    fn default() -> Self {
        Self(Mutex::new(Table {
            queues: BTreeMap::new(),
            last_consumer: 0,
            is_closed: |_| false,
            has_ended: false,
        }))
    }
}

/// A queue that several subscribers share. If the last one is dropped, so are the items.
#[derive(Debug)]
pub(crate) struct WorkQueue<T>(Mutex<State<T>>);

#[derive(Debug)]
struct State<T> {
    items: VecDeque<T>,
    /// The subscribers that wait, by their numbers.
    consumers: BTreeMap<u64, Waker>,
    is_closed: bool,
}

impl<T> WorkQueues<T> {
    /// Subscribes to a name.
    pub(crate) fn subscribe(&self, name: &str) -> Consumer<T> {
        let mut table = lock(&self.0);
        table.queues.retain(|_, queue| queue.strong_count() > 0);
        let queue = table.queues.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let is_closed = table.has_ended || (table.is_closed)(name);
            let state = State { items: VecDeque::new(), consumers: BTreeMap::new(), is_closed };
            let queue = Arc::new(WorkQueue(Mutex::new(state)));
            if !is_closed {
                table.queues.insert(name.into(), Arc::downgrade(&queue));
            }
            queue
        });
        table.last_consumer += 1;
        Consumer { queue, number: table.last_consumer }
    }

    /// Returns the queue of a name that has subscribers.
    pub(crate) fn get(&self, name: &str) -> Option<Arc<WorkQueue<T>>> {
        lock(&self.0).queues.get(name).and_then(Weak::upgrade)
    }

    /// Ends all subscriptions, and drops the items that nobody has taken.
    pub(crate) fn close(&self) {
        lock(&self.0).has_ended = true;
        self.close_where(|_| true);
    }

    /// Closes only the names that `is_closed` selects.
    pub(crate) fn close_where(&self, is_closed: fn(&str) -> bool) {
        let mut table = lock(&self.0);
        table.is_closed = is_closed;
        let (queues, open): (BTreeMap<_, _>, _) =
            std::mem::take(&mut table.queues).into_iter().partition(|(name, _)| is_closed(name));
        table.queues = open;
        drop(table);
        for queue in queues.values().filter_map(Weak::upgrade) {
            let mut items = VecDeque::new();
            queue.change(|state| {
                state.is_closed = true;
                items = std::mem::take(&mut state.items);
            });
        }
    }
}

impl<T> WorkQueue<T> {
    pub(crate) fn push(&self, item: T) {
        // The item of a closed queue is dropped outside of the lock.
        let mut item = Some(item);
        self.change(|state| state.items.extend(item.take_if(|_| !state.is_closed)));
    }

    /// Returns the number of items that nobody has taken.
    pub(crate) fn len(&self) -> usize {
        lock(&self.0).items.len()
    }

    fn change(&self, change: impl FnOnce(&mut State<T>)) {
        let mut state = lock(&self.0);
        change(&mut state);
        let consumers = std::mem::take(&mut state.consumers);
        drop(state);
        consumers.into_values().for_each(Waker::wake);
    }
}

/// One subscriber of a queue.
#[derive(Debug)]
pub(crate) struct Consumer<T> {
    queue: Arc<WorkQueue<T>>,
    number: u64,
}

impl<T> Consumer<T> {
    /// Returns the next item, or `None` at the end. Dropping the future loses nothing.
    pub(crate) async fn next(&self) -> Option<T> {
        poll_fn(|context| self.poll_next(context)).await
    }

    pub(crate) fn poll_next(&self, context: &mut Context<'_>) -> Poll<Option<T>> {
        let mut state = lock(&self.queue.0);
        if let Some(item) = state.items.pop_front() {
            return Poll::Ready(Some(item));
        }
        if state.is_closed {
            return Poll::Ready(None);
        }
        state.consumers.insert(self.number, context.waker().clone());
        Poll::Pending
    }
}

impl<T> Drop for Consumer<T> {
    /// Removes the waker, which would keep the subscriber's task in memory until the next item.
    fn drop(&mut self) {
        lock(&self.queue.0).consumers.remove(&self.number);
    }
}
