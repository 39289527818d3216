//! `cargo xtask api`: tests the HTTP API with requests that schemathesis generates from the agent's
//! OpenAPI document.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use clap::Args;

use crate::agent::isolated::Isolated;
use crate::agent::process::Process;
use crate::shell::{output, root, run as shell, target_folder};
use crate::wait::until;
use crate::{agent, python};

/// Options of `cargo xtask api`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// The number of requests of each kind for each path.
    #[arg(long, default_value_t = 30)]
    examples: u32,
    /// The seed of the generated requests. The same seed generates the same requests.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    #[command(flatten)]
    isolated: Isolated,
}

/// Starts three agents and sends valid and invalid requests to one of them. They run in their own
/// network namespace, so that generated requests to join an address reach no real machine.
///
/// # Errors
///
/// Fails if a tool is missing, a response contradicts the document, or the requests
/// disturb the membership.
pub(crate) fn run(options: &Options) -> Result<()> {
    let install = || schemathesis().map(drop);
    options.isolated.run(install, || agent::for_tests(&[]), |agent, _| check(agent, options))
}

/// Returns the program that generates the requests and checks the responses. Installs it first.
fn schemathesis() -> Result<PathBuf> {
    let folder = target_folder().join("schemathesis");
    Ok(python::environment(&folder, "schemathesis==4.32.5")?.join("schemathesis"))
}

/// The HTTP address of the agent under test.
const HTTP: &str = "127.0.0.1:7374";

fn check(program: &Path, options: &Options) -> Result<()> {
    // schemathesis would repeat the requests that it has stored in an earlier run.
    let scratch = tempfile::tempdir()?;
    let folder = scratch.path();
    let keyring = folder.join("keys.json");
    std::fs::write(&keyring, "[\"AAAAAAAAAAAAAAAAAAAAAA==\"]")?;
    std::fs::set_permissions(&keyring, std::fs::Permissions::from_mode(0o600))?;
    let keys =
        ["--keyring-file", keyring.to_str().context("the path of the keyring is not UTF-8")?];
    let _tested = start(program, &[&["--name", "a", "--http", HTTP], &keys[..]].concat())?;
    let seed = ["--retry-join", "127.0.0.1:7946", "--encrypt", "AAAAAAAAAAAAAAAAAAAAAA=="];
    let mut others = Vec::new();
    for (name, bind) in [("b", "127.0.0.1:7947"), ("c", "127.0.0.1:7948")] {
        let places = ["--name", name, "--bind", bind, "--http", "127.0.0.1:0"];
        others.push(start(program, &[&places, &seed[..]].concat())?);
    }
    wait_for(program, "3 alive, 0 suspect, 0 dead, 0 left")?;
    shell(
        Command::new(schemathesis()?)
            .arg("--config-file")
            .arg(root().join("xtask/src/api/schemathesis.toml"))
            .args(["run", &format!("http://{HTTP}/v1/openapi.json"), "--checks", "all"])
            .args(["--max-examples", &options.examples.to_string()])
            .args(["--seed", &options.seed.to_string()])
            .current_dir(folder),
    )?;
    wait_for(program, "3 alive, 0 suspect, 0 dead, 0 left")?;
    let stats = output(Command::new(program).args(["why", "b", "--http", HTTP]))?;
    ensure!(!stats.contains("suspected"), "the requests disturbed the membership:\n{stats}");
    println!("all three members are still alive, and none was suspected");
    Ok(())
}

fn start(program: &Path, flags: &[&str]) -> Result<Process> {
    let mut command = Command::new(program);
    command.args(["agent", "--json", "--log-level", "error"]).args(flags);
    Process::start(command)
}

/// Waits until `mingle info` of the tested agent contains this summary of its members.
fn wait_for(program: &Path, members: &str) -> Result<()> {
    let info = || output(Command::new(program).args(["info", "--http", HTTP]));
    until(members, || Ok(info()?.contains(members)))
}
