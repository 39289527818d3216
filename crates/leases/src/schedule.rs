//! The periods of jobs.

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The possible periods of a job.
pub const PERIOD: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(366 * 24 * 3600);

/// One period of a job. All times of jobs are durations since 1970 in UTC, by the clocks of the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Slot {
    /// Its beginning. Without a [`Schedule`], that is a multiple of the period.
    pub start: Duration,
    /// Its length.
    pub period: Duration,
}

impl Slot {
    /// The longest time by which a caller may be early. No schedule in whole minutes starts on this edge.
    pub const TOLERANCE: Duration = Duration::from_secs(150);

    /// Returns the slot of a caller at this time. The last eighth of a period, but at most 150 s,
    /// belongs to the next one, so that a job that starts early is not skipped.
    #[must_use]
    pub fn at(now: Duration, period: Duration) -> Self {
        let period = period.clamp(*PERIOD.start(), *PERIOD.end());
        let shifted = now.saturating_add(Self::TOLERANCE.min(period / 8));
        let into = shifted.as_nanos() % period.as_nanos();
        let into = Duration::from_nanos(u64::try_from(into).expect("a period is below 584 years"));
        Self { start: shifted - into, period }
    }

    /// Returns the beginning of the next slot.
    #[must_use]
    pub const fn end(self) -> Duration {
        self.start.saturating_add(self.period)
    }
}

impl From<Range<Duration>> for Slot {
    fn from(Range { start, end }: Range<Duration>) -> Self {
        Self { start, period: end.saturating_sub(start) }
    }
}

/// A period of the calendar.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Unit {
    /// From one full hour to the next. The hour that repeats at the end of summer time counts twice.
    Hour,
    /// From midnight to midnight.
    Day,
    /// From Monday to Sunday.
    Week,
    /// From the first day of a month to its last.
    Month,
}

impl Unit {
    /// All units, the shortest first.
    pub const ALL: [Self; 4] = [Self::Hour, Self::Day, Self::Week, Self::Month];

    /// Returns the name in lower case.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Hour => "hour",
            Self::Day => "day",
            Self::Week => "week",
            Self::Month => "month",
        }
    }

    /// Returns the greatest length, which includes the end of summer time.
    pub(crate) const fn longest(self) -> Duration {
        let days = match self {
            Self::Hour => 0,
            Self::Day => 1,
            Self::Week => 7,
            Self::Month => 31,
        };
        Duration::from_secs((days * 24 + 1) * 3600)
    }
}

/// The calendar of a job. Callers compute its slots, so voters need no rules of time zones.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Schedule {
    /// The length of a slot.
    pub unit: Unit,
    /// The name of the time zone, such as `Europe/Berlin`.
    pub zone: String,
}
