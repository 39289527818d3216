//! The notices that wait for one listener.
//!
//! Senders share the room and the listener's time, so that one sender's flood neither drops nor holds up
//! the notices of others. The notices of one sender always stay in order.

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::sync::{Arc, Mutex};

use mingle::sync::lock;
use tokio::sync::Notify;

use super::notice::{Notice, Origin};

/// The most KiB of notices that wait for one listener. Each notice counts as at least one.
const MAX_WAITING: usize = 2048;
/// The most waiting notices that are delivered in the order of arrival. With more, senders take turns.
const MAX_IN_ORDER: usize = 16;

/// The sender of a bounded queue of notices.
pub(super) struct QueueSender(Arc<Shared>);

/// The receiver of a bounded queue of notices.
pub struct QueueReceiver(Arc<Shared>);

/// An item of a queue.
#[derive(Debug)]
pub enum Delivery {
    Notice(Notice),
    /// The listener was too slow, so this number of notices was dropped.
    Missed(u64),
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    lanes: BTreeMap<Origin, Lane>,
    count: usize,
    size: usize,
    /// Advances with each arrival and each delivery.
    clock: u64,
    missed: u64,
    /// `true` once either end is gone.
    is_closed: bool,
}

/// The notices of one sender. It is never empty.
#[derive(Default)]
struct Lane {
    /// Each notice with the time of its arrival, the oldest first.
    notices: VecDeque<(u64, Notice)>,
    size: usize,
    size_by_name: BTreeMap<String, usize>,
    /// The time since which it has waited for its turn.
    since: u64,
}

/// Creates a queue.
pub(super) fn queue() -> (QueueSender, QueueReceiver) {
    let shared = Arc::<Shared>::default();
    (QueueSender(Arc::clone(&shared)), QueueReceiver(shared))
}

fn size(notice: &Notice) -> usize {
    1 + notice.payload().len() / 1024
}

fn name(notice: &Notice) -> &str {
    notice.name().unwrap_or(notice.kind())
}

impl State {
    fn push(&mut self, notice: Notice) {
        let (size, since) = (size(&notice), self.clock);
        let new = || Lane { since, ..Lane::default() };
        let lane = self.lanes.entry(notice.origin()).or_insert_with(new);
        *lane.size_by_name.entry(name(&notice).to_owned()).or_default() += size;
        lane.size += size;
        lane.notices.push_back((since, notice));
        (self.count, self.size, self.clock) = (self.count + 1, self.size + size, since + 1);
    }

    fn pop(&mut self) -> Option<Notice> {
        let takes_turns = self.count > MAX_IN_ORDER;
        let place = |lane: &Lane| if takes_turns { lane.since } else { lane.notices[0].0 };
        let (origin, lane) = self.lanes.iter_mut().min_by_key(|(_, lane)| place(lane))?;
        (lane.since, self.clock) = (self.clock, self.clock + 1);
        let origin = origin.clone();
        self.remove(&origin, 0)
    }

    /// Removes the newest notice with the name that takes the most room of the largest sender.
    fn evict(&mut self) -> Option<Notice> {
        let newest = |lane: &Lane| lane.notices.back().map(|(arrival, _)| *arrival);
        let (origin, lane) = self.lanes.iter().max_by_key(|(_, lane)| (lane.size, newest(lane)))?;
        let most = lane.size_by_name.values().max();
        let is_largest = |(_, notice): &(_, Notice)| lane.size_by_name.get(name(notice)) == most;
        let (origin, index) = (origin.clone(), lane.notices.iter().rposition(is_largest)?);
        self.missed += 1;
        self.remove(&origin, index)
    }

    fn remove(&mut self, origin: &Origin, index: usize) -> Option<Notice> {
        let lane = self.lanes.get_mut(origin)?;
        let (_, notice) = lane.notices.remove(index)?;
        let (size, of_name) = (size(&notice), lane.size_by_name.get_mut(name(&notice))?);
        *of_name -= size;
        if *of_name == 0 {
            lane.size_by_name.remove(name(&notice));
        }
        lane.size -= size;
        if lane.notices.is_empty() {
            self.lanes.remove(origin);
        }
        (self.count, self.size) = (self.count - 1, self.size - size);
        Some(notice)
    }
}

impl QueueSender {
    /// Appends a notice. Returns those that were dropped for lack of room, which may include this one.
    pub(super) fn push(&self, notice: Notice) -> Vec<Notice> {
        let (mut state, mut dropped) = (lock(&self.0.state), Vec::new());
        if state.is_closed {
            return dropped;
        }
        state.push(notice);
        while state.size > MAX_WAITING
            && let Some(notice) = state.evict()
        {
            dropped.push(notice);
        }
        self.0.changed.notify_one();
        dropped
    }

