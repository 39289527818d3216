//! The hosts' possible knowledge of the time to live of an entry or a message.
//!
//! Only a wall clock measures the time while a host is down. A host that has restarted cannot tell a
//! changed clock from a long or a short downtime, until it reaches one that knows better.

use std::collections::BTreeSet;
use std::time::Duration;

use mingle_proto::Instant;

/// The longest time that an item can be in transit, which does not count as its time to live.
pub(super) const LONGEST_WAY: Duration = Duration::from_secs(8);
/// Allows for the rounding of wall clocks.
pub(super) const ROUNDING: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct Life {
    end: Option<Instant>,
    /// `true` once a host has restarted with the item.
    is_guessed: bool,
    /// The hosts that received it before that, and have not restarted since.
    witnesses: BTreeSet<usize>,
    /// The hosts that received it before that, and still have it with the same clock.
    keepers: BTreeSet<usize>,
    /// The witnesses that saw its time end, and then had nothing left to save.
    ended_on: BTreeSet<usize>,
}

/// The errors that the wall clocks have had so far.
#[derive(Default)]
pub(super) struct Clocks {
    /// The hosts whose clock was set.
    changed: BTreeSet<usize>,
    /// The lowest and the highest error, in milliseconds.
    range: (i64, i64),
}

impl Clocks {
    pub(super) fn set(&mut self, host: usize, skew: i64) {
        self.changed.insert(host);
        self.range = (self.range.0.min(skew), self.range.1.max(skew));
    }

    /// Returns the largest difference between any two of them.
    pub(super) const fn spread(&self) -> Duration {
        Duration::from_millis(self.range.0.abs_diff(self.range.1))
    }
}

impl Life {
    pub(super) fn until(end: Option<Instant>) -> Self {
        Self { end, ..Self::default() }
    }

    pub(super) fn seen_by(&mut self, host: usize) {
        if !self.is_guessed {
            self.witnesses.insert(host);
            self.keepers.insert(host);
        }
    }

    pub(super) fn saved_by(&mut self, host: usize, now: Instant) {
        if self.is_over(now) && self.witnesses.contains(&host) {
            self.ended_on.insert(host);
        }
    }

    pub(super) fn restored_by(&mut self, host: usize, clocks: &Clocks) {
        self.is_guessed = true;
        self.witnesses.remove(&host);
        self.keepers.retain(|&other| other != host || !clocks.changed.contains(&host));
    }

    pub(super) fn forgotten_by(&mut self, host: usize) {
        self.witnesses.remove(&host);
        self.keepers.remove(&host);
        self.ended_on.remove(&host);
    }

    pub(super) fn is_running(&self, now: Instant) -> bool {
        self.end.is_none_or(|end| end.since(now) > ROUNDING)
    }

    /// Returns `true` if the host can know that the time is not over.
    pub(super) fn must_show(&self, host: usize, now: Instant, clocks: &Clocks) -> bool {
        let has_same_clock = self.keepers.contains(&host) && !clocks.changed.contains(&host);
        self.is_running(now) && (self.is_known(host, clocks) || has_same_clock)
    }

    /// Returns `true` if the host can know that the time is over.
    pub(super) fn must_hide(&self, host: usize, now: Instant, clocks: &Clocks) -> bool {
        self.is_over(now) && (self.is_known(host, clocks) || self.ended_on.contains(&host))
    }

    fn is_over(&self, now: Instant) -> bool {
        self.end.is_some_and(|end| now.since(end) > LONGEST_WAY)
    }

    fn is_known(&self, host: usize, clocks: &Clocks) -> bool {
        let is_measured = !self.is_guessed || self.witnesses.contains(&host);
        self.end.is_none() || is_measured || clocks.changed.is_empty()
    }
}
