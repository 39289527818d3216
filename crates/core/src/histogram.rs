//! Histograms of durations.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The distribution of a duration since the node started.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Histogram {
    /// The name, in snake case and with the unit at the end. It does not change between versions.
    pub name: &'static str,
    /// The description, in one line.
    pub help: &'static str,
    /// The buckets, ordered by bound.
    pub buckets: Vec<Bucket>,
    /// The number of all measurements, including those above the last bound.
    pub count: u64,
    /// The sum of all measurements.
    pub sum: Duration,
}

/// One bucket of a [`Histogram`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Bucket {
    /// The upper bound, inclusive.
    pub bound: Duration,
    /// The number of measurements up to the bound, including those in lower buckets.
    pub count: u64,
}

/// The number of bounds: powers of two from 250 µs, a round trip in one rack, to 4 s, which is
/// above the longest `probe_timeout` of a preset.
const BOUNDS: usize = 15;

const fn bound(index: u32) -> Duration {
    Duration::from_micros(250 << index)
}

/// A histogram that all tasks of the node can add to.
#[derive(Debug, Default)]
pub(crate) struct Durations {
    /// The count of each bucket alone. The last one has no bound.
    counts: [AtomicU64; BOUNDS + 1],
    microseconds: AtomicU64,
}

impl Durations {
    pub(crate) fn add(&self, took: Duration) {
        let index = (0..).take(BOUNDS).take_while(|&index| bound(index) < took).count();
        self.counts[index].fetch_add(1, Ordering::Relaxed);
        let microseconds = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.microseconds.fetch_add(microseconds, Ordering::Relaxed);
    }

    pub(crate) fn read(&self, name: &'static str, help: &'static str) -> Histogram {
        let [bounded @ .., longer] = &self.counts;
        let mut count = 0;
        let buckets = (0..)
            .zip(bounded)
            .map(|(index, here)| {
                count += here.load(Ordering::Relaxed);
                Bucket { bound: bound(index), count }
            })
            .collect();
        count += longer.load(Ordering::Relaxed);
        let sum = Duration::from_micros(self.microseconds.load(Ordering::Relaxed));
        Histogram { name, help, buckets, count, sum }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the buckets whose count differs from the one before: bound in microseconds, and
    /// count.
    fn steps(histogram: &Histogram) -> Vec<(u128, u64)> {
        let mut steps: Vec<_> =
            histogram.buckets.iter().map(|b| (b.bound.as_micros(), b.count)).collect();
        steps.dedup_by_key(|step| step.1);
        steps
    }

    #[test]
    fn a_measurement_counts_in_its_bucket_and_all_higher_ones() {
        let durations = Durations::default();
        for micros in [0, 250, 251, 3_000, 4_096_000, 4_096_001] {
            durations.add(Duration::from_micros(micros));
        }
        let histogram = durations.read("name", "help");
        assert_eq!(steps(&histogram), [(250, 2), (500, 3), (4_000, 4), (4_096_000, 5)]);
        assert_eq!((histogram.count, histogram.sum), (6, Duration::from_micros(8_195_502)));
    }

    #[test]
    fn an_empty_histogram_has_all_buckets() {
        let histogram = Durations::default().read("name", "help");
        assert_eq!(histogram.buckets.len(), BOUNDS);
        assert_eq!((histogram.count, steps(&histogram)), (0, vec![(250, 0)]));
    }
}
