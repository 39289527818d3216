//! The variables of the environment.

use std::env;
use std::ops::RangeInclusive;

use tracing::Level;

/// Returns the seeds that replace those of a test.
pub(crate) fn seeds() -> Option<RangeInclusive<u64>> {
    read("MINGLE_SEED", "a number, or a range that is not empty, like 0..1000", parse_seeds)
}

/// Returns the level of log lines, if the user has set one.
pub(crate) fn log_level() -> Option<Level> {
    read("MINGLE_LOG", "error, warn, info, debug or trace", |text| text.parse().ok())
}

/// Returns the patience of the watchdog in seconds; 0 if it is off.
pub(crate) fn watchdog_seconds() -> u64 {
    read("MINGLE_WATCHDOG", "a number of seconds", |text| text.parse().ok()).unwrap_or(60)
}

fn read<T>(name: &str, expected: &str, parse: impl Fn(&str) -> Option<T>) -> Option<T> {
    let value = env::var_os(name)?;
    let text = value.to_string_lossy();
    let text = text.trim_matches(|it: char| it.is_whitespace() || it == '"' || it == '\'');
    let invalid = || panic!("{name} is {text:?}; set it to {expected}");
    (!text.is_empty()).then(|| parse(text).unwrap_or_else(invalid))
}

fn parse_seeds(text: &str) -> Option<RangeInclusive<u64>> {
    let number = |text: &str| text.trim().replace('_', "").parse::<u64>().ok();
    let (first, end) =
        text.split_once("..").map_or((text, None), |(first, end)| (first, Some(end)));
    let last = match end.map(|end| end.strip_prefix('=').ok_or(end)) {
        None => number(first)?,
        Some(Ok(last)) => number(last)?,
        Some(Err(end)) => number(end)?.checked_sub(1)?,
    };
    Some(number(first)?..=last).filter(|seeds| !seeds.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_a_number_or_a_range_that_is_not_empty() {
        for (text, expected) in [
            ("7", Some(7..=7)),
            ("0..10_000", Some(0..=9_999)),
            ("1 ..= 3", Some(1..=3)),
            ("18446744073709551615", Some(u64::MAX..=u64::MAX)),
            ("5..5", None),
            ("5..", None),
            ("-1", None),
        ] {
            assert_eq!(parse_seeds(text), expected, "{text}");
        }
    }
}
