//! `cargo xtask ci` and `cargo xtask release-check`: run the steps, and report what each has cost.

mod inputs;
mod record;
mod release;
mod report;
mod runner;
mod steps;
#[cfg(test)]
mod tests;

use std::thread;
use std::time::Instant;

use anyhow::{Result, ensure};
use clap::Args;

use crate::shell::{root, target_folder};
use crate::tools;
use report::{Row, Verdict, report};
use runner::{Lane, Runner};
use steps::{FIRST, LANES, Lanes, Step};

/// Options of `cargo xtask ci` and `cargo xtask release-check`.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Skip these steps.
    #[arg(long, value_name = "STEPS", value_delimiter = ',')]
    skip: Vec<String>,
    /// Run only these steps. `ci` repeats them even if their inputs have not changed.
    #[arg(long, value_name = "STEPS", value_delimiter = ',', conflicts_with = "skip")]
    only: Vec<String>,
    /// List the steps, and why each would run.
    #[arg(long)]
    list: bool,
}

/// The extent of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Change,
    Release,
}

/// Runs the selected steps.
///
/// # Errors
///
/// Fails if a step fails.
pub(crate) fn run(options: &Options, scope: Scope) -> Result<()> {
    for name in options.skip.iter().chain(&options.only) {
        ensure!(
            all(scope).any(|step| step.name == name),
            "there is no step {name:?}; --list shows them"
        );
    }
    let runner = Runner { options, scope, root: root(), target: target_folder() };
    if options.list {
        for step in all(scope) {
            println!(
                "{:12} {}\n{:12} ({})",
                step.name,
                step.command,
                "",
                runner.plan(step)?.row.why
            );
        }
        return Ok(());
    }
    let began = Instant::now();
    tools::install(steps::TOOLS);
    let mut rows = runner.each(FIRST, Lane::Alone)?;
    if rows.iter().all(|row| row.verdict != Verdict::Failed) {
        rows.extend(concurrently(&runner, LANES)?);
        if scope == Scope::Release {
            rows.extend(concurrently(&runner, release::LANES)?);
            rows.extend(runner.each(release::LAST, Lane::Alone)?);
            rows.iter_mut().try_for_each(|row| runner.confirm(row))?;
        } else {
            rows.extend(runner.each(steps::LAST, Lane::Alone)?);
        }
    }
    println!("== this run took {:.1} minutes", began.elapsed().as_secs_f64() / 60.0);
    report(&rows)
}

fn all(scope: Scope) -> impl Iterator<Item = &'static Step> {
    let in_lanes = |lanes: Lanes| lanes.iter().flat_map(|(_, steps)| *steps);
    let long = in_lanes(release::LANES).chain(release::LAST);
    let short = FIRST.iter().chain(in_lanes(LANES)).chain(steps::LAST);
    short.chain(long.filter(move |_| scope == Scope::Release))
}

fn concurrently(runner: &Runner<'_>, lanes: Lanes) -> Result<Vec<Row<'static>>> {
    let is_alone = runner.options.only.len() == 1;
    thread::scope(|scope| {
        let lanes = Vec::from_iter(lanes.iter().map(|&(niceness, steps)| {
            let lane = if is_alone { Lane::Alone } else { Lane::Shared(niceness) };
            scope.spawn(move || runner.each(steps, lane))
        }));
        let mut rows = Vec::new();
        for lane in lanes {
            rows.extend(lane.join().expect("it does not panic")?);
        }
        Ok(rows)
    })
}
