//! Runs scenarios in parallel and reports their results.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use mingle::sync::lock;

use crate::context::Context;
use crate::peers::Peers;
use crate::scenarios::Scenario;

/// The options of a run: which scenarios to run, and how.
#[derive(Debug, Clone)]
pub(crate) struct RunOptions {
    /// Runs only the scenarios whose name contains this text. Empty selects all.
    pub(crate) filter: String,
    /// Selects whether logs are kept.
    pub(crate) logs: LogKeeping,
    /// The number of scenarios that run at the same time. Each has its own log directory and ports.
    pub(crate) jobs: NonZeroUsize,
}

/// Selects whether the logs of the processes are kept.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LogKeeping {
    /// Logs are removed. If a scenario fails, the last lines of its logs are printed first.
    Discard,
    /// Logs stay in this directory, in one subdirectory for each scenario.
    In(PathBuf),
}

/// The numbers of scenarios that passed and failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Tally {
    /// Scenarios that passed.
    pub(crate) passed: usize,
    /// Scenarios that failed.
    pub(crate) failed: usize,
}

/// Runs the selected scenarios, one group after the other. Prints one line for each as it ends,
/// details of failures, and the totals.
///
/// # Errors
///
/// Fails if no scenario is selected, or if a log directory cannot be created. A failed scenario is
/// counted in the [`Tally`] and is not an error.
pub(crate) fn run(peers: &Peers, groups: &[&[Scenario]], options: &RunOptions) -> Result<Tally> {
    let scratch = tempfile::Builder::new().prefix("mingle-interop-").tempdir()?;
    let logs = match &options.logs {
        LogKeeping::Discard => scratch.path(),
        LogKeeping::In(folder) => folder,
    };
    let tally = Mutex::new(Tally::default());
    for scenarios in groups {
        let mut queue = VecDeque::new();
        for scenario in scenarios.iter().filter(|it| it.name.contains(&options.filter)) {
            let log_dir = empty_folder(&logs.join(scenario.name))?;
            queue.push_back((scenario, Context::new(peers.clone(), log_dir)));
        }
        work_through(queue, options.jobs, |(scenario, context)| {
            let (verdict, report) = run_one(scenario, &context);
            let mut tally = lock(&tally);
            tally.count(verdict);
            print!("{report}");
        });
    }
    let tally = tally.into_inner().unwrap_or_else(PoisonError::into_inner);
    ensure!(
        tally != Tally::default(),
        "no scenario has {:?} in its name; `list` shows them all",
        options.filter
    );
    println!("{} passed, {} failed", tally.passed, tally.failed);
    Ok(tally)
}

/// Processes the queue with `jobs` threads.
pub(crate) fn work_through<T: Send>(
    queue: VecDeque<T>,
    jobs: NonZeroUsize,
    work: impl Fn(T) + Sync,
) {
    let queue = Mutex::new(queue);
    let next = || lock(&queue).pop_front();
    thread::scope(|scope| {
        for _ in 0..jobs.get() {
            scope.spawn(|| {
                while let Some(item) = next() {
                    work(item);
                }
            });
        }
    });
}

/// Creates an empty directory, so that no logs of an earlier run remain in it.
pub(crate) fn empty_folder(folder: &Path) -> Result<PathBuf> {
    let making = || format!("creating the directory {}", folder.display());
    if folder.exists() {
        fs::remove_dir_all(folder).with_context(making)?;
    }
    fs::create_dir_all(folder).with_context(making)?;
    Ok(folder.to_owned())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Passed,
    Failed,
}

impl Tally {
    fn count(&mut self, verdict: Verdict) {
        match verdict {
            Verdict::Passed => self.passed += 1,
            Verdict::Failed => self.failed += 1,
        }
    }
}

/// Runs a scenario in its own thread, so that a panic fails only this scenario.
fn run_one(scenario: &Scenario, context: &Context) -> (Verdict, String) {
    let start = Instant::now();
    let end = thread::scope(|scope| scope.spawn(|| (scenario.run)(context)).join());
    let result = end.unwrap_or_else(|_| Err(anyhow!("the scenario panicked")));
    let elapsed = start.elapsed();
    match result {
        Ok(()) => (Verdict::Passed, summary(scenario, elapsed, "ok")),
        Err(error) => {
            let mut report = summary(scenario, elapsed, "FAILED");
            let _ = writeln!(report, "    {error:#}");
            report.push_str(&log_tails(context.log_dir()));
            (Verdict::Failed, report)
        }
    }
}

fn summary(scenario: &Scenario, elapsed: Duration, verdict: &str) -> String {
    let Scenario { name, shows, .. } = scenario;
    format!("{verdict:6} {name:24} {:6.1} s  {shows}\n", elapsed.as_secs_f32())
}

fn log_tails(log_dir: &Path) -> String {
    let entries = fs::read_dir(log_dir).into_iter().flatten().flatten();
    let mut logs = Vec::from_iter(entries.map(|entry| entry.path()).filter(|it| it.is_file()));
    logs.sort();
    let mut tails = String::new();
    for log in logs {
        let bytes = fs::read(&log).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let lines: Vec<_> = text.lines().collect();
        let tail = &lines[lines.len().saturating_sub(TAIL_LINES)..];
        let (shown, all) = (tail.len(), lines.len());
        let _ = writeln!(tails, "    --- the last {shown} of {all} lines of {}", log.display());
        for line in tail {
            let _ = writeln!(tails, "    | {line}");
        }
    }
    tails
}

const TAIL_LINES: usize = 25;
