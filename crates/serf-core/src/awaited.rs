//! Keeps the events of mingle nodes that have come through Serf's gossip, until their senders' copies come.

use std::collections::VecDeque;
use std::time::Duration;

use mingle_proto::Instant;

use crate::heard::UserEvent;

/// A sender gives up after 10 s. It sends nothing to a member that it takes for dead, or does not know yet.
const PATIENCE: Duration = Duration::from_secs(15);
/// The most events that wait. Further ones end the wait of the oldest.
pub(crate) const MAX_WAITING: usize = 2048;

#[derive(Clone, Debug, Default)]
pub(crate) struct Awaited(VecDeque<(Instant, UserEvent)>);

impl Awaited {
    pub(crate) fn hold(&mut self, now: Instant, event: UserEvent) {
        self.0.push_back((now + PATIENCE, event));
    }

    /// Drops the event of which this is the sender's copy.
    pub(crate) fn cancel(&mut self, copy: &UserEvent) {
        self.0.retain(|(_, it)| {
            it.time != copy.time || it.name != copy.name || it.payload != copy.payload
        });
    }

    pub(crate) fn due(&self) -> Option<Instant> {
        self.0.front().map(|(due, _)| *due)
    }

    /// Returns the next event that must run without its sender.
    pub(crate) fn overdue(&mut self, now: Instant) -> Option<UserEvent> {
        let is_full = self.0.len() > MAX_WAITING;
        self.0.front().filter(|(due, _)| is_full || *due <= now)?;
        self.0.pop_front().map(|(_, event)| event)
    }
}
