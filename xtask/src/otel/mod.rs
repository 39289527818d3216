//! `cargo xtask otel`: tests the export of metrics and traces to a real OpenTelemetry collector,
//! which is stopped and restarted.

mod collector;
mod received;
mod trial;

use std::env;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use clap::Args;

use crate::shell::{cargo, isolated, output, run as shell, target_folder};
use crate::tools;

/// Options of `cargo xtask otel`.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Test this agent instead of compiling one. It must have the feature `otel`.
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
const TOOLS: [(&str, &str); 3] =
    [("python3", "python3-venv"), ("unshare", "util-linux"), ("ip", "iproute2")];

/// The version of rotel, a collector that can print everything it receives.
const ROTEL: &str = "0.0.1a15";

/// Runs clippy and the tests on an agent with the feature `otel`, and then
/// tests it with a collector.
///
/// # Errors
///
/// Fails if a tool is missing, if a test fails, or if expected data does not arrive.
pub(crate) fn run(options: &Options) -> Result<()> {
    if let (Some(folder), Some(agent)) = (&options.inside, &options.agent) {
        return trial::run(agent, &collector()?, folder);
    }
    tools::require(&TOOLS)?;
    if collector().is_err() {
        install()?;
    }
    let agent = match &options.agent {
        Some(agent) => std::path::absolute(agent)?,
        None => build_and_test()?,
    };
    let scratch = tempfile::tempdir()?;
    let folder = match &options.keep_logs {
        Some(folder) => std::path::absolute(folder)?,
        None => scratch.path().to_owned(),
    };
    std::fs::create_dir_all(&folder)?;
    let mut trial = isolated()?;
    trial.arg(env::current_exe()?).args(["otel", "--agent"]).arg(agent);
    trial.arg("--inside").arg(folder).env("OTEL_METRIC_EXPORT_INTERVAL", "200");
    shell(&mut trial)
}

fn environment() -> PathBuf {
    target_folder().join(format!("rotel-{ROTEL}"))
}

fn install() -> Result<()> {
    println!("installing rotel {ROTEL} into {}", environment().display());
    shell(Command::new("python3").args(["-m", "venv", "--clear"]).arg(environment()))?;
    let mut pip = Command::new(environment().join("bin/pip"));
    pip.args(["--quiet", "--disable-pip-version-check", "install"]);
    shell(pip.arg(format!("rotel=={ROTEL}")))
}

/// Returns the path of the collector, which is inside of its Python package.
fn collector() -> Result<PathBuf> {
    let script = "from importlib.util import find_spec as f; print(f('rotel').submodule_search_locations[0])";
    let folder = output(Command::new(environment().join("bin/python")).args(["-c", script]))?;
    Ok(PathBuf::from(folder.trim()).join("rotel-agent"))
}

/// Runs the usual checks with the feature `otel`, which `cargo xtask ci` does not test.
fn build_and_test() -> Result<PathBuf> {
    let with = ["-p", "mingle-agent", "--features", "otel"];
    shell(cargo(["clippy", "--all-targets"]).args(with).args(["--", "-D", "warnings"]))?;
    shell(cargo(["test"]).args(with))?;
    shell(cargo(["build"]).args(with))?;
    Ok(target_folder().join("debug/mingle"))
}
