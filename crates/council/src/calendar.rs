//! The slots of jobs that follow the calendar of a time zone.

use std::time::Duration;

use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan as _};
use mingle_leases::{Schedule, Slot, Unit};

/// The hours, days, weeks or months of a time zone: [`Council::slot_in`](crate::Council::slot_in).
#[derive(Clone, Debug)]
pub struct Calendar {
    schedule: Schedule,
    zone: TimeZone,
}

/// The reason why a [`Calendar`] has no time zone.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ZoneError {
    /// The machine has no rules for a zone with this name.
    #[error("the time zone {0:?} is unknown; use a name such as Europe/Berlin or UTC")]
    Unknown(String),
    /// Neither `TZ` nor a link at `/etc/localtime` names the zone of the machine.
    #[error(
        "the time zone of this machine has no known name; give the job one, such as Europe/Berlin or UTC"
    )]
    Unnamed,
}

/// The name under which each machine has its own zone.
const LOCAL: &str = "localtime";

impl Calendar {
    /// Creates the calendar of a zone such as `Europe/Berlin`.
    ///
    /// # Errors
    ///
    /// Fails if the zone is unknown.
    pub fn new(unit: Unit, zone: &str) -> Result<Self, ZoneError> {
        let found = TimeZone::get(zone.trim()).ok().and_then(|zone| Self::named(unit, zone));
        found.ok_or_else(|| ZoneError::Unknown(zone.to_owned()))
    }

    /// Creates the calendar of this machine, which cron follows too.
    ///
    /// # Errors
    ///
    /// Fails if its zone has no name that other callers could compare.
    pub fn local(unit: Unit) -> Result<Self, ZoneError> {
        // The C library takes a machine without a zone for UTC too.
        let zone = match (TimeZone::try_system(), std::env::var("TZ")) {
            (Err(_), Ok(name)) if !name.contains(LOCAL) => return Err(ZoneError::Unknown(name)),
            (zone, _) => zone.unwrap_or(TimeZone::UTC),
        };
        let now = Timestamp::try_from(mingle::host::wall_clock()).unwrap_or_default();
        let is_utc = zone.iana_name().is_none() && have_same_rules(&zone, &TimeZone::UTC, now);
        Self::named(unit, if is_utc { TimeZone::UTC } else { zone }).ok_or(ZoneError::Unnamed)
    }

    fn named(unit: Unit, zone: TimeZone) -> Option<Self> {
        Some(Self {
            schedule: Schedule {
                unit,
                zone: zone.iana_name().filter(|&name| name != LOCAL)?.to_owned(),
            },
            zone,
        })
    }

    /// Returns the unit, and the name of the zone.
    #[must_use]
    pub const fn schedule(&self) -> &Schedule {
        &self.schedule
    }

    /// Returns the slot of a caller at this time since 1970. The last 150 s of a slot belong to the next one.
    #[must_use]
    pub fn slot_at(&self, now: Duration) -> Slot {
        let edges = self.edges(timestamp(now.saturating_add(Slot::TOLERANCE)));
        let edges = edges.expect("the time is far from the limits of the calendar");
        let [start, end] = edges.map(|edge| edge.as_duration().try_into().unwrap_or_default());
        Slot::from(start..end)
    }

    fn edges(&self, time: Timestamp) -> Result<[Timestamp; 2], jiff::Error> {
        let local = self.zone.to_datetime(time);
        let (first, length) = match self.schedule.unit {
            Unit::Hour => {
                let start = time.checked_sub(local.minute().minutes().seconds(local.second()))?;
                return Ok([start, start.checked_add(1.hour())?]);
            }
            Unit::Day => (local.date(), 1.day()),
            Unit::Week => (
                local.date().checked_sub(local.weekday().to_monday_zero_offset().days())?,
                1.week(),
            ),
            Unit::Month => (local.date().first_of_month(), 1.month()),
        };
        let midnight = |date: Date| self.zone.to_timestamp(date.into());
        Ok([midnight(first)?, midnight(first.checked_add(length)?)?])
    }

    /// Returns `true` if a zone is this one by another name, as `Etc/UTC` is for `UTC`.
    pub(crate) fn is_also_named(&self, zone: &str, now: Duration) -> bool {
        TimeZone::get(zone).is_ok_and(|other| have_same_rules(&self.zone, &other, timestamp(now)))
    }
}

/// Compares the offsets, and their next few changes.
fn have_same_rules(one: &TimeZone, other: &TimeZone, now: Timestamp) -> bool {
    let [ours, theirs] = [one, other].map(|zone| {
        zone.following(now).take(4).map(|change| (change.timestamp(), change.offset()))
    });
    one.to_offset(now) == other.to_offset(now) && ours.eq(theirs)
}

fn timestamp(time: Duration) -> Timestamp {
    const YEAR_9000: u64 = 221_845_392_000;
    Timestamp::UNIX_EPOCH + Duration::from_secs(time.as_secs().min(YEAR_9000))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(text: &str) -> Duration {
        text.parse::<Timestamp>().unwrap().as_duration().unsigned_abs()
    }

    #[test]
    fn slots_follow_the_calendar() {
        for (unit, zone, now, start, hours) in [
            (Unit::Day, "Europe/Berlin", "2027-03-28T01:30+01", "2027-03-28T00:00+01", 23),
            (Unit::Day, "europe/berlin", "2027-03-29T01:30+02", "2027-03-29T00:00+02", 24),
            (Unit::Day, "Europe/Berlin", "2027-10-30T23:58+02", "2027-10-31T00:00+02", 25),
            (Unit::Hour, "Europe/Berlin", "2027-10-31T02:30+01", "2027-10-31T02:00+01", 1),
            (Unit::Hour, "Asia/Kathmandu", "2027-01-01T10:10+05:45", "2027-01-01T10:00+05:45", 1),
            (Unit::Day, "America/Santiago", "2024-09-08T12:00-03", "2024-09-08T01:00-03", 23),
            (Unit::Week, "UTC", "2027-01-03T12:00Z", "2026-12-28T00:00Z", 7 * 24),
            (Unit::Month, "UTC", "2027-02-03T03:00Z", "2027-02-01T00:00Z", 28 * 24),
            (Unit::Month, "UTC", "2027-03-03T03:00Z", "2027-03-01T00:00Z", 31 * 24),
        ] {
            let slot = Calendar::new(unit, zone).unwrap().slot_at(time(now));
            assert_eq!((slot.start, slot.period.as_secs()), (time(start), hours * 3600), "{now}");
        }
    }

    #[test]
    fn the_days_weeks_and_months_of_all_zones_have_no_gaps() {
        for zone in jiff::tz::db().available() {
            for unit in [Unit::Day, Unit::Week, Unit::Month] {
                let Ok(calendar) = Calendar::new(unit, zone.as_str()) else { continue };
                let mut slot = calendar.slot_at(time("2027-01-01T00:00Z"));
                let end = time("2028-01-01T00:00Z");
                while slot.start < end {
                    let next = calendar.slot_at(slot.end());
                    assert_eq!(next.start, slot.end(), "{zone} {unit:?}");
                    slot = next;
                }
                assert!(
                    calendar.slot_at(Duration::ZERO).start < calendar.slot_at(Duration::MAX).start
                );
            }
        }
    }
}
