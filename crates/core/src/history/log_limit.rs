use std::cmp::Ordering;
use std::time::{SystemTime, UNIX_EPOCH};

/// Limits the log lines about one member, so that a member that changes all the time can't fill the
/// log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogLimit {
    /// The current period, counted in [`PERIOD`] seconds since 1970.
    period: u32,
    /// The number of lines in that period, including suppressed ones.
    lines: u32,
}

/// The length of a period, in seconds.
const PERIOD: u64 = 10;
/// The most lines about one member in a period.
const MAX_LINES: u32 = 10;

/// The decision about one line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Write it. This many lines were suppressed before it.
    Write { left_out: u32 },
    /// Write it. Further lines are suppressed for up to [`PERIOD`] seconds.
    WriteLast,
    /// Suppress it.
    LeaveOut,
}

impl LogLimit {
    /// Decides about another line at this time.
    pub(crate) fn next(&mut self, now: SystemTime) -> Verdict {
        let seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let period = u32::try_from(seconds / PERIOD).unwrap_or(u32::MAX);
        let mut left_out = 0;
        if period != self.period {
            left_out = self.lines.saturating_sub(MAX_LINES);
            *self = Self { period, lines: 0 };
        }
        self.lines = self.lines.saturating_add(1);
        match self.lines.cmp(&MAX_LINES) {
            Ordering::Less => Verdict::Write { left_out },
            Ordering::Equal => Verdict::WriteLast,
            Ordering::Greater => Verdict::LeaveOut,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn after_ten_lines_in_ten_seconds_the_rest_is_suppressed_and_counted() {
        let mut log_limit = LogLimit::default();
        let mut next = |second| log_limit.next(UNIX_EPOCH + Duration::from_secs(second));
        for _ in 1..MAX_LINES {
            assert_eq!(next(100), Verdict::Write { left_out: 0 });
        }
        assert_eq!(next(101), Verdict::WriteLast);
        for _ in 0..7 {
            assert_eq!(next(109), Verdict::LeaveOut);
        }
        assert_eq!(next(110), Verdict::Write { left_out: 7 });
        assert_eq!(next(110), Verdict::Write { left_out: 0 });
        assert_eq!(next(500), Verdict::Write { left_out: 0 });
    }
}