    /// Notes that the receiver does not get this number of notices.
    pub(super) fn miss(&self, count: u64) {
        let mut state = lock(&self.0.state);
        state.missed = state.missed.saturating_add(count);
        self.0.changed.notify_one();
    }

    /// Returns `true` if the receiver is gone.
    pub(super) fn is_closed(&self) -> bool {
        lock(&self.0.state).is_closed
    }
}

impl Drop for QueueSender {
    fn drop(&mut self) {
        lock(&self.0.state).is_closed = true;
        self.0.changed.notify_one();
    }
}

impl QueueReceiver {
    /// Waits for the next item. Returns `None` at the end. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Delivery> {
        // Other tasks of this thread get their turn, even if the queue is never empty.
        tokio::task::coop::consume_budget().await;
        loop {
            {
                let mut state = lock(&self.0.state);
                if state.missed > 0 {
                    return Some(Delivery::Missed(take(&mut state.missed)));
                } else if let Some(notice) = state.pop() {
                    return Some(Delivery::Notice(notice));
                } else if state.is_closed {
                    return None;
                }
            }
            self.0.changed.notified().await;
        }
    }
}

impl Drop for QueueReceiver {
    fn drop(&mut self) {
        // The senders of waiting queries learn at once that no response will come.
        let closed = State { is_closed: true, ..State::default() };
        let waiting = std::mem::replace(&mut *lock(&self.0.state), closed);
        drop(waiting);
    }
}

#[cfg(test)]
mod tests {
    use mingle::serf::UserEvent;

    use super::*;
    use crate::api::MAX_PAYLOAD;

    fn event(from: &str, name: &str, length: usize) -> Notice {
        let mut event = UserEvent::new(name, vec![0; length]);
        event.from = Some(from.into());
        Notice::User(Arc::new(event))
    }

    /// Returns the names of all notices, in the order of delivery.
    async fn drain(queue: QueueSender, mut waiting: QueueReceiver) -> Vec<String> {
        drop(queue);
        let mut names = Vec::new();
        while let Some(delivery) = waiting.next().await {
            if let Delivery::Notice(notice) = delivery {
                names.push(name(&notice).to_owned());
            }
        }
        names
    }

    #[tokio::test]
    async fn a_full_queue_drops_notices_and_reports_their_number() {
        let event = |length| event("a", "a", length);
        for (length, fit) in [(0, 2048), (1023, 2048), (1024, 1024), (MAX_PAYLOAD, 31)] {
            let (queue, mut waiting) = queue();
            let pushed = (0..fit + 5).filter(|_| queue.push(event(length)).is_empty()).count();
            assert_eq!(pushed, fit, "{length}");
            assert!(matches!(waiting.next().await, Some(Delivery::Missed(5))));
            assert!(matches!(waiting.next().await, Some(Delivery::Notice(_))));
            assert!(queue.push(event(length)).is_empty(), "there is room again");
            assert_eq!(drain(queue, waiting).await.len(), fit);
        }
    }

    #[tokio::test]
    async fn floods_neither_drop_nor_hold_up_the_events_of_another_sender() {
        let (queue, waiting) = queue();
        let flood = || {
            for number in 0..MAX_WAITING {
                queue.push(event("b", &format!("unique-{number}"), 0));
                queue.push(event("c", "report", 0));
            }
        };
        flood();
        queue.push(event("a", "deploy", MAX_PAYLOAD));
        queue.push(event("a", "restart", 0));
        flood();
        let names = drain(queue, waiting).await;
        assert_eq!(names[..6], ["unique-0", "report", "deploy", "unique-1", "report", "restart"]);
    }

    #[tokio::test]
    async fn a_flood_drops_no_other_event_of_its_sender_and_none_overtakes() {
        let (queue, waiting) = queue();
        let flood = || (0..MAX_WAITING).for_each(|_| drop(queue.push(event("a", "report", 0))));
        queue.push(event("a", "first", 0));
        flood();
        let dropped = queue.push(event("a", "deploy", 1024));
        assert_eq!(Vec::from_iter(dropped.iter().map(name)), ["report"; 2]);
        flood();
        let mut names = drain(queue, waiting).await;
        names.dedup();
        assert_eq!(names, ["first", "report", "deploy"]);
    }

    #[tokio::test]
    async fn a_short_queue_keeps_the_order_of_arrival() {
        let (queue, waiting) = queue();
        for (from, name) in [("b", "1"), ("b", "2"), ("a", "3"), ("b", "4")] {
            queue.push(event(from, name, 0));
        }
        assert_eq!(drain(queue, waiting).await, ["1", "2", "3", "4"]);
    }
}
