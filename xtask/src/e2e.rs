//! `cargo xtask e2e`: tests the web page of real agents in Chromium.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, bail};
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
    if let Some(obstacle) = obstacle()? {
        bail!(obstacle);
    }
    perform(options)
}

/// Checks the types of the page's sources.
///
/// # Errors
///
/// Fails at a wrong type, or if TypeScript cannot be installed.
pub(crate) fn check_types() -> Result<()> {
    tools::install(&[("npm", "npm")]);
    shell(&mut npm(&["ci", "--no-audit", "--no-fund"]))?;
    shell(&mut npm(&["run", "types"]))
}

/// The required programs, and the Debian packages that contain them.
const TOOLS: [(&str, &str); 2] = [("chromium", "chromium"), ("npm", "npm")];

/// Installs missing tools. Returns the reason if this machine still cannot run the tests.
fn obstacle() -> Result<Option<String>> {
    tools::install(&TOOLS);
    if let Some((tool, package)) = TOOLS.iter().find(|(tool, _)| !tools::is_installed(tool)) {
        return Ok(Some(format!("{tool} is missing; install the package {package}")));
    }
    let Err(error) = shell(&mut npm(&["ci", "--no-audit", "--no-fund"])) else { return Ok(None) };
    // If the registry is reachable, the list of packages must be wrong. That is an error, not a
    // reason to skip the tests.
    if shell(&mut npm(&["ping"])).is_ok() {
        return Err(error);
    }
    Ok(Some("the npm registry is not reachable".to_owned()))
}

fn npm(arguments: &[&str]) -> Command {
    let mut npm = Command::new("npm");
    npm.args(arguments).current_dir(folder());
    npm
}

fn folder() -> PathBuf {
    root().join("e2e")
}

fn perform(options: &Options) -> Result<()> {
    let agent = agent::for_release()?;
    let mut tests = if can_have_network() {
        let mut tests = in_own_network("exec npx playwright test");
        tests.env("MINGLE_PAGE_NETWORK", "own");
        tests
    } else {
        println!(
            "skipped: the test that drops packets, because this machine cannot create a network namespace"
        );
        let mut tests = Command::new("npx");
        tests.args(["playwright", "test"]);
        tests
    };
    tests.current_dir(folder()).env("AGENT_TO_TRY", agent);
    if let Some(screenshots) = &options.screenshots {
        tests.env("SCREENSHOTS", std::path::absolute(screenshots)?);
    }
    shell(&mut tests)
}

/// Returns `true` if this machine can create a network namespace and drop packets in it.
fn can_have_network() -> bool {
    tools::install(&tools::NETWORK);
    shell(&mut in_own_network("nft list ruleset")).is_ok()
}

/// Returns a shell command that runs in a new network namespace, which has only a loopback
/// interface. The namespace disappears with its last process.
fn in_own_network(command: &str) -> Command {
    let mut unshare = Command::new("unshare");
    unshare.args(["--net", "--", "sh", "-c", &format!("ip link set lo up && {command}")]);
    unshare
}
