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

    /// Returns the means of twelve equal parts of the run.
    pub(super) fn course(&self) -> Vec<f64> {
        let mean =
            |part: &[(f64, f64)]| part.iter().map(|it| it.1).sum::<f64>() / part.len() as f64;
        self.0.chunks(self.0.len().div_ceil(12).max(1)).map(mean).collect()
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

    /// Returns how much the lowest, the median and the highest value rose from the second third to
    /// the last.
    pub(super) fn rises(&self) -> [f64; 3] {
        let (early, late) = self.settled().split_at(self.settled().len() / 2);
        let [early, late] = [early, late].map(|points| {
            let mut values = Vec::from_iter(points.iter().map(|point| point.1));
            values.sort_by(f64::total_cmp);
            let at = |index: usize| values.get(index).copied().unwrap_or(f64::NAN);
            [0, values.len() / 2, values.len().saturating_sub(1)].map(at)
        });
        [0, 1, 2].map(|index| late[index] - early[index])
    }

    /// Returns `true` if all [rises](Self::rises) exceed `noise`, as they do with a leak. A burst or a
    /// lull moves only one of them, and a file that is compacted again and again none.
    pub(super) fn grows(&self, noise: f64) -> bool {
        self.rises().iter().all(|&rise| rise > noise)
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

    #[test]
    fn an_early_lull_and_a_late_burst_do_not_grow() {
        let value = |minute| match minute {
            25.0 => -900.0,
            55.0 => 900.0,
            _ => 0.0,
        };
        assert!(!hour_of(value).grows(10.0));
    }
}
