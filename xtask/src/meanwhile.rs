//! Runs commands of `cargo xtask` one after the other in the background, at the lowest priority.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::mpsc::{self, Receiver};
use std::thread;

use anyhow::{Context as _, Result, ensure};

use crate::shell::target_folder;

/// The results of the commands. Dropping it lets the running one end, and skips the others.
pub(crate) struct Meanwhile(Receiver<io::Result<Output>>);

impl Meanwhile {
    pub(crate) fn start(commands: Vec<&'static str>) -> Self {
        Self::start_with(target_folder().join("debug/xtask"), commands)
    }

    fn start_with(xtask: PathBuf, commands: Vec<&'static str>) -> Self {
        let (sender, results) = mpsc::channel();
        let run = move |command: &str| {
            let arguments = command.trim_start_matches("cargo xtask ").split(' ');
            Command::new("nice").arg("-n19").arg(&xtask).args(arguments).output()
        };
        thread::spawn(move || commands.into_iter().try_for_each(|it| sender.send(run(it))));
        Self(results)
    }

    /// Waits for the next command, and prints its output.
    ///
    /// # Errors
    ///
    /// Fails if that command has failed.
    pub(crate) fn next(&self) -> Result<()> {
        let Output { status, stdout, stderr } = self.0.recv()?.context("can't run nice")?;
        io::stdout().write_all(&stdout)?;
        io::stderr().write_all(&stderr)?;
        ensure!(status.success(), "it has ended with {status}");
        Ok(())
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_its_own_result() {
        let commands = vec!["cargo xtask true", "cargo xtask false", "cargo xtask true"];
        let meanwhile = Meanwhile::start_with("env".into(), commands);
        assert_eq!([(); 3].map(|()| meanwhile.next().is_ok()), [true, false, true]);
    }
}
