//! Divides a time limit among the steps of a shutdown.

use std::time::Duration;

use mingle_proto::Config;
use tokio::time::Instant;

use crate::host::runtime::sleep_until;

/// The time at which each step ends at the latest.
pub(super) struct Schedule {
    pub(super) draining: Instant,
    pub(super) work: Instant,
    pub(super) delivery: Instant,
    pub(super) delivery_without_locks: Instant,
    pub(super) locks: Instant,
    pub(super) end: Instant,
}

/// Three round trips on the longest supported link.
const MAX_RESERVE: Duration = Duration::from_secs(3);
/// The time that `leave` may take beyond `leave_timeout`.
const LEAVE_EXTRA: Duration = Duration::from_secs(1);
/// Stands for any longer limit, which could overflow an instant.
const FOREVER: Duration = Duration::from_secs(365 * 24 * 3600);

impl Schedule {
    pub(super) fn within(limit: Duration) -> Self {
        let (now, limit) = (Instant::now(), limit.min(FOREVER));
        let (end, reserve) = (now + limit, MAX_RESERVE.min(limit / 5));
        Self {
            draining: now + limit / 4,
            work: end - reserve * 5 / 2,
            delivery: end - reserve * 2,
            delivery_without_locks: end - reserve,
            locks: end - reserve,
            end,
        }
    }

    /// Reserves more for the last step, because an unconfirmed leave is an error, and the fallback
    /// to a stream can take half of `leave_timeout` to begin.
    pub(super) fn of_leave(config: &Config) -> Self {
        let (now, limit) = (Instant::now(), config.leave_timeout.min(FOREVER) + LEAVE_EXTRA);
        Self {
            draining: now + limit / 6,
            work: now + limit / 3,
            delivery: now + limit / 2,
            delivery_without_locks: now + limit / 2,
            locks: now + limit * 3 / 4,
            end: now + limit,
        }
    }
}

/// Waits until a condition holds, or until `end`. It polls, so that requests and locks need not
/// notify anything during the rest of the node's life.
pub(super) async fn wait_until(end: Instant, holds: impl Fn() -> bool) {
    let mut pause = Duration::from_millis(1);
    while !holds() && Instant::now() < end {
        sleep_until(end.min(Instant::now() + pause)).await;
        pause = (2 * pause).min(Duration::from_millis(20));
    }
}
