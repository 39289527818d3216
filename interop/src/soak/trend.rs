//! Decides whether a cost grows.

/// The values of one cost of one agent, with their times in hours.
#[derive(Debug, Clone, Default)]
pub(super) struct Trend(Vec<(f64, f64)>);

impl Trend {
    pub(super) fn add(&mut self, hours: f64, value: f64) {
        self.0.push((hours, value));
    }

    pub(super) fn last(&self) -> f64 {
        self.0.last().map_or(f64::NAN, |(_, value)| *value)
    }

    /// Returns the values after the first third, in which histories and caches fill up.
    fn settled(&self) -> &[(f64, f64)] {
        &self.0[self.0.len() / 3..]
    }

    /// Returns the growth per hour of the line that fits the settled values best.
    pub(super) fn slope(&self) -> f64 {
        let points = self.settled();
        let mean = |of: &dyn Fn(&(f64, f64)) -> f64| {
            points.iter().map(of).sum::<f64>() / points.len() as f64
        };
        let (time, value) = (mean(&|point| point.0), mean(&|point| point.1));
        mean(&|(t, v)| (t - time) * (v - value)) / mean(&|(t, _)| (t - time).powi(2))
    }

    /// Returns `true` if both the lowest and the highest value rose by more than `noise` from the
    /// second third to the last. A burst raises only one of them, and a file that is compacted
    /// again and again raises neither.
    pub(super) fn grows(&self, noise: f64) -> bool {
        let (early, late) = self.settled().split_at(self.settled().len() / 2);
        [f64::min, f64::max].iter().all(|extreme| {
            let of = |points: &[(f64, f64)]| points.iter().map(|point| point.1).reduce(extreme);
            of(late).zip(of(early)).is_some_and(|(late, early)| late - early > noise)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hour_of(value: impl Fn(f64) -> f64) -> Trend {
        Trend((0..60).map(f64::from).map(|minute| (minute / 60.0, value(minute))).collect())
    }

    #[test]
    fn a_leak_grows_also_below_a_sawtooth() {
        let leak = hour_of(|minute| 2.0 * minute);
        assert!(leak.grows(10.0) && (leak.slope() - 120.0).abs() < 1e-6);
        assert!(hour_of(|minute| 2.0 * minute + minute % 5.0 * 100.0).grows(10.0));
    }

    #[test]
    fn a_cache_a_burst_and_a_sawtooth_do_not_grow() {
        assert!(!hour_of(|minute| minute.min(15.0) * 100.0).grows(10.0));
        assert!(!hour_of(|minute| if minute == 55.0 { 900.0 } else { 0.0 }).grows(10.0));
        assert!(!hour_of(|minute| minute % 7.0 * 100.0).grows(10.0));
    }
}
