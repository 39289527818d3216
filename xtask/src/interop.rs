//! The commands that prepare and run `mingle-interop`: `interop`, `chaos`, `council` and `soak`.

use std::process::{Command, ExitCode};

use anyhow::{Context as _, Result};
use clap::Args;

use crate::shell::{cargo, run as shell, target_folder};
use crate::{agent, python, tools};

const UNIT: &str = include_str!("../../deploy/systemd/mingle.service");

/// The options of a command of `mingle-interop`, which also answers `--help`.
#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Options {
    #[arg(allow_hyphen_values = true)]
    words: Vec<String>,
}

/// The programs that virtual networks need, and the Debian packages that contain them.
const TOOLS: [(&str, &str); 3] =
    [("ip", "iproute2"), ("nft", "nftables"), ("dnsmasq", "dnsmasq-base")];

impl Options {
    pub(crate) fn scenarios(self) -> Result<ExitCode> {
        let program = self.with_agent()?;
        if !self.words.iter().any(|word| word == "--released") {
            install_peers()?;
        }
        self.run(program, "run")
    }

    pub(crate) fn chaos(self) -> Result<ExitCode> {
        tools::install(&TOOLS);
        let program = self.with_agent()?;
        install_peers()?;
        self.run(program, "chaos")
    }

    pub(crate) fn council(mut self) -> Result<ExitCode> {
        tools::install(&TOOLS);
        let optimised = cargo(["run", "--release", "-p", "mingle-interop", "--"]);
        let program = if self.take("--release") { optimised } else { self.with_agent()? };
        self.run(program, "council")
    }

    pub(crate) fn soak(mut self) -> Result<ExitCode> {
        if self.take("--count") {
            let program = self.with_agent()?;
            return self.run(program, "count");
        }
        tools::install(&TOOLS);
        agent::for_tests(&[])?;
        install_peers()?;
        shell(&mut cargo(["build", "--release", "--features", "count-allocations,quic"]))?;
        let mut program = interop();
        program.env("MINGLE_PYTHON", python::with_client()?);
        program.env("MINGLE_AGENT", target_folder().join("release/mingle"));
        // The unit sets up the allocator, which decides how much memory stays resident.
        let variables = UNIT.lines().filter_map(|line| line.strip_prefix("Environment="));
        program.envs(variables.filter_map(|variable| variable.split_once('=')));
        self.run(program, "soak")
    }

    /// Removes a flag that `mingle-interop` does not have, and returns whether it was given.
    fn take(&mut self, flag: &str) -> bool {
        self.words.extract_if(.., |word| word == flag).count() > 0
    }

    /// Compiles `mingle-interop` and the agent, and returns a command for the one that uses the other.
    fn with_agent(&self) -> Result<Command> {
        // QUIC is a feature of the agent, which must be compiled again for it.
        let needs_quic = self.words.iter().any(|word| word.ends_with("quic"));
        let mut program = interop();
        program.env("MINGLE_AGENT", agent::for_tests(if needs_quic { &["quic"] } else { &[] })?);
        Ok(program)
    }

    /// Returns the program's exit code: 1 after a failure, 2 if this machine cannot run the command.
    fn run(self, mut program: Command, command: &str) -> Result<ExitCode> {
        let status = program.arg(command).args(self.words).status();
        let code = status.context("can't start mingle-interop")?.code();
        Ok(code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from))
    }
}

/// Downloads and compiles missing peers.
fn install_peers() -> Result<()> {
    shell(interop().arg("install"))
}

/// Returns a command that runs `mingle-interop`, which [`agent::for_tests`] has compiled.
pub(crate) fn interop() -> Command {
    Command::new(target_folder().join("debug/mingle-interop"))
}
