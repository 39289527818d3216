//! The period of a job, as the command line and HTTP take it.

use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use mingle_council::{Calendar, Error, PERIOD, Slot, Unit};

/// The way in which time is divided into the slots of a job.
#[derive(Clone, Debug)]
pub enum Period {
    Fixed(Duration),
    Calendar(Calendar),
}

impl Period {
    /// Parses a unit of the calendar, or a duration. The zone is that of this machine by default.
    pub fn parse(text: &str, zone: Option<&str>) -> Result<Self, String> {
        let is = |name: &str| text.trim().eq_ignore_ascii_case(name);
        let unit = Unit::ALL.into_iter().find(|unit| is(unit.as_str()));
        if let Some(unit) = unit.or(is(WEEKDAY).then_some(Unit::Day)) {
            let calendar =
                zone.map_or_else(|| Calendar::local(unit), |zone| Calendar::new(unit, zone));
            let calendar = calendar.map_err(|error| error.to_string())?;
            return Ok(Self::Calendar(if is(WEEKDAY) { calendar.weekdays() } else { calendar }));
        }
        let invalid = |_| {
            format!(
                "the period {text:?} is invalid; use hour, day, weekday, week or month, or a duration such as 15m"
            )
        };
        let period = humantime::parse_duration(text).map_err(invalid)?;
        if zone.is_some() {
            Err("a duration has no time zone; use the period hour, day, week or month".to_owned())
        } else if PERIOD.contains(&period) {
            Ok(Self::Fixed(Duration::new(period.as_secs(), period.subsec_millis() * 1_000_000)))
        } else {
            Err(Error::Period(period).to_string())
        }
    }

    /// Returns a warning if two starts from this machine's crontab can fall into one slot. `setting` names the period for the user.
    pub fn warning(&self, setting: &str) -> Option<String> {
        let Self::Fixed(period) = *self else { return None };
        let (cause, unit) = hazard(period, &TimeZone::system(), Timestamp::now())?;
        Some(format!(
            "a period of a fixed length can skip a run, because {cause}; use {setting} {}",
            unit.as_str()
        ))
    }
}

const WEEKDAY: &str = "weekday";

/// Returns the name from which [`Period::parse`] makes this calendar.
pub fn name_of(calendar: &Calendar) -> &'static str {
    if calendar.skips_weekends() { WEEKDAY } else { calendar.schedule().unit.as_str() }
}

const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);

/// Returns the reason why a job that starts now may be skipped one day, and the unit that prevents it.
fn hazard(period: Duration, zone: &TimeZone, now: Timestamp) -> Option<(&'static str, Unit)> {
    if period > 28 * DAY {
        return Some(("months and years differ in length", Unit::Month));
    }
    let offset = zone.to_offset(now);
    let other =
        zone.following(now).take(2).map(|change| change.offset()).find(|&it| it != offset)?;
    let slot = |time: Timestamp| Slot::at(time.as_duration().unsigned_abs(), period);
    let crosses_edge = slot(now) != slot(now + offset.duration_since(other));
    let unit = match period {
        _ if period >= 7 * DAY => Unit::Week,
        _ if period >= DAY => Unit::Day,
        _ if period > HOUR && crosses_edge => Unit::Hour,
        _ => return None,
    };
    Some(("this machine observes daylight saving time", unit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_duration_that_can_skip_a_run_is_a_hazard() {
        for (period, zone, time, advice) in [
            ("1month", "UTC", "03:00", Some(Unit::Month)),
            ("1y", "UTC", "03:00", Some(Unit::Month)),
            ("1d", "Asia/Tokyo", "00:30", None),
            ("1d", "Europe/Berlin", "00:30", Some(Unit::Day)),
            ("1w", "Europe/Berlin", "00:30", Some(Unit::Week)),
            ("12h", "Europe/Berlin", "00:30", Some(Unit::Hour)),
            ("12h", "Europe/Berlin", "03:00", None),
            ("1h", "Europe/Berlin", "00:30", None),
        ] {
            let now = format!("2027-01-10T{time}Z").parse().unwrap();
            let found = hazard(
                humantime::parse_duration(period).unwrap(),
                &TimeZone::get(zone).unwrap(),
                now,
            );
            assert_eq!(found.map(|(_, unit)| unit), advice, "{period} {zone} {time}");
        }
    }
}
