//! Holds back the events that may be coalesced, so that only the latest of a burst runs handlers.

use std::collections::BTreeMap;
use std::time::Duration;

use mingle_proto::Instant;

use crate::heard::UserEvent;

/// A burst ends after this time without an event, or [`PERIOD`] after its beginning, as in Serf's agent.
pub(crate) const QUIET: Duration = Duration::from_secs(1);
pub(crate) const PERIOD: Duration = Duration::from_secs(3);
/// The number of held events at which the burst ends early.
const MAX_HELD: usize = 256;

#[derive(Clone, Debug, Default)]
pub(crate) struct Coalescer {
    /// The events of each name that have the highest Lamport time.
    held: BTreeMap<String, Vec<UserEvent>>,
    count: usize,
    /// The latest end of the burst, and its end if no further event comes.
    ends: Option<(Instant, Instant)>,
    /// The number of events that later ones have replaced.
    pub(crate) replaced: u64,
}

impl Coalescer {
    pub(crate) fn hold(&mut self, now: Instant, event: UserEvent) {
        let same = self.held.entry(event.name.clone()).or_default();
        let before = same.len();
        // The events of a mingle member come in order, whatever their times are.
        same.retain(|it| it.from.is_none() || it.from != event.from);
        same.push(event);
        let latest = same.iter().map(|it| it.time).max();
        same.retain(|it| Some(it.time) == latest);
        self.replaced += (before + 1 - same.len()) as u64;
        self.count = self.count + same.len() - before;
        let last = self.ends.map_or(now + PERIOD, |(last, _)| last);
        self.ends = Some((last, if self.count < MAX_HELD { last.min(now + QUIET) } else { now }));
    }

    pub(crate) fn due(&self) -> Option<Instant> {
        self.ends.map(|(_, due)| due)
    }

    /// Ends the burst, and returns its events in the order of their times.
    pub(crate) fn release(&mut self) -> Vec<UserEvent> {
        let mut events = Vec::from_iter(std::mem::take(&mut self.held).into_values().flatten());
        events.sort_by_key(|event| event.time);
        (self.count, self.ends) = (0, None);
        events
    }
}
