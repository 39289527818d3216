//! Builds the archive for Windows, and tests its program under Wine.

use std::fs;
use std::process::Command;

use anyhow::Result;

use super::{BUILD, folder, fresh, megabytes};
use crate::shell::{cargo, commit, root, run as shell, target_folder};
use crate::systems::{self, WINDOWS};
use crate::{notices, tools};

/// The licences of the C runtime, which is linked into the program.
const MINGW_LICENCES: &str = "/usr/share/doc/mingw-w64-common/copyright";

/// Builds the archive, unpacks it, and runs `cargo xtask windows` with the result.
///
/// # Errors
///
/// Fails if the archive cannot be built, or if its program does not work.
pub(super) fn check() -> Result<()> {
    tools::require(&[("zip", "zip"), ("unzip", "unzip")])?;
    let mut build = cargo(BUILD);
    systems::aim(&mut build, WINDOWS)?;
    shell(build.env("MINGLE_COMMIT", commit()?))?;

    let archive =
        fresh("windows")?.join(format!("mingle-{}-{WINDOWS}.zip", env!("CARGO_PKG_VERSION")));
    let scratch = tempfile::tempdir()?;
    let runtime = scratch.path().join("mingw-w64.txt");
    fs::copy(MINGW_LICENCES, &runtime)?;
    let mut zip = Command::new("zip");
    // Without this match, a missing file is only a warning.
    zip.args(["--quiet", "--junk-paths", "--must-match"]).arg(&archive);
    zip.arg(target_folder().join(WINDOWS).join("dist/mingle.exe")).arg(runtime);
    zip.args(["LICENSE-APACHE", "LICENSE-MIT"].map(|name| root().join(name)));
    shell(zip.args(notices::FILES.map(|name| folder().join(name))))?;
    println!("{}: {}", archive.display(), megabytes(&archive)?);

    let unpacked = scratch.path().join("unpacked");
    shell(Command::new("unzip").arg("-q").arg(&archive).arg("-d").arg(&unpacked))?;
    shell(cargo(["xtask", "windows", "--exe"]).arg(unpacked.join("mingle.exe")))
}
