//! Remembers the latest events or queries, to tell new ones from copies.

use std::collections::BTreeMap;

use crate::clock::Clock;

/// The number of Lamport times that it covers (Serf's `EventBuffer` and `QueryBuffer`).
const TIMES: u64 = 512;
/// The most memory in bytes. Any number of messages can have the same time.
const MAX_BYTES: usize = 1 << 20;
/// The memory of an entry besides its content.
const OVERHEAD: usize = 64;

#[derive(Clone, Debug)]
pub(crate) struct Window<T> {
    pub(crate) clock: Clock,
    /// The messages by time, each with its memory.
    seen: BTreeMap<(u64, T), usize>,
    bytes: usize,
    /// The time before which messages may have been forgotten.
    floor: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Seen {
    Never,
    Before,
    /// It is too old to tell.
    Perhaps,
}

impl<T: Ord> Window<T> {
    pub(crate) const fn new() -> Self {
        Self { clock: Clock::new(1), seen: BTreeMap::new(), bytes: 0, floor: 0 }
    }

    /// Notes a message whose content has so many bytes.
    pub(crate) fn note(&mut self, time: u64, message: T, bytes: usize) -> Seen {
        self.clock.witness(time);
        self.floor = self.floor.max(self.clock.time().saturating_sub(TIMES));
        if time < self.floor {
            return Seen::Perhaps;
        }
        if self.seen.insert((time, message), bytes + OVERHEAD).is_some() {
            return Seen::Before;
        }
        self.bytes += bytes + OVERHEAD;
        while let Some(oldest) = self.seen.first_entry()
            && (oldest.key().0 < self.floor || self.bytes > MAX_BYTES)
        {
            self.floor = self.floor.max(oldest.key().0 + 1);
            self.bytes -= oldest.remove();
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
        let mut window = Window::new();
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
