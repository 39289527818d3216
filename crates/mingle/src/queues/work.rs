//! Queues whose items go to one subscriber each.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};

use crate::sync::lock;

/// The queues by name. A queue exists as long as it has subscribers.
#[derive(Debug)]
pub(crate) struct Lines<T>(Mutex<Table<T>>);

#[derive(Debug)]
struct Table<T> {
    lines: BTreeMap<Arc<str>, Weak<Line<T>>>,
    /// The number of the last subscriber.
    last_reader: u64,
    is_closed: bool,
}

impl<T> Default for Lines<T> {
    fn default() -> Self {
        Self(Mutex::new(Table { lines: BTreeMap::new(), last_reader: 0, is_closed: false }))
    }
}

/// A queue that several subscribers share. If the last one is dropped, so are the items.
#[derive(Debug)]
pub(crate) struct Line<T>(Mutex<State<T>>);

#[derive(Debug)]
struct State<T> {
    items: VecDeque<T>,
    /// The subscribers that wait, by their numbers.
    readers: BTreeMap<u64, Waker>,
    is_closed: bool,
}

impl<T> Lines<T> {
    /// Subscribes to a name.
    pub(crate) fn subscribe(&self, name: &str) -> Reader<T> {
        let mut table = lock(&self.0);
        table.lines.retain(|_, line| line.strong_count() > 0);
        let line = table.lines.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let is_closed = table.is_closed;
            let state = State { items: VecDeque::new(), readers: BTreeMap::new(), is_closed };
            let line = Arc::new(Line(Mutex::new(state)));
            table.lines.insert(name.into(), Arc::downgrade(&line));
            line
        });
        table.last_reader += 1;
        Reader { line, number: table.last_reader }
    }

    /// Returns the queue of a name that has subscribers.
    pub(crate) fn get(&self, name: &str) -> Option<Arc<Line<T>>> {
        lock(&self.0).lines.get(name).and_then(Weak::upgrade)
    }

    /// Ends all subscriptions, and drops the items that nobody has taken.
    pub(crate) fn close(&self) {
        let mut table = lock(&self.0);
        table.is_closed = true;
        let lines = std::mem::take(&mut table.lines);
        drop(table);
        for line in lines.values().filter_map(Weak::upgrade) {
            let mut items = VecDeque::new();
            line.change(|state| {
                state.is_closed = true;
                items = std::mem::take(&mut state.items);
            });
        }
    }
}

impl<T> Line<T> {
    pub(crate) fn push(&self, item: T) {
        self.change(|state| state.items.push_back(item));
    }

    /// Returns the number of items that nobody has taken.
    pub(crate) fn len(&self) -> usize {
        lock(&self.0).items.len()
    }

    fn change(&self, change: impl FnOnce(&mut State<T>)) {
        let mut state = lock(&self.0);
        change(&mut state);
        let readers = std::mem::take(&mut state.readers);
        drop(state);
        readers.into_values().for_each(Waker::wake);
    }
}

/// One subscriber of a queue.
#[derive(Debug)]
pub(crate) struct Reader<T> {
    line: Arc<Line<T>>,
    number: u64,
}

impl<T> Reader<T> {
    /// Returns the next item, or `None` at the end. Dropping the future loses nothing.
    pub(crate) async fn next(&self) -> Option<T> {
        poll_fn(|context| self.poll_next(context)).await
    }

    pub(crate) fn poll_next(&self, context: &mut Context<'_>) -> Poll<Option<T>> {
        let mut state = lock(&self.line.0);
        if let Some(item) = state.items.pop_front() {
            return Poll::Ready(Some(item));
        }
        if state.is_closed {
            return Poll::Ready(None);
        }
        state.readers.insert(self.number, context.waker().clone());
        Poll::Pending
    }
}

impl<T> Drop for Reader<T> {
    /// Removes the waker, which would keep the subscriber's task in memory until the next item.
    fn drop(&mut self) {
        lock(&self.line.0).readers.remove(&self.number);
    }
}
