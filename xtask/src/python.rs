//! `cargo xtask python`: checks the Python client, and tests it with real agents.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use crate::agent;
use crate::shell::{root, run as shell, target_folder};

/// Runs the linter, the type checker and the tests, which include the examples of the manual.
///
/// # Errors
///
/// Fails if a tool can't be installed, or finds a fault.
pub(crate) fn check() -> Result<()> {
    let (program, agent) = (with_client()?, agent::for_tests(&[])?);
    let python = |arguments: &str| {
        let mut command = Command::new(&program);
        command.args(arguments.split(' ')).env("MINGLE_AGENT", &agent);
        shell(command.current_dir(root().join("python")))
    };
    [
        "-m ruff check",
        "-m ruff format --check",
        "tools/blocking.py --check",
        "-m mypy",
        "-m pytest -n3",
    ]
    .into_iter()
    .try_for_each(python)
}

/// Returns a Python that imports the client of this checkout.
pub(crate) fn with_client() -> Result<PathBuf> {
    let python = tools()?.join("python");
    let install = "-m pip --quiet --disable-pip-version-check install --no-deps --editable";
    shell(Command::new(&python).args(install.split(' ')).arg(root().join("python")))?;
    Ok(python)
}

/// Returns the folder with the programs of `python/requirements.txt`.
pub(crate) fn tools() -> Result<PathBuf> {
    environment(&target_folder().join("python"), include_str!("../../python/requirements.txt"))
}

/// Returns the folder of the programs in a virtual environment. Creates it first unless it has these requirements.
pub(crate) fn environment(place: &Path, requirements: &str) -> Result<PathBuf> {
    let installed = place.join("requirements.txt");
    if fs::read_to_string(&installed).is_ok_and(|text| text == requirements) {
        return Ok(place.join("bin"));
    }
    shell(Command::new("python3").args(["-m", "venv", "--clear"]).arg(place))
        .context("python3 cannot create a virtual environment; install the package python3-venv")?;
    let wanted = place.join("wanted.txt");
    fs::write(&wanted, requirements)?;
    let mut install = Command::new(place.join("bin/pip"));
    install.args(["--quiet", "--disable-pip-version-check", "install", "--requirement"]);
    shell(install.arg(&wanted))?;
    fs::rename(wanted, installed)?;
    Ok(place.join("bin"))
}
