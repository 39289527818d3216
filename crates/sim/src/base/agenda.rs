use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

/// Future events, ordered by time and then by insertion.
///
/// It is a heap, because a `BTreeMap` compiles to much more code for each type of event.
#[derive(Debug)]
pub(crate) struct Agenda<Time, Event> {
    entries: BinaryHeap<Reverse<(Time, u64, Unordered<Event>)>>,
    added: u64,
}

impl<Time: Copy + Ord, Event> Agenda<Time, Event> {
    pub(crate) fn add(&mut self, at: Time, event: Event) {
        self.entries.push(Reverse((at, self.added, Unordered(event))));
        self.added += 1;
    }

    /// Returns the number of events that were ever added.
    pub(crate) const fn added(&self) -> u64 {
        self.added
    }

    pub(crate) fn next_time(&self) -> Option<Time> {
        self.entries.peek().map(|Reverse((at, ..))| *at)
    }

    pub(crate) fn pop(&mut self) -> Option<(Time, Event)> {
        self.entries.pop().map(|Reverse((at, _, event))| (at, event.0))
    }

    /// Removes and returns the next event, if it is due by `end`.
    pub(crate) fn pop_due(&mut self, end: Time) -> Option<(Time, Event)> {
        if self.next_time()? <= end { self.pop() } else { None }
    }

    pub(crate) fn retain(&mut self, stays: impl Fn(&Event) -> bool) {
        self.entries.retain(|Reverse((.., event))| stays(&event.0));
    }
}

impl<Time: Ord, Event> Default for Agenda<Time, Event> {
    fn default() -> Self {
        Self { entries: BinaryHeap::new(), added: 0 }
    }
}

/// A value that takes no part in comparisons.
#[derive(Debug)]
struct Unordered<T>(T);

impl<T> Ord for Unordered<T> {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}

impl<T> PartialOrd for Unordered<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> PartialEq for Unordered<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Unordered<T> {}
