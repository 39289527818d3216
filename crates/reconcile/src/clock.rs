//! The hybrid logical clock (Kulkarni et al., 2014), which orders concurrent writes.

use std::collections::VecDeque;
use std::time::Duration;

use mingle_proto::Instant;

/// The largest difference between wall clocks that counts as correct.
pub const MAX_DRIFT: Duration = Duration::from_millis(DRIFT);
const DRIFT: u64 = 60_000;
const MAX_MILLIS: u64 = (1 << 48) - 1;

/// The time on both clocks of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Now {
    /// The monotonic clock, for timeouts and expiry.
    pub instant: Instant,
    /// The wall clock, in milliseconds since 1970. It may jump.
    pub wall: u64,
}

impl Now {
    /// The time at which both clocks start.
    pub const ORIGIN: Self = Self { instant: Instant::ORIGIN, wall: 0 };

    /// Combines the readings of both clocks.
    #[must_use]
    pub fn new(instant: Instant, wall: u64) -> Self {
        Self { instant, wall: wall.min(MAX_MILLIS) }
    }

    /// Returns the time of an expiry in this many milliseconds. It is a whole millisecond, so that a
    /// file with such times shows exactly which items had expired.
    pub(crate) fn after(self, millis: u64) -> Instant {
        Instant::from_millis(self.instant.as_nanos() / 1_000_000) + Duration::from_millis(millis)
    }
}

/// The time of a write: 48 bits of milliseconds since 1970, and 16 bits of a counter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp(pub(crate) u64);

impl Stamp {
    pub(crate) const fn at(millis: u64) -> Self {
        Self(millis << 16)
    }

    /// Returns the milliseconds since 1970.
    #[must_use]
    pub const fn millis(self) -> u64 {
        self.0 >> 16
    }

    /// Returns `true` if a correct clock cannot have produced the stamp by this time.
    pub(crate) const fn is_ahead_of(self, time: u64) -> bool {
        self.millis() > time + DRIFT
    }
}

/// Creates stamps. If the wall clock differs from those of most peers, it uses their time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clock {
    last: Stamp,
    /// The last reading of each peer's wall clock, with the time of its arrival.
    readings: VecDeque<(u64, Now)>,
}

const MAX_READINGS: usize = 8;
/// The age at which a reading is ignored, because the peer may be gone.
const MAX_AGE: Duration = Duration::from_secs(60);

impl Clock {
    pub(crate) fn compare(&mut self, peer: u64, reading: Now) {
        self.readings.retain(|&(other, _)| other != peer);
        self.readings.push_front((peer, reading));
        self.readings.truncate(MAX_READINGS);
    }

    /// Returns the present time on this node's clock and on those of its peers.
    fn times(&self, now: Now) -> impl Iterator<Item = u64> {
        let theirs = self.readings.iter().filter_map(move |(_, reading)| {
            let age = now.instant.since(reading.instant);
            (age < MAX_AGE).then(|| reading.wall + millis(age))
        });
        theirs.chain([now.wall])
    }

    /// Returns the time on the clock that is furthest ahead.
    pub(crate) fn latest_time(&self, now: Now) -> u64 {
        self.times(now).fold(0, u64::max).min(MAX_MILLIS)
    }

    /// Returns `true` if most clocks, and at least two, agree on the time.
    pub(crate) fn is_confirmed(&self, now: Now) -> bool {
        let time = self.time(now);
        let agreeing = self.times(now).filter(|other| other.abs_diff(time) <= DRIFT).count();
        agreeing >= 2 && 2 * agreeing > self.times(now).count()
    }

    /// Returns the time for stamps, in milliseconds since 1970.
    pub(crate) fn time(&self, now: Now) -> u64 {
        let (mut times, mut count) = ([0; MAX_READINGS + 1], 0);
        for time in self.times(now) {
            times[count] = time;
            count += 1;
        }
        times[..count].sort_unstable();
        // In a tie the earlier time counts, because a clock that is ahead wins every conflict.
        let median = times[(count - 1) / 2].min(MAX_MILLIS);
        if median.abs_diff(now.wall) > DRIFT { median } else { now.wall }
    }

    /// Sets the clock back if its last stamp is too far ahead, and returns `true` if it did.
    pub(crate) fn set_back(&mut self, time: u64) -> bool {
        let is_ahead = self.last.is_ahead_of(time);
        if is_ahead {
            self.last = Stamp::at(time);
        }
        is_ahead
    }

    pub(crate) fn stamp(&mut self, now: Now) -> Stamp {
        self.last = Stamp(self.last.0.saturating_add(1).max(self.time(now) << 16));
        self.last
    }

    /// Makes later stamps higher than this one. Returns `false` if it is refused as too far ahead.
    pub(crate) fn observe(&mut self, stamp: Stamp, time: u64) -> bool {
        let is_plausible = !stamp.is_ahead_of(time);
        if is_plausible {
            self.last = self.last.max(stamp);
        }
        is_plausible
    }
}

/// Converts to milliseconds, rounded up.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    fn at(wall: u64) -> Now {
        Now::new(Instant::ORIGIN, wall)
    }

    #[test]
    fn most_clocks_decide_the_time() {
        let table: [(u64, &[u64], u64); 6] = [
            (5, &[], 5),
            (6, &[5], 5),
            (5, &[6], 5),
            (4, &[5, 5], 5),
            (5, &[4, 5], 5),
            (5, &[9, 5, 1], 5),
        ];
        for (own, peers, expected) in table {
            let mut clock = Clock::default();
            (0..).zip(peers).for_each(|(peer, hours)| clock.compare(peer, at(hours * HOUR)));
            assert_eq!(clock.stamp(at(own * HOUR)).millis(), expected * HOUR, "{own} {peers:?}");
        }
    }

    #[test]
    fn stamps_follow_those_of_peers_within_the_drift() {
        let mut clock = Clock::default();
        let (near, far) = (Stamp(DRIFT << 16), Stamp(HOUR << 16));
        assert!(clock.observe(near, 0) && !clock.observe(far, 0));
        assert_eq!(clock.stamp(at(0)), Stamp(near.0 + 1));
    }
}
