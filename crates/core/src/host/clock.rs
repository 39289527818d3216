use std::sync::Arc;
use std::time::{Duration, SystemTime};

use mingle_proto::Instant;

use super::{Simulation, simulation};

/// The node's clock, in nanoseconds since the driver started.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    source: Source,
    origin: Duration,
}

#[derive(Clone, Debug)]
enum Source {
    /// It continues while the machine is suspended, so that the node notices that it slept. The clock
    /// of std does not, on Linux and macOS.
    System,
    /// The clock of a runtime that a test has paused, from this moment on.
    Tokio(tokio::time::Instant),
    Simulation(Arc<dyn Simulation>),
}

impl Clock {
    pub(crate) fn start() -> Self {
        let source = match simulation() {
            Some(simulation) => Source::Simulation(simulation),
            None if is_paused() => Source::Tokio(tokio::time::Instant::now()),
            None => Source::System,
        };
        Self { origin: source.read(), source }
    }

    /// Starts a clock that already shows this time.
    pub(crate) fn start_at(time: Instant) -> Self {
        let Self { source, origin } = Self::start();
        Self { source, origin: origin.saturating_sub(time.since(Instant::ORIGIN)) }
    }

    pub(crate) fn now(&self) -> Instant {
        let nanos = self.source.read().saturating_sub(self.origin).as_nanos();
        Instant::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    /// Returns the time until `deadline`, or zero if it has passed.
    pub(crate) fn until(&self, deadline: Instant) -> Duration {
        deadline.since(self.now())
    }

    /// Returns the time of day on the node's machine, even if a test calls it from outside.
    pub(crate) fn wall_clock(&self) -> SystemTime {
        match &self.source {
            Source::System | Source::Tokio(_) => SystemTime::now(),
            Source::Simulation(simulation) => simulation.wall_clock(),
        }
    }

    /// Converts to wall clock time. The result is wrong if the wall clock was set since then.
    pub(crate) fn system_time(&self, at: Instant) -> SystemTime {
        let ago = self.now().since(at);
        self.wall_clock().checked_sub(ago).unwrap_or(SystemTime::UNIX_EPOCH)
    }

    /// Returns `true` if tokio's clock was paused after this one had started.
    pub(crate) fn ignores_pause(&self) -> bool {
        matches!(self.source, Source::System) && is_paused()
    }
}

impl Source {
    fn read(&self) -> Duration {
        match self {
            Self::System => uptime(),
            Self::Tokio(start) => start.elapsed(),
            Self::Simulation(simulation) => simulation.uptime(),
        }
    }
}

/// Returns `true` if tokio's clock is paused, or has been. tokio has no function for that, but
/// otherwise its clock is that of std.
pub(super) fn is_paused() -> bool {
    let before = std::time::Instant::now();
    let of_tokio = tokio::time::Instant::now().into_std();
    simulation().is_some() || !(before..=std::time::Instant::now()).contains(&of_tokio)
}

#[cfg(unix)]
fn uptime() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = rustix::time::ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = rustix::time::ClockId::Monotonic;
    Duration::try_from(rustix::time::clock_gettime(clock)).unwrap_or_default()
}

#[cfg(not(unix))]
fn uptime() -> Duration {
    static START: std::sync::OnceLock<std::time::Instant> = std::sync::OnceLock::new();
    START.get_or_init(std::time::Instant::now).elapsed()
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

    #[tokio::test]
    async fn a_clock_follows_only_a_pause_from_before_its_start() {
        let early = Clock::start();
        assert!(!early.ignores_pause());
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(3600)).await;
        let late = Clock::start();
        tokio::time::advance(Duration::from_secs(3600)).await;
        assert_eq!(late.now(), Instant::from_millis(3_600_000));
        assert_eq!((early.ignores_pause(), late.ignores_pause()), (true, false));
    }
}
