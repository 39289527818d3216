//! `cargo xtask council`: kills, pauses and cuts off the processes of councils.

use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::Args;

use crate::chaos::TOOLS;
use crate::interop::interop;
use crate::shell::cargo;
use crate::{agent, tools};

/// Options of `cargo xtask council`.
#[derive(Debug, Default, Args)]
#[command(
    after_help = "Examples:\n  cargo xtask council --release --runs 1000 --jobs 16\n  cargo xtask council --release --times"
)]
pub(crate) struct Options {
    /// Compile with optimisations, for many runs and for measurements.
    #[arg(long)]
    release: bool,
    /// Options of `mingle-interop council`.
    #[arg(allow_hyphen_values = true)]
    options: Vec<String>,
}

/// Returns the exit code of the runs: 1 if one failed, 2 if this machine cannot run them.
pub(crate) fn run(options: &Options) -> Result<ExitCode> {
    tools::install(&TOOLS);
    let mut program = if options.release {
        cargo(["run", "--release", "-p", "mingle-interop", "--"])
    } else {
        agent::for_tests(&[]).map(|_| interop())?
    };
    let status = program.arg("council").args(&options.options).status();
    let code = status.context("can't start mingle-interop")?.code();
    Ok(code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from))
}
