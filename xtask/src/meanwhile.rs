//! Runs commands one after the other in the background.

use std::io::{self, Write as _};
use std::process::{Command, Output};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

/// The results of the commands, in order. Dropping it lets the running one end, and skips the others.
pub(crate) struct Meanwhile(Receiver<Ended>);

/// A command that has ended.
pub(crate) struct Ended {
    output: io::Result<Output>,
    took: Duration,
}

impl Meanwhile {
    pub(crate) fn start(commands: Vec<Command>) -> Self {
        let (sender, results) = mpsc::channel();
        let run = |mut command: Command| {
            let began = Instant::now();
            Ended { output: command.output(), took: began.elapsed() }
        };
        thread::spawn(move || commands.into_iter().try_for_each(|it| sender.send(run(it))));
        Self(results)
    }

    /// Returns the next command if it has ended.
    pub(crate) fn ended(&self) -> Option<Ended> {
        self.0.try_recv().ok()
    }

    /// Waits for the next command.
    pub(crate) fn wait(&self) -> Ended {
        self.0.recv().expect("there is a command left")
    }
}

impl Ended {
    /// Prints the output of the command, and returns its result and its time.
    pub(crate) fn print(self) -> (Result<()>, Duration) {
        let print = || {
            let Output { status, stdout, stderr } = self.output.context("can't start it")?;
            io::stdout().write_all(&stdout)?;
            io::stderr().write_all(&stderr)?;
            ensure!(status.success(), "it has ended with {status}");
            Ok(())
        };
        (print(), self.took)
    }
}
