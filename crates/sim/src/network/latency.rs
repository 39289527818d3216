use std::sync::{Arc, OnceLock};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::rng::Rng;
use crate::base::units::{self, duration};

/// The distribution of a latency.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "snake_case", tag = "shape")]
pub enum Latency {
    /// A constant latency.
    Fixed {
        /// The latency.
        #[serde(with = "duration")]
        time: Duration,
    },
    /// A uniform distribution.
    Uniform {
        /// The lower bound.
        #[serde(with = "duration")]
        low: Duration,
        /// The upper bound.
        #[serde(with = "duration")]
        high: Duration,
    },
    /// A log-normal distribution, as in real networks: half of all latencies are below the median,
    /// and a few are much longer.
    LogNormal {
        /// The median.
        #[serde(with = "duration")]
        median: Duration,
        /// The standard deviation of the logarithm: 0.3 is a calm network, 1 a wild one.
        sigma: f64,
    },
}

/// A latency distribution that is fast to draw from.
#[derive(Clone, Debug)]
pub(crate) enum Sampler {
    Fixed(Duration),
    Uniform(Duration, Duration),
    Scaled { median: Duration, factors: Factors },
}

/// The factors by which a median is multiplied: the quantiles of a log-normal distribution in equal
/// steps.
#[derive(Clone, Debug)]
pub(crate) struct Factors(Arc<[f64]>);

/// Number of factors. The rarest latency has a probability of about one in a thousand.
const STEPS: usize = 1024;

impl Factors {
    pub(crate) fn of(sigma: f64) -> Self {
        static NORMAL: OnceLock<Vec<f64>> = OnceLock::new();
        let normal = NORMAL.get_or_init(|| {
            let share = |step: usize| (to_f64(step) + 0.5) / to_f64(STEPS);
            (0..STEPS).map(|step| normal_quantile(share(step))).collect()
        });
        Self(normal.iter().map(|quantile| libm::exp(sigma * quantile)).collect())
    }
}

impl Sampler {
    pub(crate) fn of(latency: Latency) -> Self {
        match latency {
            Latency::Fixed { time } => Self::Fixed(time),
            Latency::Uniform { low, high } => Self::Uniform(low, high),
            Latency::LogNormal { median, sigma } => {
                Self::Scaled { median, factors: Factors::of(sigma) }
            }
        }
    }

    pub(crate) fn draw(&self, rng: &mut Rng) -> Duration {
        match self {
            Self::Fixed(time) => *time,
            Self::Uniform(low, high) => rng.time_within(*low, *high),
            Self::Scaled { median, factors } => {
                let factor = factors.0[rng.index(STEPS)];
                units::from_nanos(median.as_secs_f64() * 1e9 * factor)
            }
        }
    }
}

fn to_f64(step: usize) -> f64 {
    f64::from(u32::try_from(step).expect("there are few steps"))
}

/// The normal distribution's quantile function, by bisection of its distribution function. It is
/// slow but exact to double precision, and a process calls it only about a thousand times.
fn normal_quantile(share: f64) -> f64 {
    let below = |x: f64| 0.5 * libm::erfc(-x / std::f64::consts::SQRT_2);
    let (mut low, mut high) = (-10.0, 10.0);
    for _ in 0..60 {
        let middle = f64::midpoint(low, high);
        if below(middle) < share { low = middle } else { high = middle }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_match_published_values() {
        for (share, expected) in [(0.5, 0.0), (0.975, 1.959_963_985), (0.001, -3.090_232_306)] {
            assert!((normal_quantile(share) - expected).abs() < 1e-8, "{share}");
        }
    }

    #[test]
    fn half_of_a_log_normal_latency_is_below_its_median() {
        let median = Duration::from_millis(1);
        let sampler = Sampler::of(Latency::LogNormal { median, sigma: 0.5 });
        let mut rng = Rng::new(3);
        let times: Vec<Duration> = (0..10_000).map(|_| sampler.draw(&mut rng)).collect();
        let below = times.iter().filter(|&&time| time < median).count();
        assert!((4_800..5_200).contains(&below), "{below}");
        assert!(times.iter().max().unwrap() < &Duration::from_millis(7));
    }
}
