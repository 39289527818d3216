//! The command line.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Parser, Subcommand};

use crate::chaos::{
    ChaosOptions, CouncilOptions, Length, MemberOptions, run_chaos, run_councils, run_member,
    unmet_needs,
};
use crate::peers::{Peers, Transport, crowds, install, install_released, last_release};
use crate::runner::{LogKeeping, RunOptions, run};
use crate::scenarios::{MOVES, RELEASED, SCENARIOS};
use crate::soak::{CountOptions, SoakOptions, run_count, run_soak};

/// Live tests against real Serf agents and real memberlist nodes.
///
/// The peers are installed in target/interop/peers, or in the directory that MINGLE_PEERS names.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Download, unpack and compile the missing peers, and print the version of every peer.
    Install,
    /// Compile the Go memberlist programs for `cargo xtask bench peers`, and print a line of JSON
    /// for each.
    Crowds,
    /// Compile the last release of mingle, and print the paths of its agent and its source.
    LastRelease,
    /// List the scenarios.
    List,
    /// Run scenarios.
    Run {
        /// Run only the scenarios whose name contains this text.
        #[arg(long, value_name = "TEXT", default_value = "")]
        filter: String,
        /// Keep the logs of all processes in this directory.
        #[arg(long, value_name = "DIR")]
        keep_logs: Option<PathBuf>,
        /// Number of scenarios to run at the same time.
        #[arg(long, value_name = "COUNT", default_value = "8")]
        jobs: NonZeroUsize,
        /// Run only the scenarios with released nodes of mingle, which are first compiled from the
        /// repository's history.
        #[arg(long)]
        released: bool,
    },
    /// Run chaos cases: clusters on a virtual network that drops packets. Needs root, `ip` and
    /// `nft`.
    Chaos(ChaosArguments),
    /// Kill, pause and cut off the processes of councils, and check their histories. Needs the same.
    Council(CouncilOptions),
    /// Run one process of such a council.
    #[command(hide = true)]
    CouncilMember(MemberOptions),
    /// Use every feature of five agents, with restarts and failovers, and fail if their costs grow. Needs root.
    Soak(SoakOptions),
    /// Fail if agents have more live allocations after 10,000 operations than after 1,000.
    Count(CountOptions),
}

#[derive(Debug, Args)]
struct ChaosArguments {
    /// Run only the cases whose name contains this text.
    #[arg(long, value_name = "TEXT", default_value = "")]
    filter: String,
    /// Also run the long cases, which take eleven minutes each.
    #[arg(long)]
    long: bool,
    /// Keep the logs of all processes in this directory.
    #[arg(long, value_name = "DIR")]
    keep_logs: Option<PathBuf>,
    /// Number of cases to run at the same time.
    #[arg(long, value_name = "COUNT", default_value = "6")]
    jobs: NonZeroUsize,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
    /// Run mingle agents alone on this transport.
    #[arg(long, value_enum, default_value_t)]
    transport: Transport,
}

pub(crate) fn main() -> ExitCode {
    silence_broken_pipes();
    perform(Arguments::parse().command).unwrap_or_else(|error| {
        eprintln!("mingle-interop: {error:#}");
        ExitCode::FAILURE
    })
}

/// Suppresses the panic message when the reader of standard output has gone, as with `| head`. The
/// panic still unwinds, so running peers are cleaned up.
fn silence_broken_pipes() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let is_broken_pipe = |text: &str| {
            text.starts_with("failed printing to stdout") && text.contains("Broken pipe")
        };
        if !panic.payload_as_str().is_some_and(is_broken_pipe) {
            report(panic);
        }
    }));
}

fn perform(command: Command) -> Result<ExitCode> {
    match command {
        Command::Install => install_and_show()?,
        Command::Crowds => build_crowds_and_show()?,
        Command::LastRelease => {
            let (agent, source) = last_release(&Peers::from_env())?;
            println!("{}\n{}", agent.display(), source.display());
        }
        Command::List => list(),
        Command::Run { filter, keep_logs, jobs, released } => {
            let logs = keep_logs.map_or(LogKeeping::Discard, LogKeeping::In);
            let peers = Peers::from_env();
            let groups: &[_] = if released {
                install_released(&peers)?;
                &[RELEASED]
            } else {
                peers.require_all()?;
                &[SCENARIOS, MOVES]
            };
            let tally = run(&peers, groups, &RunOptions { filter, logs, jobs })?;
            return Ok(if tally.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE });
        }
        Command::Chaos(_) | Command::Council(_) | Command::Soak(_) if !is_fit() => {
            return Ok(ExitCode::from(2));
        }
        Command::Council(options) => run_councils(&options)?,
        Command::CouncilMember(options) => run_member(options)?,
        Command::Soak(options) => run_soak(&options)?,
        Command::Count(options) => run_count(&options)?,
        Command::Chaos(arguments) => return chaos(arguments),
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns `true` if this machine can create virtual networks. Otherwise prints what it lacks.
fn is_fit() -> bool {
    let needs = unmet_needs();
    if !needs.is_empty() {
        eprintln!("mingle-interop: {}", needs.join("\n                "));
    }
    needs.is_empty()
}

/// Exits with 1 if a case failed.
fn chaos(arguments: ChaosArguments) -> Result<ExitCode> {
    let ChaosArguments { filter, long, keep_logs, jobs, json, transport } = arguments;
    let longest = if long { Length::Long } else { Length::Short };
    let logs = keep_logs.map_or(LogKeeping::Discard, LogKeeping::In);
    let options = ChaosOptions { filter, longest, logs, jobs, transport };
    let results = run_chaos(&Peers::from_env(), &options)?;
    print!("{}", if json { results.json()? + "\n" } else { results.table() });
    Ok(if results.failed() == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn install_and_show() -> Result<()> {
    for line in install(&Peers::from_env())? {
        println!("{line}");
    }
    Ok(())
}

/// Prints a crowd that does not compile as a line with an `error`, and still succeeds.
fn build_crowds_and_show() -> Result<()> {
    for crowd in crowds(&Peers::from_env())? {
        println!("{}", serde_json::to_string(&crowd)?);
    }
    Ok(())
}

fn list() {
    for scenario in [SCENARIOS, MOVES, RELEASED].concat() {
        println!("{:24} {}", scenario.name, scenario.shows);
    }
}
