//! Remembers the latest events or queries, to tell new ones from copies.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use mingle_proto::Instant;

use crate::clock::Clock;

/// The number of Lamport times that it covers (Serf's `EventBuffer` and `QueryBuffer`).
pub(crate) const TIMES: u64 = 512;
/// The most memory in bytes. Any number of messages can have the same time.
const MAX_BYTES: usize = 1 << 20;
/// The memory of an entry besides its content.
const OVERHEAD: usize = 64;
/// The shortest time in which messages outside the gossip advance the clock among agents.
const SLOW_TICK: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(crate) struct Window<T> {
    pub(crate) clock: Clock,
    /// The messages by time, each with its memory, and whether it has run without its sender's name.
    seen: BTreeMap<(u64, T), (usize, bool)>,
    bytes: usize,
    /// The time before which messages may have been forgotten.
    floor: u64,
    last_tick: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Seen {
    Never,
    Before,
    /// It is too old to tell.
    Perhaps,
}

impl<T: Ord> Window<T> {
    /// Creates a window whose clock is past this time.
    pub(crate) const fn after(time: u64) -> Self {
        Self {
            clock: Clock::new(time + 1),
            seen: BTreeMap::new(),
            bytes: 0,
            floor: 0,
            last_tick: None,
        }
    }

    /// Returns the time for a message outside the gossip. An agent that does not get it keeps its clock, and
    /// the others drop its messages once they are [`TIMES`] ahead. So among agents, a burst shares one time.
    pub(crate) fn tick_aside(&mut self, now: Instant, has_agents: bool) -> u64 {
        if has_agents && self.last_tick.is_some_and(|last| now.since(last) < SLOW_TICK) {
            return self.clock.time() - 1;
        }
        self.last_tick = Some(now);
        self.clock.tick()
    }

    /// Sets whether a noted message has run, and returns what it was before.
    pub(crate) fn set_run(&mut self, time: u64, message: T, has_run: bool) -> bool {
        self.seen.get_mut(&(time, message)).is_some_and(|(_, it)| std::mem::replace(it, has_run))
    }

    /// Notes a message whose content has so many bytes.
    pub(crate) fn note(&mut self, time: u64, message: T, bytes: usize) -> Seen {
        self.clock.witness(time);
        self.floor = self.floor.max((time + 1).saturating_sub(TIMES));
        if time < self.floor {
            return Seen::Perhaps;
        }
        let Entry::Vacant(entry) = self.seen.entry((time, message)) else { return Seen::Before };
        entry.insert((bytes + OVERHEAD, false));
        self.bytes += bytes + OVERHEAD;
        while let Some(oldest) = self.seen.first_entry()
            && (oldest.key().0 < self.floor || self.bytes > MAX_BYTES)
        {
            self.floor = self.floor.max(oldest.key().0 + 1);
            self.bytes -= oldest.remove().0;
        }
        Seen::Never
    }

    /// Returns the messages with their times, the oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &(u64, T)> {
        self.seen.keys()
    }
}

#[cfg(test)]
mod tests {
    use super::Seen::{Before, Never, Perhaps};
    use super::*;

    #[test]
    fn no_message_is_new_twice_whatever_is_forgotten() {
        let mut window = Window::after(0);
        for (time, message, bytes, expected) in [
            (5, 'a', 0, Never),
            (5, 'b', 0, Never),
            (5, 'a', 0, Before),
            (516, 'a', 0, Never),
            (5, 'b', 0, Before),
            (517, 'a', MAX_BYTES / 2, Never),
            (5, 'b', 0, Perhaps),
            (518, 'a', MAX_BYTES / 2, Never),
            (517, 'a', MAX_BYTES / 2, Perhaps),
        ] {
            assert_eq!(window.note(time, message, bytes), expected, "{time} {message}");
        }
        assert_eq!(Vec::from_iter(window.iter()), [&(518, 'a')]);
    }
}
