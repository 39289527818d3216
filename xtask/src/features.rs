//! `cargo xtask features`: checks that each feature compiles alone.
//!
//! A build of the workspace enables the features that any of its packages needs, so it hides a
//! feature that lacks one of its dependencies.

use anyhow::{Context as _, Result};
use clap::Args;
use serde_json::Value;

use crate::shell::{cargo, output, run as shell};

/// Options of `cargo xtask features`.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Also check each feature of the agent alone, which takes minutes.
    #[arg(long)]
    all: bool,
}

/// Lints each package that has features: without any, and with each one alone.
///
/// # Errors
///
/// Returns the first command that fails.
pub(crate) fn check(options: &Options) -> Result<()> {
    let metadata = output(&mut cargo(["metadata", "--format-version", "1", "--no-deps"]))?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    for package in metadata["packages"].as_array().context("no packages")? {
        let name = package["name"].as_str().context("a package has no name")?;
        let features = package["features"].as_object().context("no table of features")?;
        let none = (!features.is_empty()).then_some("");
        let alone = features.keys().filter(|_| options.all || name != "mingle-agent");
        for feature in none.into_iter().chain(alone.map(String::as_str)) {
            println!("{name} with the features [{feature}]");
            let mut clippy = cargo(["clippy", "--quiet", "-p", name, "--features", feature]);
            shell(clippy.args(["--no-deps", "--", "-D", "warnings"]))?;
        }
    }
    Ok(())
}
