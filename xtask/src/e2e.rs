//! `cargo xtask e2e`: tests the web page of real agents in Chromium.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use clap::Args;

use crate::agent;
use crate::shell::{root, run as shell};
use crate::tools;

/// Options of `cargo xtask e2e`.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Save screenshots of the page in this folder.
    #[arg(long, value_name = "DIR")]
    screenshots: Option<PathBuf>,
}

/// Compiles the agent, installs missing tools, and runs the tests.
///
/// # Errors
///
/// Fails if a missing tool cannot be installed, or if a test fails.
pub(crate) fn run(options: &Options) -> Result<()> {
    tools::require(&[("chromium", "chromium")])?;
    tools::require(&tools::NETWORK)?;
    install_packages()?;
    // One test drops packets, so they all run in a network of their own.
    let mut tests = Command::new("unshare");
    tests.args([
        "--net",
        "--map-root-user",
        "sh",
        "-c",
        "ip link set lo up && exec npx playwright test",
    ]);
    tests.current_dir(folder()).env("MINGLE_PAGE_NETWORK", "own");
    tests.env("AGENT_TO_TRY", agent::for_tests(&[])?);
    if let Some(screenshots) = &options.screenshots {
        tests.env("SCREENSHOTS", std::path::absolute(screenshots)?);
    }
    shell(&mut tests)
}

/// Checks the types of the page's sources.
///
/// # Errors
///
/// Fails at a wrong type, or if TypeScript cannot be installed.
pub(crate) fn check_types() -> Result<()> {
    install_packages()?;
    shell(&mut npm(&["run", "types"]))
}

fn install_packages() -> Result<()> {
    tools::require(&[("npm", "npm")])?;
    shell(&mut npm(&["ci", "--no-audit", "--no-fund"]))
}

fn npm(arguments: &[&str]) -> Command {
    let mut npm = Command::new("npm");
    npm.args(arguments).current_dir(folder());
    npm
}

fn folder() -> PathBuf {
    root().join("e2e")
}
