use std::collections::BTreeSet;
use std::hash::{BuildHasher, Hasher};
use std::time::Duration;

use foldhash::quality::FixedState;
use serde::{Deserialize, Serialize};

use crate::Instant;

/// Recognises repeated broadcasts, so that the application receives each one once. It remembers
/// them for at least a minute, or the last 65,536 if there are more.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SeenBroadcasts {
    /// The time when `latest` was started.
    since: Option<Instant>,
    latest: BTreeSet<u64>,
    before: BTreeSet<u64>,
}

/// `latest` replaces `before` after this time, or when it has this many entries.
const HALF: Duration = Duration::from_secs(60);
const MOST: usize = 65_536;

impl SeenBroadcasts {
    /// Returns whether a broadcast is new, and remembers it. The secret `seed` keeps peers from
    /// finding two broadcasts with the same hash, one of which would be lost.
    pub(crate) fn is_new(&mut self, origin: &str, number: u64, seed: u64, now: Instant) -> bool {
        let is_old = self.since.is_none_or(|since| now.since(since) >= HALF);
        if is_old || self.latest.len() >= MOST {
            self.before = std::mem::take(&mut self.latest);
            self.since = Some(now);
        }
        let mut hasher = FixedState::with_seed(seed).build_hasher();
        hasher.write_u64(number);
        hasher.write(origin.as_bytes());
        let print = hasher.finish();
        !self.before.contains(&print) && self.latest.insert(print)
    }
}

/// Recognises the broadcasts of one origin that [`SeenBroadcasts`] may have forgotten. A relay that
/// was paused can pass one on after any time. Origins number their broadcasts consecutively.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Horizon {
    /// The start of the present period.
    since: Instant,
    /// The highest numbers of the present period, of the one before, and of all earlier ones.
    highest: [Option<u64>; 3],
}

const PERIOD: Duration = Duration::from_secs(HALF.as_secs() / 3);

impl Horizon {
    pub(crate) const fn new(since: Instant) -> Self {
        Self { since, highest: [None; 3] }
    }

    /// Returns `false` if this broadcast or a later one has arrived long ago.
    pub(crate) fn admit(&mut self, number: u64, now: Instant) -> bool {
        let [present, before, earlier] = self.highest;
        let age = now.since(self.since);
        if age >= 2 * PERIOD {
            (self.since, self.highest) = (now, [None, None, present.or(before).or(earlier)]);
        } else if age >= PERIOD {
            (self.since, self.highest) = (now, [None, present, before.or(earlier)]);
        }
        // Each run of the origin begins at a random number.
        let covers = |highest: &u64| highest.wrapping_sub(number) < 1 << 32;
        let is_old = self.highest[2].as_ref().is_some_and(covers);
        if !self.highest.iter().flatten().any(covers) {
            self.highest[0] = Some(number);
        }
        !is_old
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broadcast_is_new_once_for_at_least_a_minute() {
        let mut seen = SeenBroadcasts::default();
        let mut is_new = |number, second| {
            seen.is_new("a", number, 7, Instant::ORIGIN + Duration::from_secs(second))
        };
        assert!(is_new(1, 10));
        assert!(!is_new(1, 10) && is_new(2, 69));
        assert!(is_new(3, 70) && !is_new(2, 129), "a minute has not passed");
        assert!(is_new(2, 400), "no broadcast is forwarded for that long");
    }

    #[test]
    fn the_memory_is_bounded() {
        let mut seen = SeenBroadcasts::default();
        for number in 0..3 * MOST as u64 {
            assert!(seen.is_new("a", number, 7, Instant::ORIGIN));
        }
        assert!(seen.latest.len() + seen.before.len() <= 2 * MOST);
        assert!(!seen.is_new("a", 3 * MOST as u64 - 1, 7, Instant::ORIGIN));
    }
}
