//! `cargo xtask features`: checks that each feature compiles alone.
//!
//! A build of the workspace enables the features that any of its packages needs, so it hides a
//! feature that lacks one of its dependencies.

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::shell::{cargo, output, run as shell};

/// Lints each package that has features: without any, and with each one alone.
///
/// # Errors
///
/// Returns the first command that fails.
pub(crate) fn check() -> Result<()> {
    let metadata = output(&mut cargo(["metadata", "--format-version", "1", "--no-deps"]))?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    for package in metadata["packages"].as_array().context("no packages")? {
        let name = package["name"].as_str().context("a package has no name")?;
        let features = package["features"].as_object().context("no table of features")?;
        let none = (!features.is_empty()).then_some("");
        for feature in none.into_iter().chain(features.keys().map(String::as_str)) {
            println!("{name} with the features [{feature}]");
            let mut clippy = cargo(["clippy", "--quiet", "-p", name, "--features", feature]);
            shell(clippy.args(["--", "-D", "warnings"]))?;
        }
    }
    Ok(())
}
