//! Runs many worlds of one scenario on all cores.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use super::outcome::Outcome;
use crate::scenario::{Scenario, ScenarioError};
use crate::world::Watch;

/// The progress of running worlds, readable from other threads.
#[derive(Debug, Default)]
pub struct Progress {
    simulated: AtomicU64,
    done: AtomicU64,
    stop: Arc<AtomicBool>,
}

impl Progress {
    /// Creates the progress of worlds that end early once `stop` is set.
    #[must_use]
    pub fn until(stop: Arc<AtomicBool>) -> Self {
        Self { stop, ..Self::default() }
    }

    /// Returns `true` if the worlds were asked to end early.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Returns the simulated time that has passed in all worlds together.
    #[must_use]
    pub fn simulated(&self) -> Duration {
        Duration::from_millis(self.simulated.load(Ordering::Relaxed))
    }

    /// Returns how many worlds have ended.
    #[must_use]
    pub fn done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    pub(crate) fn passed(&self, time: Duration) {
        let millis = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.simulated.fetch_add(millis, Ordering::Relaxed);
    }
}

/// Runs the scenario once for each seed, at most `at_a_time` worlds in parallel, and returns the
/// outcomes in the order of the seeds. If the run is stopped early, unfinished worlds are left out.
///
/// # Errors
///
/// Fails if the scenario cannot be run.
pub fn repeat(
    scenario: &Scenario,
    seeds: &[u64],
    at_a_time: usize,
    progress: &Progress,
) -> Result<Vec<Outcome>, ScenarioError> {
    let run = |&seed: &u64| scenario.run_watched(seed, Watch::new(scenario), progress);
    let results = side_by_side(seeds, at_a_time, progress, |seed| match run(seed) {
        Err(ScenarioError::Stopped) => None,
        result => Some(result),
    });
    results.into_iter().collect()
}

/// Processes the items on at most `at_a_time` threads, and returns the results in the order of the
/// items. A thread ends when `work` returns `None`, which means that the run was stopped.
pub(crate) fn side_by_side<T: Sync, R: Send>(
    items: &[T],
    at_a_time: usize,
    progress: &Progress,
    work: impl Fn(&T) -> Option<R> + Sync,
) -> Vec<R> {
    let results = Mutex::new(items.iter().map(|_| None).collect::<Vec<_>>());
    let next = AtomicUsize::new(0);
    on_threads(at_a_time.min(items.len()), &|| loop {
        let index = next.fetch_add(1, Ordering::Relaxed);
        let Some(result) = items.get(index).and_then(&work) else { return };
        progress.done.fetch_add(1, Ordering::Relaxed);
        results.lock().unwrap_or_else(PoisonError::into_inner)[index] = Some(result);
    });
    results.into_inner().unwrap_or_else(PoisonError::into_inner).into_iter().flatten().collect()
}

/// Takes a trait object, so that the code for threads is not compiled again for each experiment.
fn on_threads(count: usize, work: &(dyn Fn() + Sync)) {
    thread::scope(|scope| {
        for _ in 0..count.max(1) {
            scope.spawn(work);
        }
    });
}

/// Returns how many worlds can run in parallel.
#[must_use]
pub fn cores() -> usize {
    thread::available_parallelism().map_or(1, std::num::NonZero::get)
}
