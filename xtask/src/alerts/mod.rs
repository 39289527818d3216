//! `cargo xtask alerts`: tests the alert rules and the dashboard with real agents, induced faults
//! and a real Prometheus.

mod faults;
mod prometheus;
mod syntax;
mod trial;

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use clap::Args;

use crate::agent;
use crate::shell::{isolated, root, run as shell};
use crate::tools;

/// The alert rules.
const RULES: &str = "deploy/prometheus/mingle.rules.yml";
/// Unit tests for the rules that need hours to fire.
const TESTS: &str = "deploy/prometheus/mingle.tests.yml";
/// The Grafana dashboard.
const BOARD: &str = "deploy/grafana/mingle.json";

/// Options of `cargo xtask alerts`.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Test this agent instead of compiling one.
    #[arg(long, value_name = "FILE")]
    agent: Option<PathBuf>,
    /// Keep the logs of all processes in this folder.
    #[arg(long, value_name = "DIR")]
    keep_logs: Option<PathBuf>,
    /// Set in the process that runs inside the namespaces: the folder for the logs.
    #[arg(long, hide = true, value_name = "DIR", requires = "agent")]
    inside: Option<PathBuf>,
}

/// The required programs, and the Debian packages that contain them.
const TOOLS: [(&str, &str); 5] = [
    ("prometheus", "prometheus"),
    ("promtool", "prometheus"),
    ("ip", "iproute2"),
    ("nft", "nftables"),
    ("unshare", "util-linux"),
];

/// Checks the rules with promtool, and then induces the fault of each alert.
///
/// # Errors
///
/// Fails if a tool is missing, if the rules or the dashboard have errors, if an alert does not fire
/// with its fault, or if one fires without a fault.
pub(crate) fn run(options: &Options) -> Result<()> {
    if let (Some(folder), Some(agent)) = (&options.inside, &options.agent) {
        return trial::run(agent, folder);
    }
    tools::require(&TOOLS)?;
    shell(Command::new("promtool").args(["check", "rules", RULES]).current_dir(root()))?;
    shell(Command::new("promtool").args(["test", "rules", TESTS]).current_dir(root()))?;
    let agent = match &options.agent {
        Some(agent) => std::path::absolute(agent)?,
        None => agent::for_release()?,
    };
    let scratch = tempfile::tempdir()?;
    let folder = match &options.keep_logs {
        Some(folder) => std::path::absolute(folder)?,
        None => scratch.path().to_owned(),
    };
    std::fs::create_dir_all(&folder)?;
    run_isolated(&agent, &folder)
}

/// Runs the test in its own namespaces, so that its addresses and firewall rules affect nothing
/// else and no process outlives it.
fn run_isolated(agent: &Path, folder: &Path) -> Result<()> {
    let mut trial = isolated()?;
    trial.arg(env::current_exe()?).args(["alerts", "--agent"]).arg(agent);
    shell(trial.arg("--inside").arg(folder))
}
