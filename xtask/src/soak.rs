//! `cargo xtask soak`: uses every feature of five agents in a loop, and fails if their costs grow.

use anyhow::Result;
use clap::Args;

use crate::interop::{install_peers, interop};
use crate::shell::{cargo, run as shell, target_folder};
use crate::{agent, python};

/// Options of `cargo xtask soak`.
#[derive(Debug, Default, Args)]
#[command(
    after_help = "Examples:\n  cargo xtask soak\n  cargo xtask soak --time 10m --transport tls\n  cargo xtask soak --count --only lock"
)]
pub(crate) struct Options {
    /// Run the short form, which counts live allocations after 1,000 and 10,000 operations of each
    /// kind.
    #[arg(long)]
    count: bool,
    /// Options of `mingle-interop soak`, or of `mingle-interop count`.
    #[arg(allow_hyphen_values = true)]
    options: Vec<String>,
}

/// Compiles the agent and runs the soak.
///
/// # Errors
///
/// Fails if the agent does not compile, or if one of its costs grows.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut soak = interop();
    let (command, agent) = if options.count {
        // QUIC is a feature of the library, so most crates must be compiled again for it.
        let needs_quic = options.options.iter().any(|it| it.ends_with("quic"));
        ("count", agent::for_tests(if needs_quic { &["quic"] } else { &[] })?)
    } else {
        agent::for_tests(&[])?;
        install_peers()?;
        soak.env("MINGLE_PYTHON", python::with_client()?);
        let build = ["build", "--release", "-p", "mingle-agent", "--features"];
        shell(cargo(build).arg("count-allocations,quic"))?;
        ("soak", target_folder().join("release/mingle"))
    };
    shell(soak.arg(command).args(&options.options).env("MINGLE_AGENT", agent))
}
