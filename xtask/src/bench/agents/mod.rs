//! `cargo xtask bench agents`: hundreds of real agents go through an operator's day.

mod day;
mod evidence;
mod fleet;
mod http;
mod report;
mod system;
mod throttle;

use std::net::TcpListener;
use std::path::{self, Path, PathBuf};
use std::thread;

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum as _};

use self::day::{Day, Step};
use self::fleet::{Fleet, Pace};
use self::system::{Kind, SERVICE_PORT, System};
use super::crowd::address;
use crate::agent::{self, isolated::Isolated};

/// Options of `cargo xtask bench agents`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  cargo xtask bench agents --nodes 300
  cargo xtask bench agents --nodes 100 --other old/mingle --serf /usr/bin/serf --consul /usr/bin/consul
  cargo xtask bench agents --nodes 300 --steps restart-all,restart-all,restart-all
  cargo xtask bench agents --nodes 1000 --group 25
  cargo xtask bench agents --nodes 100 --throttle 100
  taskset -c 0 cargo xtask bench agents --nodes 300 --shared-listener --steps query")]
pub(super) struct Options {
    /// The number of agents.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(10..=2000))]
    nodes: u16,
    /// The steps after the start and the rest [default: all].
    #[arg(long, value_delimiter = ',', value_name = "STEP")]
    steps: Vec<Step>,
    /// Measure only the start.
    #[arg(long, conflicts_with = "steps")]
    start_only: bool,
    /// Serve all health checks from one listener. Its queue overflows when the CPUs are saturated,
    /// so checks time out.
    #[arg(long)]
    shared_listener: bool,
    /// Start mingle's agents without a service, like those of Serf.
    #[arg(long)]
    no_service: bool,
    #[command(flatten)]
    pace: Pace,
    /// Also measure this program of mingle, such as an earlier version.
    #[arg(long, value_name = "FILE")]
    other: Option<PathBuf>,
    /// Also measure this program of Serf.
    #[arg(long, value_name = "FILE")]
    serf: Option<PathBuf>,
    /// Also measure this program of Consul, with three servers among its agents.
    #[arg(long, value_name = "FILE")]
    consul: Option<PathBuf>,
    #[command(flatten)]
    isolated: Isolated,
}

/// Runs the day for each system, and prints the costs of its steps.
///
/// # Errors
///
/// Fails if a step of any system fails.
pub(super) fn run(options: &Options) -> Result<()> {
    options.isolated.run(|| Ok(()), agent::for_release, |agent, logs| measure(options, agent, logs))
}

fn measure(options: &Options, agent: &Path, logs: &Path) -> Result<()> {
    let ips = if options.shared_listener {
        vec!["0.0.0.0".to_owned()]
    } else {
        (0..options.nodes).map(|number| address(number.into())).collect()
    };
    for ip in ips {
        let service = TcpListener::bind((ip, SERVICE_PORT))?;
        thread::spawn(move || service.incoming().for_each(drop));
    }
    let programs = [
        ("mingle", Kind::Mingle, Some(agent)),
        ("other", Kind::Mingle, options.other.as_deref()),
        ("serf", Kind::Serf, options.serf.as_deref()),
        ("consul", Kind::Consul, options.consul.as_deref()),
    ];
    let runs_all = options.steps.is_empty() && !options.start_only;
    let steps = if runs_all { Step::value_variants() } else { &options.steps };
    let mut failed = Vec::new();
    for (name, kind, program) in programs {
        let Some(program) = program else { continue };
        let system =
            System { kind, program: path::absolute(program)?, has_service: !options.no_service };
        report::print_heading(&system.version()?, options.nodes);
        let fleet = Fleet::new(system, &logs.join(name), options.nodes, options.pace)?;
        if let Err(error) = Day::run(fleet, steps) {
            println!("{name}: {error:#}");
            failed.push(name);
        }
    }
    ensure!(failed.is_empty(), "the day has failed for: {}", failed.join(", "));
    Ok(())
}
