//! The units in `deploy/systemd`, in other time zones and with older releases of systemd.

use std::fs;

use jiff::ToSpan as _;
use jiff::civil::{Time, date};
use jiff::tz::TimeZoneDatabase;

const UNITS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/systemd");

#[test]
fn the_time_of_the_daily_job_exists_once_on_each_day_in_each_zone() {
    let timer = fs::read_to_string(format!("{UNITS}/mingle-job@.timer")).unwrap();
    let time = timer.lines().find_map(|line| line.strip_prefix("OnCalendar=")).unwrap();
    let time: Time = time.parse().unwrap();
    let zones = TimeZoneDatabase::bundled();
    assert!(zones.available().count() > 300);
    for name in zones.available() {
        let zone = zones.get(name.as_str()).unwrap();
        for day in date(2027, 1, 1).series(1.day()).take(365) {
            let start = zone.to_ambiguous_timestamp(day.to_datetime(time));
            assert!(!start.is_ambiguous(), "{name} skips or repeats {time} on {day}");
        }
    }
}

/// systemd ignores a setting with an unknown specifier, and still starts the unit.
#[test]
fn units_use_only_specifiers_that_systemd_247_knows() {
    for entry in fs::read_dir(UNITS).unwrap() {
        let path = entry.unwrap().path();
        let text = fs::read_to_string(&path).unwrap();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let is_known = |rest: &str| rest.starts_with(['i', 'n', 'S']);
            assert!(line.split('%').skip(1).all(is_known), "{}: {line}", path.display());
        }
    }
}
