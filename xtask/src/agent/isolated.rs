//! Runs a check in namespaces of its own, so that its addresses and firewall rules affect nothing else,
//! and no process outlives it.

use std::path::{self, Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, Result};
use clap::Args;

use crate::shell::run as shell;
use crate::tools;

/// The options of such a check.
#[derive(Debug, Args)]
pub(crate) struct Isolated {
    /// Test this agent instead of compiling one.
    #[arg(long, value_name = "FILE")]
    agent: Option<PathBuf>,
    /// Keep the logs of all processes in this folder.
    #[arg(long, value_name = "DIR")]
    keep_logs: Option<PathBuf>,
}

/// The variables with the agent and the folder for logs. They are only set inside the namespaces.
const INSIDE: [&str; 2] = ["XTASK_AGENT", "XTASK_LOGS"];

impl Isolated {
    /// Calls `prepare` and `build` while there is a network. Then starts this program again in the
    /// namespaces, where it calls `check` with the agent and a folder for logs.
    pub(crate) fn run(
        &self,
        prepare: impl FnOnce() -> Result<()>,
        build: impl FnOnce() -> Result<PathBuf>,
        check: impl FnOnce(&Path, &Path) -> Result<()>,
    ) -> Result<()> {
        if let [Some(agent), Some(logs)] = INSIDE.map(env::var_os) {
            shell(Command::new("ip").args(["link", "set", "lo", "up"]))?;
            return check(agent.as_ref(), logs.as_ref());
        }
        // A build can replace this program's file, after which the system no longer knows its path.
        let itself = env::current_exe()?;
        tools::require(&[("ip", "iproute2"), ("unshare", "util-linux")])?;
        prepare()?;
        let agent = self.agent.clone().map_or_else(build, Ok)?;
        let scratch = tempfile::tempdir()?;
        let logs = self.keep_logs.as_deref().unwrap_or(scratch.path());
        fs::create_dir_all(logs)?;
        let paths = [path::absolute(agent)?, path::absolute(logs)?];
        shell(unshare()?.arg(itself).args(env::args_os().skip(1)).envs(INSIDE.iter().zip(paths)))
    }
}

fn unshare() -> Result<Command> {
    let unshare = |more: &[&str]| {
        // `unshare` and the first process inside ignore Ctrl-C, so they must end with this program.
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "unshare"]);
        // With its own `/proc`, a check finds processes by the ids that they have inside.
        command.args(["--net", "--pid", "--mount-proc", "--fork", "--kill-child"]).args(more);
        command
    };
    let works =
        |more: &&[&str]| unshare(more).arg("true").output().is_ok_and(|it| it.status.success());
    let flags = [&[][..], &["--map-root-user"]].into_iter().find(works);
    flags.map(unshare).context("this machine does not allow namespaces; run this as root")
}
