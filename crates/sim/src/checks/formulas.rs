//! A second implementation of memberlist's formulas. Checkers must not share the node's code,
//! because they would share its mistakes too.

use std::time::Duration;

use mingle_proto::Config;

/// The limits of a suspicion that began when the cluster had `n` members (Lifeguard, section IV-B).
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Bounds {
    /// The number of confirmations that shorten the suspicion to its minimum.
    pub(super) wanted: u32,
    /// The minimum duration in seconds.
    shortest: f64,
    /// The maximum duration in seconds.
    longest: f64,
}

impl Bounds {
    pub(super) fn of(config: &Config, n: usize) -> Self {
        let n = u32::try_from(n).unwrap_or(u32::MAX);
        let wanted = config.suspicion_mult.saturating_sub(2);
        let wanted = if n.saturating_sub(2) < wanted { 0 } else { wanted };
        let scale = libm::floor(1000.0 * libm::log10(f64::from(n.max(1))).max(1.0)) / 1000.0;
        let interval = config.probe_interval.as_secs_f64();
        let usual = f64::from(config.suspicion_mult) * scale * interval;
        let shortest = config.pause_tolerance.map_or(usual, |time| time.as_secs_f64());
        let shortest = shortest.max(config.silence_tolerance.unwrap_or_default().as_secs_f64());
        let longest = (usual * f64::from(config.suspicion_max_timeout_mult)).max(shortest);
        Self { wanted, shortest, longest }
    }

    pub(super) fn longest(self) -> Duration {
        Duration::from_secs_f64(self.longest)
    }

    /// Returns the minimum duration after `confirmed` confirmations.
    pub(super) fn least(self, confirmed: u32) -> Duration {
        let Self { wanted, shortest, longest } = self;
        if wanted == 0 {
            return Duration::from_secs_f64(shortest);
        }
        let share = libm::log(f64::from(confirmed) + 1.0) / libm::log(f64::from(wanted) + 1.0);
        Duration::from_secs_f64((longest - share * (longest - shortest)).max(shortest))
    }
}

/// Returns how many packets of a node carry a claim when the cluster has `n` members.
pub(super) fn transmits(config: &Config, n: usize) -> u32 {
    // ceil(log10(n + 1)) is the number of decimal digits of n.
    let digits = n.checked_ilog10().map_or(0, |log| log + 1);
    config.retransmit_mult.saturating_mul(digits)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(n: usize, confirmed: u32, millis: u64) {
        let least = Bounds::of(&Config::lan(), n).least(confirmed);
        let off = least.abs_diff(Duration::from_millis(millis));
        assert!(off <= Duration::from_millis(1), "{n} members, {confirmed} confirmed: {least:?}");
    }

    #[test]
    fn suspicions_grow_with_the_cluster_and_shrink_with_confirmations() {
        check(10, 0, 24_000);
        check(10, 1, 11_381);
        check(10, 2, 4000);
        check(10, 9, 4000);
        check(100, 0, 48_000);
        check(100, 2, 8000);
        check(3, 0, 4000);
        check(4, 0, 24_000);
    }

    #[test]
    fn the_retransmit_limit_grows_by_four_with_each_digit_of_the_member_count() {
        let lan = Config::lan();
        for (n, expected) in [(0, 0), (1, 4), (9, 4), (10, 8), (99, 8), (100, 12), (999, 12)] {
            assert_eq!(transmits(&lan, n), expected, "{n} members");
        }
    }
}
