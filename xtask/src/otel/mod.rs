//! `cargo xtask otel`: tests the export of metrics and traces to a real OpenTelemetry collector,
//! which is stopped and restarted.

mod collector;
mod received;
mod trial;

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use crate::agent::isolated::Isolated;
use crate::python;
use crate::shell::{cargo, output, run as shell, target_folder};

/// A collector that can print everything it receives.
const ROTEL: &str = "rotel==0.0.1a15";

/// Runs clippy and the tests on an agent with the feature `otel`, and then
/// tests it with a collector.
///
/// # Errors
///
/// Fails if a tool is missing, if a test fails, or if expected data does not arrive.
pub(crate) fn run(options: &Isolated) -> Result<()> {
    let install = || collector().map(drop);
    options.run(install, build_and_test, |agent, logs| trial::run(agent, &collector()?, logs))
}

/// Returns the path of the collector, which is inside of its Python package. Installs that first.
fn collector() -> Result<PathBuf> {
    let python = python::environment(&target_folder().join("rotel"), ROTEL)?.join("python");
    let script = "from importlib.util import find_spec as f; print(f('rotel').submodule_search_locations[0])";
    let folder = output(Command::new(python).args(["-c", script]))?;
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
