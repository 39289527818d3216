//! The subscribers to the changes of a replica.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::Instant;

use super::Change;
use crate::queues::fanout::Queue;

#[derive(Debug, Default)]
pub(super) struct Watchers(Vec<Watcher>);

#[derive(Debug)]
struct Watcher {
    prefix: String,
    queue: Weak<Queue<Change>>,
    /// The bytes that may wait for longer than [`BURST`].
    backlog: usize,
    /// The time since which more than that is waiting.
    late_since: Option<Instant>,
}

/// The time that a reader has for a burst. One delta can bring many changes at once.
const BURST: Duration = Duration::from_secs(1);

impl Watchers {
    pub(super) fn add(&mut self, prefix: &str, queue: &Arc<Queue<Change>>, backlog: usize) {
        let (prefix, queue) = (prefix.to_owned(), Arc::downgrade(queue));
        self.0.retain(|watcher| watcher.queue.strong_count() > 0);
        self.0.push(Watcher { prefix, queue, backlog, late_since: None });
    }

    pub(super) fn publish(&self, changes: &[Change]) {
        for Watcher { prefix, queue, .. } in &self.0 {
            let Some(queue) = queue.upgrade() else { continue };
            for change in changes.iter().filter(|change| change.item().key.starts_with(prefix)) {
                queue.push(change.clone(), change.item().size());
            }
        }
    }

    /// Forgets the readers that are gone, and empties the queues of those that are too slow.
    pub(super) fn tidy(&mut self, now: Instant) {
        self.0.retain_mut(|watcher| {
            let Some(queue) = watcher.queue.upgrade() else { return false };
            let is_late = queue.exceeds(watcher.backlog);
            watcher.late_since = is_late.then(|| watcher.late_since.unwrap_or(now));
            if watcher.late_since.take_if(|since| now - *since > BURST).is_some() {
                queue.drop_all();
            }
            true
        });
    }

    pub(super) fn close(&mut self) {
        self.0.drain(..).filter_map(|it| it.queue.upgrade()).for_each(|queue| queue.close());
    }
}
