//! Builds the wheels of the agent and of the Python client, and uses them in a new environment.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::static_binary::TARGET;
use super::{LINK, commit, folder, fresh, megabytes};
use crate::shell::{root, run as shell};
use crate::{notices, python, systems};

/// Builds both wheels, and runs the demo and the Python examples with nothing else.
///
/// # Errors
///
/// Fails if a wheel cannot be built or installed, or does not work.
pub(super) fn check() -> Result<()> {
    let (tools, wheels) = (python::tools()?, fresh("wheels")?);
    build_agent(TARGET, &wheels)?;
    let mut build = Command::new(tools.join("pyproject-build"));
    shell(
        build
            .args(["--wheel", "--no-isolation", "--outdir"])
            .arg(&wheels)
            .arg(root().join("python")),
    )?;
    let mut requirements = "pytest\n".to_owned();
    for wheel in wheels.read_dir()? {
        let wheel = wheel?.path();
        println!("{}: {}", wheel.display(), megabytes(&wheel)?);
        requirements += &format!("{}\n", wheel.display());
    }
    let outside = tempfile::tempdir()?;
    let programs = python::environment(&outside.path().join("new"), &requirements)?;
    let run = |program: &str| {
        let mut command = Command::new(programs.join(program));
        command.env_clear().env("PATH", "/usr/bin:/bin").current_dir(outside.path());
        command
    };
    shell(run("mingle").arg("demo"))?;
    shell(run("pytest").arg(root().join("python/tests/test_manual.py")))
}

/// The binary is static, so one wheel serves each Linux, with glibc or musl.
pub(super) fn build_agent(target: &str, wheels: &Path) -> Result<()> {
    let project = root().join("python/agent");
    let licences = project.join("notices");
    fs::create_dir_all(&licences)?;
    for (from, files) in
        [(root().to_owned(), ["LICENSE-MIT", "LICENSE-APACHE"]), (folder(), notices::FILES)]
    {
        files
            .iter()
            .try_for_each(|file| fs::copy(from.join(file), licences.join(file)).map(drop))?;
    }
    shell(Command::new("gunzip").arg("--force").args(notices::FILES).current_dir(&licences))?;
    let mut build = Command::new(python::tools()?.join("maturin"));
    build.args(["build", "--compatibility", "manylinux2014", "musllinux_1_1", "--out"]).arg(wheels);
    systems::aim(&mut build, target)?;
    shell(build.args(LINK).env("MINGLE_COMMIT", commit()?).current_dir(project))
}
