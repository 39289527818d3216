use std::time::{Duration, SystemTime};

use mingle_proto::Instant;

/// The node's clock, in nanoseconds since the driver started.
///
/// On Linux it is `CLOCK_BOOTTIME`, which continues while the machine is suspended, so that the
/// node notices that it slept. Elsewhere it is the monotonic clock of std.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    #[cfg(target_os = "linux")]
    origin: u64,
    #[cfg(not(target_os = "linux"))]
    origin: std::time::Instant,
}

impl Clock {
    #[cfg(target_os = "linux")]
    pub(crate) fn start() -> Self {
        Self { origin: boottime() }
    }

    #[cfg(not(target_os = "linux"))]
    pub(crate) fn start() -> Self {
        Self { origin: std::time::Instant::now() }
    }

    #[cfg(target_os = "linux")]
    pub(crate) fn now(&self) -> Instant {
        Instant::from_nanos(boottime().saturating_sub(self.origin))
    }

    #[cfg(not(target_os = "linux"))]
    pub(crate) fn now(&self) -> Instant {
        let nanos = u64::try_from(self.origin.elapsed().as_nanos()).unwrap_or(u64::MAX);
        Instant::from_nanos(nanos)
    }

    /// Returns the time until `deadline`, or zero if it has passed.
    pub(crate) fn until(&self, deadline: Instant) -> Duration {
        deadline.since(self.now())
    }

    /// Converts to wall clock time. The result is wrong if the wall clock was set since then.
    pub(crate) fn system_time(&self, at: Instant) -> SystemTime {
        let ago = self.now().since(at);
        SystemTime::now().checked_sub(ago).unwrap_or(SystemTime::UNIX_EPOCH)
    }
}

#[cfg(target_os = "linux")]
fn boottime() -> u64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(time.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clock_advances() {
        let clock = Clock::start();
        let (before, after) = (clock.now(), clock.now());
        assert!(before <= after);
        assert_eq!(clock.until(before), Duration::ZERO);
        let deadline = after + Duration::from_secs(5);
        let left = clock.until(deadline);
        assert!((deadline.since(clock.now())..=deadline.since(after)).contains(&left));
    }
}
