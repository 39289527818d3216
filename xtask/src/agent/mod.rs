//! Compiles and runs the agent for the other checks.

pub(crate) mod isolated;
pub(crate) mod loopback;
pub(crate) mod process;

use std::env;
use std::path::{self, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::shell::{cargo, commit, output, run as shell, target_folder};

/// Compiles the agent and `mingle-interop` with the settings of the tests, and with these features
/// of the agent. Without any, this reuses everything that a test run has compiled. Returns the path
/// of that agent, unless `MINGLE_AGENT` names another one.
///
/// # Errors
///
/// Fails if the agent does not compile.
pub(crate) fn for_tests(features: &[&str]) -> Result<PathBuf> {
    // Without the workspace and a test, Cargo would select other features of the dependencies,
    // and compile them all again.
    let mut build = cargo(["build", "--workspace", "--bins", "--test", "list"]);
    build.env_remove("MINGLE_COMMIT");
    shell(build.args(features.iter().map(|feature| format!("--features=mingle-agent/{feature}"))))?;
    Ok(env::var_os("MINGLE_AGENT")
        .map_or(Ok(target_folder().join("debug/mingle")), path::absolute)?)
}

/// Compiles the agent as users do, with optimisations. Measurements need this build.
///
/// # Errors
///
/// Fails if the agent does not compile, or does not report its commit.
pub(crate) fn for_release() -> Result<PathBuf> {
    shell(&mut cargo(["build", "--release", "-p", "mingle-agent"]))?;
    let agent = target_folder().join("release/mingle");
    let version = output(Command::new(&agent).args(["version", "--json"]))?;
    let commit = commit()?;
    let has_commit = version.contains(&format!("\"{}", commit.trim_end_matches('+')));
    ensure!(has_commit, "`mingle version --json` does not report commit {commit}: {version}");
    Ok(agent)
}
