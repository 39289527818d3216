//! Checks the Kubernetes manifests and the Containerfile with tools from PyPI.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};

use super::{container_file, folder};
use crate::shell::{root, run as shell};

/// Validates the manifests and lints the Containerfile. Both tools must also reject broken input.
///
/// # Errors
///
/// Fails if a check reports an error, or if a tool cannot be installed.
pub(super) fn check() -> Result<()> {
    let tools = tools()?;
    let script = folder().join("manifests.py");
    fs::write(&script, include_str!("manifests.py"))?;
    let mut manifests = Command::new(tools.join("python"));
    manifests.arg(script).arg(root().join("deploy/kubernetes")).arg(container_file());
    shell(manifests.arg(settings()))?;
    let broken = folder().join("Containerfile.broken");
    fs::write(&broken, "FROM scratch\nENTRYPOINT /usr/bin/mingle agent\n")?;
    let lint = |file| Command::new(tools.join("hadolint")).arg(file).output();
    ensure!(!lint(broken)?.status.success(), "hadolint accepts a broken Containerfile");
    shell(Command::new(tools.join("hadolint")).arg(container_file()))
}

/// Returns the path of the agent's settings from the manifests, which [`check`] writes.
pub(super) fn settings() -> PathBuf {
    folder().join("kubernetes.toml")
}

/// Returns the folder of the tools. Installs them first if their versions are missing.
fn tools() -> Result<PathBuf> {
    crate::python::environment(&folder().join("python"), REQUIREMENTS)
}

const REQUIREMENTS: &str = include_str!("requirements.txt");
