//! `cargo xtask bench pressure`: tests that no other load on an agent delays its gossip.
//!
//! Each case is a file of this folder with one [`Case`], and an entry in [`CASES`]. It runs against
//! a real agent in a cluster of three, in a network namespace of its own.

mod connections;
mod expressions;
mod messages;
mod stage;
mod streams;
mod unread;
mod watchers;

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use clap::Args;

use self::stage::{Reader, Stage};
use crate::agent::{self, isolated::Isolated};
use crate::shell::{cargo, run as shell};

/// One kind of load.
#[derive(Debug)]
struct Case {
    /// Its name on the command line.
    name: &'static str,
    /// The load and its limit, as the result line shows it.
    load: &'static str,
    /// Flags for the agent under load, besides those that every agent gets.
    flags: &'static [&'static str],
    /// The destination of the agent's log.
    reader: Reader,
    /// Puts the load on the first agent of the stage, and returns when it is over. Fails when the agent answers wrongly.
    press: fn(&mut Stage) -> Result<()>,
}

/// Every case, in the order in which they run.
const CASES: [&Case; 6] = [
    &expressions::CASE,
    &unread::CASE,
    &connections::CASE,
    &watchers::CASE,
    &messages::CASE,
    &streams::CASE,
];

/// The longest that a deadline of the node may be delayed.
const MAX_DELAY: Duration = Duration::from_millis(50);

/// Options of `cargo xtask bench pressure`.
#[derive(Debug, Args)]
pub(super) struct Options {
    /// The cases to run; all of them without a name.
    #[arg(value_name = "CASE")]
    cases: Vec<String>,
    #[command(flatten)]
    isolated: Isolated,
}

/// Runs the cases, and prints the longest delay of a deadline in each.
///
/// # Errors
///
/// Fails if a deadline was delayed by more than [`MAX_DELAY`], or if an agent was suspected.
pub(super) fn run(options: &Options) -> Result<()> {
    for name in &options.cases {
        if !CASES.iter().any(|case| case.name == name) {
            let names: Vec<_> = CASES.iter().map(|case| case.name).collect();
            bail!("there is no case {name:?}; choose from {}", names.join(", "));
        }
    }
    let build_crowd = || shell(&mut cargo(["build", "--workspace", "--example", "crowd"]));
    let check = |agent: &Path, logs: &Path| measure(agent, logs, &options.cases);
    options.isolated.run(build_crowd, agent::for_release, check)
}

/// Runs the chosen cases one after another, each with agents of its own.
fn measure(agent: &Path, folder: &Path, chosen: &[String]) -> Result<()> {
    let is_chosen = |case: &Case| chosen.is_empty() || chosen.iter().any(|name| name == case.name);
    let mut failed = Vec::new();
    for (cluster, case) in (1..).zip(CASES).filter(|(_, case)| is_chosen(case)) {
        let mut stage = Stage::start(agent, folder, cluster, case)?;
        let pressed = (case.press)(&mut stage);
        let suspected = stage.suspected()?;
        let delay = stage.longest_delay()?;
        let who = if suspected.is_empty() { "no agent".to_owned() } else { suspected.join(", ") };
        println!("{}: longest delay {delay:?}, {who} suspected ({})", case.name, case.load);
        if let Err(error) = &pressed {
            println!("{}: {error:#}", case.name);
        }
        if pressed.is_err() || delay > MAX_DELAY || !suspected.is_empty() {
            failed.push(case.name);
        }
    }
    ensure!(
        failed.is_empty(),
        "failed: {}; a deadline may be delayed by {MAX_DELAY:?}, and no agent may be suspected",
        failed.join(", ")
    );
    Ok(())
}
