//! `cargo xtask types`: checks the sources that are not Rust.

use std::process::Command;

use anyhow::Result;

use crate::shell::{root, run as shell, target_folder};
use crate::{e2e, tools};

/// The Python programs that have type annotations. Each new one belongs here.
const PYTHON: [&str; 11] = [
    "bench/agents.py",
    "bench/glue.py",
    "bench/replicas.py",
    "bench/serf.py",
    "crates/agent/tests/namespaces/name_server.py",
    "crates/agent/tests/namespaces/slow_link.py",
    "bench/services.py",
    "interop/clients/sequences.py",
    "interop/clients/stage.py",
    "xtask/src/package/engines",
    "xtask/src/windows/cases.py",
];
/// The folder of tests in Python, which need no annotations.
const TESTS: &str = "interop/clients";

/// Checks the types of the page's JavaScript, and the types and the style of Python programs.
///
/// # Errors
///
/// Fails if a checker is missing or finds a fault.
pub(crate) fn check() -> Result<()> {
    e2e::check_types()?;
    tools::install(&[("mypy", "mypy"), ("pyflakes3", "pyflakes3")]);
    let mut mypy = Command::new("mypy");
    mypy.arg("--strict").arg("--cache-dir").arg(target_folder().join("mypy"));
    shell(mypy.args(PYTHON).current_dir(root()))?;
    shell(Command::new("pyflakes3").args(PYTHON).arg(TESTS).current_dir(root()))
}
