//! The command line.
//!
//! Exit codes: 0 for success, 1 if an expectation was not met, 2 for wrong input.

mod compare;
mod experiment;
mod grid;
mod lifeguard;
mod loss;
mod plan;
mod plane;
mod presets;
mod publish;
mod rapid;
mod replay;
mod rumors;
mod run;
mod scale;
mod script;
mod statuses;
mod swarm;
mod sweep;
mod swim;
mod systems;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use clap::{Parser, Subcommand};
use mingle_sim::{BETWEEN_LINES, Progress, REDRAW, watched};
use serde::Serialize;

#[derive(Debug, Parser)]
#[command(
    name = "mingle-sim",
    version,
    about = "Simulate whole clusters in one process and in virtual time, repeatable from a seed",
    long_about = "Simulate whole clusters in one process and in virtual time, repeatable from a seed.\n\n\
        The nodes run the same protocol code as a real agent. One simulated run is called a world: \
        a cluster with its network, clocks and faults. Its seed decides everything that happens by \
        chance, so the same seed repeats the same world.",
    infer_subcommands = true,
    after_help = "Example: mingle-sim run crates/sim/scenarios/r13-pause.toml\n\n\
        Exit codes: 0 success, 1 an expectation was not met or a check failed, 2 wrong input.\n\
        docs/reference/scenarios.md explains how to write scenarios and read the tables."
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a scenario, and report its results.
    ///
    /// A scenario is a TOML file that describes a cluster, its network, faults, and expectations.
    Run(run::Options),
    /// Run two scenarios with the same seeds, and show where they differ by more than noise.
    Compare(compare::Options),
    /// Run scenarios with mingle's rules and with Go memberlist's, and compare both in one table.
    Presets(presets::Options),
    Plan(plan::Options),
    Replay(replay::Options),
    Swarm(swarm::Options),
    /// Run many random worlds with typed messages, and stop at the first in which something goes wrong.
    ///
    /// In each world, some hosts request from each other and publish messages, while streams break,
    /// processes crash and subscribers stall. For a world that fails, the command prints everything that
    /// happened in it.
    #[command(after_help = "Example: mingle-sim messages --seeds 10000 --from 1")]
    Messages(sweep::Options),
    /// Run many random worlds with stores and kept messages, and stop at the first that fails.
    ///
    /// In each world, some hosts write, remove and publish, while the network splits, processes crash,
    /// disks fail and clocks jump. No removed key may return, and no message may arrive twice.
    #[command(after_help = "Example: mingle-sim replicas --seeds 1000000")]
    Replicas(sweep::Options),
    Rumors(rumors::Options),
    /// Run many random worlds with a lock, and stop at the first that fails.
    ///
    /// In each world, clients wait for the lock, write to fenced storage and release it, while messages
    /// get lost, processes pause, and clocks drift or jump. Each history must be linearizable.
    #[command(after_help = "Example: mingle-sim leases --seeds 100000")]
    Leases(sweep::Options),
    /// Run many random worlds with services, and stop at the first that fails.
    ///
    /// In each world, agents change their services, while they crash, move and are cut off. No instance
    /// may outlive its member, and all catalogues must agree after the network has healed.
    #[command(after_help = "Example: mingle-sim services --seeds 10000")]
    Services(sweep::Options),
    Statuses(statuses::Options),
    /// Run many random worlds with events and rotations of keys, and stop at the first that fails.
    ///
    /// In each world, mingle nodes and Serf agents send events, while packets get lost and nodes restart. Each
    /// event must run once. Then rotations overlap and are killed, and must lock nobody out.
    #[command(after_help = "Example: mingle-sim serf --seeds 10000")]
    Serf(sweep::Options),
    Publish(publish::Options),
    Script(script::Options),
    Lifeguard(lifeguard::Options),
    Plane(plane::Options),
    Loss(loss::Options),
    Grid(grid::Options),
    Scale(scale::Options),
    Rapid(rapid::Options),
    Swim(swim::Options),
}

/// The reason why a command failed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// An expectation was not met. The details have been printed.
    Unmet,
    /// The input is wrong, for the reason in this text.
    Input(String),
}

/// Parses a duration on the command line.
fn duration(text: &str) -> Result<Duration, String> {
    humantime::parse_duration(text).map_err(|error| format!("{error}; write it as 512ms or 2s"))
}

/// Parses a share on the command line, such as `5%` or `0.05`.
fn share(text: &str) -> Result<f64, String> {
    let (number, unit) = match text.strip_suffix('%') {
        Some(number) => (number, 100.0),
        None => (text, 1.0),
    };
    let number: f64 = number.trim().parse().map_err(|error| format!("{error}; write it as 5%"))?;
    let share = number / unit;
    if (0.0..=1.0).contains(&share) {
        Ok(share)
    } else {
        Err("a share must be from 0% to 100%; write it as 5%".to_owned())
    }
}

