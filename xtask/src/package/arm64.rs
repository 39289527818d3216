//! Builds the packages for Linux on arm64, and runs the demo of each under emulation.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use super::room::Room;
use super::{debian, fresh, megabytes, static_binary, wheels};
use crate::shell::{output, run as shell};
use crate::systems::{ARM64, Emulation};
use crate::{python, tools};

const STATIC: &str = "aarch64-unknown-linux-musl";

/// Builds and tests the static binary, the wheel and the Debian package.
///
/// # Errors
///
/// Fails if one cannot be built or installed, or does not work.
pub(super) fn check() -> Result<()> {
    tools::require(&[("arch-test", "arch-test")])?;
    let _emulation = Emulation::start()?;
    let (binary, outside) = (static_binary::built(STATIC)?, tempfile::tempdir()?);
    println!("{}: {}", binary.display(), megabytes(&binary)?);
    static_binary::needs_nothing(&binary)?;
    runs_the_demo(&binary, outside.path())?;

    let wheels = fresh("wheels-arm64")?;
    wheels::build_agent(STATIC, &wheels)?;
    let mut install = Command::new(python::tools()?.join("pip"));
    install.args([
        "install",
        "--no-index",
        "--only-binary=:all:",
        "--platform=manylinux2014_aarch64",
    ]);
    install.arg("--find-links").arg(wheels).arg("--target").arg(outside.path());
    shell(install.arg("mingle-agent"))?;
    runs_the_demo(&outside.path().join("bin/mingle"), outside.path())?;

    let package = debian::packaged(Some(ARM64))?;
    println!("{}: {}", package.display(), megabytes(&package)?);
    debian::lint(&package)?;
    let room = Room::new(&debian::debian("debian-arm64", "arm64", &[])?);
    debian::install(&room, &package)?;
    debian::works(&room)
}

fn runs_the_demo(program: &Path, folder: &Path) -> Result<()> {
    let header = output(Command::new("readelf").arg("--file-header").arg(program))?;
    ensure!(header.contains("AArch64"), "{} is for another processor", program.display());
    shell(Command::new(program).arg("demo").env_clear().current_dir(folder))
}
