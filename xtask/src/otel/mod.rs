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

/// Runs the tests of the export on an agent with the feature `otel`, and then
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

/// Runs the tests that need the feature `otel`, which `cargo xtask ci` only lints.
fn build_and_test() -> Result<PathBuf> {
    // This reuses the dependencies of the other tests, without replacing the agent that they run.
    let target = target_folder().join("otel");
    let mut test = cargo(["test", "--workspace", "--features=mingle-agent/otel"]);
    test.env("CARGO_BUILD_BUILD_DIR", target_folder()).arg("--target-dir").arg(&target);
    shell(test.args(["--lib", "--test=cli", "--", "otel::", "otlp::"]))?;
    Ok(target.join("debug/mingle"))
}
