//! The environment of a scenario.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result};

use crate::peers::{Peers, Transport};

/// The environment of one scenario: the installed peers, and a directory for its logs.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    peers: Peers,
    log_dir: PathBuf,
    transport: Transport,
}

impl Context {
    /// Creates a context whose processes log to `log_dir`, which must exist.
    pub(crate) fn new(peers: Peers, log_dir: PathBuf) -> Self {
        Self { peers, log_dir, transport: Transport::default() }
    }

    /// Starts all mingle agents on this transport.
    pub(crate) fn over(self, transport: Transport) -> Self {
        Self { transport, ..self }
    }

    /// Returns the transport of all mingle agents.
    pub(crate) fn transport(&self) -> Transport {
        self.transport
    }

    /// Returns the installed peers.
    pub(crate) fn peers(&self) -> &Peers {
        &self.peers
    }

    /// Returns the directory for the logs of this scenario's processes, one `NAME.log` each.
    pub(crate) fn log_dir(&self) -> &Path {
        &self.log_dir
    }

    /// Runs one step of a longer scenario. Its duration goes to `steps.txt` in the log directory,
    /// and its errors name the step.
    ///
    /// # Errors
    ///
    /// Returns the error of the step.
    pub(crate) fn step<T>(&self, name: &str, run: impl FnOnce() -> Result<T>) -> Result<T> {
        let start = Instant::now();
        let result = run();
        let verdict = if result.is_ok() { "ok" } else { "failed" };
        let steps = self.log_dir.join("steps.txt");
        let mut steps = OpenOptions::new().create(true).append(true).open(steps)?;
        writeln!(steps, "{verdict:6} {:6.1} s  {name}", start.elapsed().as_secs_f32())?;
        result.with_context(|| name.to_owned())
    }
}
