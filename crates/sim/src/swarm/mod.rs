//! Runs worlds that are drawn from seeds until one of them fails, and shrinks that one.
//!
//! Each seed enables only some kinds of faults, so that no kind hides the effects of another (swarm
//! testing; Groce and others, 2012).

mod draw;
mod shrink;

use std::ops::Range;
use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, mpsc};
use std::thread;

use serde::Serialize;

pub use draw::draw;
pub use shrink::{Shrunk, shrink};

use crate::run::outcome::Outcome;
use crate::scenario::Scenario;

/// The failure of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Trouble {
    /// The checker that found it, or the expectation that was not met, such as `agreement`.
    pub checker: String,
    /// A description.
    pub what: String,
}

/// A finished world without the membership protocol.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Summary {
    /// The time that passed in the world.
    pub simulated: std::time::Duration,
    /// The two main things that happened in it, each with its number.
    pub counts: [(&'static str, usize); 2],
    /// The first broken promise.
    pub trouble: Option<Trouble>,
}

/// Runs such worlds on several threads until one fails or `stop` is set. Calls `report` after each.
/// Returns the number of worlds, and the lowest seed that failed.
pub fn sweep_small(
    run: fn(u64) -> Summary,
    seeds: Range<u64>,
    threads: usize,
    stop: &AtomicBool,
    report: impl FnMut(&Summary),
) -> (u64, Option<(u64, Trouble)>) {
    let run = |seed| {
        let summary = run(seed);
        let trouble = summary.trouble.clone();
        (summary, trouble)
    };
    until_failure(seeds, threads, stop, run, report)
}

/// Returns the failure of a checker.
pub(crate) fn trouble(checker: &str, what: String) -> Result<(), Trouble> {
    Err(Trouble { checker: checker.to_owned(), what })
}

impl Trouble {
    /// Returns the first failure of a run, if there is one.
    #[must_use]
    pub fn of(outcome: &Outcome) -> Option<Self> {
        if let Some(finding) = outcome.findings.first() {
            let what = format!("n{}: {}", finding.host, finding.what);
            return Some(Self { checker: finding.checker.to_owned(), what });
        }
        let unmet = outcome.unmet.first()?;
        Some(Self { checker: unmet.expected.to_owned(), what: unmet.came.clone() })
    }
}

/// A finished run.
#[derive(Debug)]
pub struct Ran {
    /// The seed.
    pub seed: u64,
    /// The result.
    pub outcome: Outcome,
}

/// The result of a sweep.
#[derive(Debug)]
pub struct Swept {
    /// Number of finished runs.
    pub ran: u64,
    /// The lowest seed that failed, with its scenario and the failure.
    pub failed: Option<(u64, Scenario, Trouble)>,
}

/// Runs the worlds of `seeds` on several threads until one fails or `stop` is set. Calls `report`
/// after each run, in the order in which the runs end.
pub fn sweep(
    seeds: Range<u64>,
    threads: usize,
    stop: &AtomicBool,
    report: impl FnMut(&Ran),
) -> Swept {
    let run = |seed| {
        let scenario = draw(seed);
        let outcome = scenario.run(seed).expect("drawn scenarios are valid");
        let failure = Trouble::of(&outcome).map(|trouble| (scenario, trouble));
        (Ran { seed, outcome }, failure)
    };
    let (ran, failed) = until_failure(seeds, threads, stop, run, report);
    Swept { ran, failed: failed.map(|(seed, (scenario, trouble))| (seed, scenario, trouble)) }
}

/// Runs something for each seed on several threads, until a run returns a failure or `stop` is set.
/// Returns the number of runs, and the failure of the lowest seed.
fn until_failure<R: Send, F: Send>(
    seeds: Range<u64>,
    threads: usize,
    stop: &AtomicBool,
    run: impl Fn(u64) -> (R, Option<F>) + Sync,
    mut report: impl FnMut(&R),
) -> (u64, Option<(u64, F)>) {
    let next = AtomicU64::new(seeds.start);
    let until = AtomicU64::new(seeds.end);
    let failed: Mutex<Option<(u64, F)>> = Mutex::new(None);
    let (results, arrived) = mpsc::channel();
    let mut ran = 0;
    thread::scope(|scope| {
        for _ in 0..threads.max(1) {
            let (next, until, failed, results) = (&next, &until, &failed, results.clone());
            let run = &run;
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= until.load(Ordering::Relaxed) {
                        return;
                    }
                    let ran = panic::catch_unwind(AssertUnwindSafe(|| run(seed)));
                    let (result, failure) = ran.unwrap_or_else(|panic| {
                        stop.store(true, Ordering::Relaxed);
                        eprintln!("seed {seed} panicked");
                        panic::resume_unwind(panic)
                    });
                    if let Some(failure) = failure {
                        until.fetch_min(seed, Ordering::Relaxed);
                        let mut failed = failed.lock().expect("no thread panics with it");
                        if failed.as_ref().is_none_or(|(other, _)| *other > seed) {
                            *failed = Some((seed, failure));
                        }
                    }
                    // The receiver is gone if `report` has panicked.
                    drop(results.send(result));
                }
            });
        }
        drop(results);
        for result in arrived {
            ran += 1;
            report(&result);
        }
    });
    (ran, failed.into_inner().expect("no thread panics with it"))
}
