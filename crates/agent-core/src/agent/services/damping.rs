//! Delays the recovery of a check that keeps timing out.
//!
//! Each status change costs every member CPU time. If that load makes other checks time out, the
//! changes sustain themselves. Failures must be reported promptly, so only recoveries can wait.

use std::time::Duration;

use tokio::time::Instant;

#[derive(Clone)]
pub(super) struct Damping {
    /// Scales the delays, so that the checks of a cluster do not all recover together.
    share: f64,
    /// How often timeouts have made the check critical since it was last stable.
    failures: u32,
    /// `None` while its results make the check critical.
    recovered: Option<Instant>,
}

/// The longest delay after the second failure. It doubles with each further one.
const FIRST_DELAY: Duration = Duration::from_secs(15);
const MAX_DELAY: Duration = Duration::from_secs(60);
/// The time without failures after which earlier ones no longer count.
const STABLE: Duration = Duration::from_secs(120);

impl Damping {
    /// `random` is between 0 and 1.
    pub(super) fn new(random: f64) -> Self {
        Self { share: (1.0 + 2.0 * random) / 3.0, failures: 0, recovered: Some(Instant::now()) }
    }

    /// Notes a failed run of a critical check. An error other than a timeout usually means that the
    /// service is restarting, and the new process starts without a delay.
    pub(super) fn fail(&mut self, has_timed_out: bool) {
        self.failures = match self.recovered.take() {
            _ if !has_timed_out => 0,
            Some(since) if since.elapsed() >= STABLE => 1,
            Some(_) => self.failures.saturating_add(1),
            None => self.failures,
        };
    }

    /// Notes that the check has recovered, and returns how much longer it must stay critical.
    pub(super) fn pass(&mut self) -> Duration {
        let since = self.recovered.get_or_insert_with(Instant::now);
        let Some(doublings) = self.failures.checked_sub(2) else { return Duration::ZERO };
        let delay = FIRST_DELAY.saturating_mul(2_u32.saturating_pow(doublings)).min(MAX_DELAY);
        delay.mul_f64(self.share).saturating_sub(since.elapsed())
    }
}
