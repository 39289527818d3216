//! `cargo xtask deny`: checks the dependencies against `deny.toml`: licences, sources and bans.

use anyhow::Result;

use crate::shell::{command, run as shell};
use crate::tools;

/// Runs cargo-deny.
///
/// # Errors
///
/// Fails if cargo-deny reports an error or cannot be installed.
pub(crate) fn run() -> Result<()> {
    let mut deny = command(tools::conda("deny", &["cargo-deny"])?.join("bin/cargo-deny"));
    shell(deny.args(["check", "--hide-inclusion-graph", "bans", "licenses", "sources"]))
}
