//! `cargo xtask features`: checks that each feature compiles alone.
//!
//! A build of the workspace enables the features that any of its packages needs, so it hides a
//! feature that lacks one of its dependencies.

use anyhow::{Context as _, Result};
use clap::Args;

use crate::shell::{cargo, packages, run as shell, target_folder};

/// Options of `cargo xtask features`.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Also check each feature of the agent alone, which takes minutes.
    #[arg(long)]
    all: bool,
    /// Only check the library and the programs without features.
    #[arg(long, conflicts_with = "all")]
    none: bool,
}

/// Checks each program without features, and the library with each feature alone. The programs
/// contain all other published packages.
///
/// # Errors
///
/// Returns the first command that fails.
pub(crate) fn check(options: &Options) -> Result<()> {
    for package in packages()? {
        let name = package["name"].as_str().context("a package has no name")?;
        // The agent passes its features on to its parts, and `mingle` to its core.
        if name.starts_with("mingle-agent-") || name == "mingle" {
            continue;
        }
        let features = package["features"].as_object().context("no table of features")?;
        let none = ["mingle-core", "mingle-agent", "mingle-sim"].contains(&name).then_some("");
        let is_wanted = options.all || !(options.none || name == "mingle-agent");
        let alone = features.keys().filter(|_| is_wanted);
        for feature in none.into_iter().chain(alone.map(String::as_str)) {
            println!("{name} with the features [{feature}]");
            let mut check = cargo(["check", "--quiet", "-p", name, "--features", feature]);
            check.arg("--target-dir").arg(target_folder().join("lint"));
            // The state of incremental builds would take a gigabyte for each few features.
            check.env("CARGO_INCREMENTAL", if feature.is_empty() { "1" } else { "0" });
            shell(check.env("RUSTFLAGS", "-Dwarnings"))?;
        }
    }
    Ok(())
}
