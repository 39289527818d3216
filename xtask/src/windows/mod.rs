//! `cargo xtask windows`: tests the Windows agent under Wine, in a cluster with Linux agents.

use std::fs;
use std::path::{self, Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use clap::Args;

use crate::agent::isolated::Isolated;
use crate::shell::{cargo, root, run as shell, target_folder};
use crate::systems::{self, MINGW, WINDOWS};
use crate::{agent, tools};

/// Options of `cargo xtask windows`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Test this mingle.exe instead of compiling one. `--agent` names the agent for Linux.
    #[arg(long, value_name = "FILE")]
    exe: Option<PathBuf>,
    /// Run only the cases whose name contains this text.
    #[arg(long, value_name = "TEXT", default_value = "")]
    filter: String,
    #[command(flatten)]
    isolated: Isolated,
}

const TOOLS: [(&str, &str); 5] = [
    MINGW,
    ("wine", "wine"),
    ("/usr/lib/wine/wine64", "wine64"),
    ("dig", "bind9-dnsutils"),
    ("python3", "python3"),
];

/// Runs the cases in `cases.py`.
///
/// # Errors
///
/// Fails if an agent does not compile, or if a case fails.
pub(crate) fn run(options: &Options) -> Result<()> {
    let (sources, folder) = (root().join("xtask/src/windows"), target_folder().join("wine"));
    let prepare = || {
        tools::require(&TOOLS)?;
        let exe = options.exe.clone().map_or_else(build, Ok)?;
        install(&exe, &sources, &folder.join("programs"))
    };
    let check = |agent: &Path, logs: &Path| {
        let mut cases = Command::new("python3");
        cases.arg(sources.join("cases.py")).arg(agent).arg(path::absolute(&folder)?);
        shell(cases.arg(logs).arg(&options.filter))
    };
    options.isolated.run(prepare, || agent::for_tests(&[]), check)
}

fn build() -> Result<PathBuf> {
    let mut build = cargo(["build", "-p", "mingle-agent"]);
    systems::aim(&mut build, WINDOWS)?;
    shell(build.env_remove("MINGLE_COMMIT"))?;
    Ok(target_folder().join(WINDOWS).join("debug/mingle.exe"))
}

/// Fills a folder with the agent and the programs that the cases need.
fn install(exe: &Path, sources: &Path, folder: &Path) -> Result<()> {
    fs::create_dir_all(folder)?;
    fs::copy(exe, folder.join("mingle.exe"))?;
    let compile = |source: &str, result: &str, flags: &[&str]| {
        let mut compiler = Command::new(MINGW.0);
        compiler.args(["-Wall", "-Werror", "-o"]).arg(folder.join(result));
        shell(compiler.arg(sources.join(source)).args(flags))
    };
    compile("worker.c", "worker.exe", &["-lws2_32"])?;
    compile("entropy.c", "bcryptprimitives.dll", &["-shared", "-ladvapi32"])
}
