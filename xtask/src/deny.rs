//! `cargo xtask deny`: checks the dependencies against `deny.toml`: licences, sources and bans.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result};

use crate::shell::{root, run as shell, target_folder};
use crate::tools;

/// Runs cargo-deny. Installs it in the target folder first if it is missing.
///
/// # Errors
///
/// Fails if cargo-deny reports an error or cannot be installed.
pub(crate) fn run() -> Result<()> {
    let tools = target_folder().join("tools");
    let program = installed(&tools).map_or_else(|| install(&tools), Ok)?;
    let mut check = Command::new(program);
    check.args(["check", "--hide-inclusion-graph", "bans", "licenses", "sources"]);
    shell(check.current_dir(root()))
}

/// Finds an installed cargo-deny. The one in our folder comes first, because its version is known.
fn installed(tools: &Path) -> Option<PathBuf> {
    [tools.join(PROGRAM), PathBuf::from("cargo-deny")].into_iter().find(|program| {
        let version = Command::new(program).arg("--version").stdout(Stdio::null()).status();
        version.is_ok_and(|status| status.success())
    })
}

const PROGRAM: &str = "bin/cargo-deny";

fn install(tools: &Path) -> Result<PathBuf> {
    tools::crate_installed(tools, "cargo-deny", VERSION, &[]).with_context(|| {
        format!(
            "licences and sources were not checked; install cargo-deny yourself (cargo install --locked \
             cargo-deny@{VERSION}) and run this again"
        )
    })
}

const VERSION: &str = "0.20.2";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_program_does_not_count_as_installed() {
        let tools = tempfile::tempdir().unwrap();
        assert_ne!(installed(tools.path()), Some(tools.path().join(PROGRAM)));
    }
}
