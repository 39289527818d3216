//! The table at the end of a run.

use std::fmt;

use anyhow::{Result, ensure};

use super::record::Cost;
use super::steps::Step;

pub(super) struct Row<'a> {
    pub(super) step: &'a Step,
    pub(super) verdict: Verdict,
    /// The costs of its parts, including those that passed in earlier runs.
    pub(super) costs: Vec<Cost>,
    pub(super) why: String,
    /// The command and the last output of each part that has failed.
    pub(super) failures: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Passed,
    /// It passed in an earlier run with the same inputs.
    Cached,
    Skipped,
    Failed,
    /// It passed, but its inputs have changed during this run.
    Stale,
}

impl Verdict {
    const ALL: [Self; 5] = [Self::Passed, Self::Cached, Self::Skipped, Self::Failed, Self::Stale];

    fn word(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Cached => "cached",
            Self::Skipped => "skipped",
            Self::Failed => "FAILED",
            Self::Stale => "STALE",
        }
    }
}

impl Row<'_> {
    pub(super) fn cost(&self) -> Cost {
        [0, 1].map(|column| self.costs.iter().fold(0.0, |sum, cost| sum + cost[column]))
    }
}

impl fmt::Display for Row<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, result, [seconds, core]) = (self.step.name, self.verdict.word(), self.cost());
        write!(f, "{name:12} {result:7} {seconds:7.0} {core:7.0}  {}", self.why)
    }
}

/// Prints the table, and fails if a step has failed or is stale.
pub(super) fn report(rows: &[Row<'_>]) -> Result<()> {
    // The output of a long run is often cut, or too long to search.
    rows.iter().flat_map(|row| &row.failures).for_each(|failure| println!("\n{failure}"));
    println!("\nstep         result  seconds  core s  why");
    rows.iter().for_each(|row| println!("{row}"));
    let count = |verdict| rows.iter().filter(|row| row.verdict == verdict).count();
    let counts = Verdict::ALL.map(|it| format!("{} {}", count(it), it.word().to_lowercase()));
    let core: f64 = rows.iter().map(|row| row.cost()[1]).sum();
    println!("{}; {:.0} core minutes in total", counts.join(", "), core / 60.0);
    ensure!(count(Verdict::Failed) == 0, "a step has failed; its command is above the table");
    ensure!(count(Verdict::Stale) == 0, "files have changed during the run; run it again");
    Ok(())
}

/// Returns the first panics and the end of a failed step's output. Other tests often run after the one
/// that failed, and a CI service may keep only the end of the log.
pub(super) fn excerpt(printed: &str) -> String {
    const LINES: usize = 30;
    let lines = Vec::from_iter(printed.lines().filter(|line| !line.is_empty()));
    let end = lines.len().saturating_sub(LINES);
    let panics = (0..end).filter(|&at| lines[at].contains(" panicked at "));
    let messages = panics.flat_map(|at| lines[at..end].iter().take(4)).take(LINES);
    Vec::from_iter(messages.chain(&lines[end..]).copied()).join("\n")
}