/// Checks that a page can be written to this path before hours of simulation depend on it.
fn writable(text: &str) -> Result<PathBuf, String> {
    let path = PathBuf::from(text);
    let was_there = path.exists();
    let describe = |error| format!("{error}; choose another path");
    File::options().append(true).create(true).open(&path).map_err(describe)?;
    if !was_there {
        std::fs::remove_file(&path).map_err(describe)?;
    }
    Ok(path)
}

/// Makes the first Ctrl-C end the run with the results so far, and the second one kill the process.
fn stop_on_interrupt() -> Result<Arc<AtomicBool>, Failure> {
    use signal_hook::consts::SIGINT;
    use signal_hook::flag;
    let stop = Arc::new(AtomicBool::new(false));
    flag::register_conditional_shutdown(SIGINT, 130, Arc::clone(&stop))
        .and_then(|_| flag::register(SIGINT, Arc::clone(&stop)))
        .map_err(|error| Failure::Input(format!("cannot handle Ctrl-C: {error}")))?;
    Ok(stop)
}

/// Returns the given values, or the default if the list is empty.
fn or<T: Clone>(given: &[T], otherwise: Vec<T>) -> Vec<T> {
    if given.is_empty() { otherwise } else { given.to_vec() }
}

/// Returns the command line, which reproduces a page.
fn command_line() -> String {
    let words: Vec<String> = std::env::args().skip(1).collect();
    format!("mingle-sim {}", words.join(" "))
}

/// Prints the results of an experiment, and writes its page. After an interrupt, it does neither.
fn deliver(
    progress: &Progress,
    json: bool,
    report: Option<&Path>,
    results: &impl Serialize,
    text: &str,
    page: impl FnOnce(&str) -> String,
) -> Result<(), Failure> {
    if progress.is_stopped() {
        eprintln!("mingle-sim: interrupted; results need all worlds, so there are none");
        return Err(Failure::Unmet);
    }
    if let Some(path) = report {
        std::fs::write(path, page(&command_line()))
            .map_err(|error| unwritable("--report", path, &error))?;
    }
    if json {
        println!("{}", serde_json::to_string(results).expect("results are plain data"));
    } else {
        print!("{text}");
    }
    Ok(())
}

/// Reads a text file. `what` names the kind of file in errors.
fn read_text(path: &Path, what: &str) -> Result<String, Failure> {
    let file = path.display();
    let bytes = std::fs::read(path)
        .map_err(|error| Failure::Input(format!("{file}: {error}; give the path of {what}")))?;
    let text = mingle_proto::decode_text(&bytes);
    text.map(str::to_owned).map_err(|error| Failure::Input(format!("{file} {error}")))
}

fn unwritable(option: &str, path: &Path, error: &std::io::Error) -> Failure {
    Failure::Input(format!("{option} {}: {error}; choose another path", path.display()))
}

pub(crate) fn run() -> ExitCode {
    mingle_sim::exit_on_closed_pipe();
    let result = match Arguments::parse().command {
        Command::Replay(options) => replay::run(&options),
        Command::Run(options) => run::run(&options),
        Command::Compare(options) => compare::run(&options),
        Command::Presets(options) => presets::run(&options),
        Command::Lifeguard(options) => lifeguard::run(&options),
        Command::Grid(options) => grid::run(&options),
        Command::Loss(options) => loss::run(&options),
        Command::Messages(options) => sweep::run(&sweep::MESSAGES, &options),
        Command::Replicas(options) => sweep::run(&sweep::REPLICAS, &options),
        Command::Leases(options) => sweep::run(&sweep::LEASES, &options),
        Command::Services(options) => sweep::run(&sweep::SERVICES, &options),
        Command::Serf(options) => sweep::run(&sweep::SERF, &options),
        Command::Statuses(options) => statuses::run(&options),
        Command::Rumors(options) => rumors::run(&options),
        Command::Plan(options) => plan::run(&options),
        Command::Plane(options) => plane::run(&options),
        Command::Publish(options) => publish::run(&options),
        Command::Rapid(options) => rapid::run(&options),
        Command::Scale(options) => scale::run(&options),
        Command::Script(options) => script::run(&options),
        Command::Swarm(options) => swarm::run(&options),
        Command::Swim(options) => swim::run(&options),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Unmet) => ExitCode::from(1),
        Err(Failure::Input(what)) => {
            eprintln!("mingle-sim: {what}");
            ExitCode::from(2)
        }
    }
}
