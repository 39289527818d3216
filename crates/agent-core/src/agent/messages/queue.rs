use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::notice::Notice;

/// The most KiB of notices that wait for one listener. Each notice counts as at least one.
const MAX_WAITING: usize = 2048;

/// The sender of a bounded queue of notices.
pub(super) struct QueueSender {
    sender: UnboundedSender<(Notice, OwnedSemaphorePermit)>,
    room: Arc<Semaphore>,
    missed: Arc<AtomicU64>,
}

/// The receiver of a bounded queue of notices.
pub struct QueueReceiver {
    receiver: UnboundedReceiver<(Notice, OwnedSemaphorePermit)>,
    missed: Arc<AtomicU64>,
}

/// An item of a queue.
#[derive(Debug)]
pub enum Delivery {
    Notice(Notice),
    /// The listener was too slow, so this number of notices was dropped.
    Missed(u64),
}

/// Creates a queue.
pub(super) fn queue() -> (QueueSender, QueueReceiver) {
    let (sender, receiver) = unbounded_channel();
    let (room, missed) = (Arc::new(Semaphore::new(MAX_WAITING)), Arc::<AtomicU64>::default());
    (QueueSender { sender, room, missed: Arc::clone(&missed) }, QueueReceiver { receiver, missed })
}

impl QueueSender {
    /// Appends a notice. Returns `false` if there is no room.
    pub(super) fn push(&self, notice: Notice) -> bool {
        let size = u32::try_from(1 + notice.payload().len() / 1024).unwrap_or(u32::MAX);
        let Ok(permit) = Arc::clone(&self.room).try_acquire_many_owned(size) else {
            self.miss(1);
            return false;
        };
        self.sender.send((notice, permit)).is_ok()
    }

    /// Notes that the receiver does not get this number of notices.
    pub(super) fn miss(&self, count: u64) {
        self.missed.fetch_add(count, Ordering::Relaxed);
    }

    /// Returns `true` if the receiver is gone.
    pub(super) fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}

impl QueueReceiver {
    /// Waits for the next item. Returns `None` at the end. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Delivery> {
        match self.missed.swap(0, Ordering::Relaxed) {
            0 => self.receiver.recv().await.map(|(notice, _)| Delivery::Notice(notice)),
            missed => Some(Delivery::Missed(missed)),
        }
    }
}

#[cfg(test)]
mod tests {
    use mingle::serf::UserEvent;

    use super::*;
    use crate::api::MAX_PAYLOAD;

    #[tokio::test]
    async fn a_full_queue_drops_notices_and_reports_their_number() {
        let event = |length| Notice::User(Arc::new(UserEvent::new("a", vec![0; length])));
        for (length, fit) in [(0, 2048), (1023, 2048), (1024, 1024), (MAX_PAYLOAD, 31)] {
            let (queue, mut waiting) = queue();
            let pushed = (0..fit + 5).filter(|_| queue.push(event(length))).count();
            assert_eq!(pushed, fit, "{length}");
            assert!(matches!(waiting.next().await, Some(Delivery::Missed(5))));
            assert!(matches!(waiting.next().await, Some(Delivery::Notice(_))));
            assert!(queue.push(event(length)), "there is room again");
            drop(queue);
            for _ in 0..fit {
                assert!(matches!(waiting.next().await, Some(Delivery::Notice(_))));
            }
            assert!(waiting.next().await.is_none());
        }
    }
}
