//! Starts and stops the process of an agent.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::shell::output;

/// A running agent. It is killed when this value is dropped.
#[derive(Debug)]
pub(crate) struct Process {
    child: Child,
    /// The JSON object that the agent printed when it was ready.
    pub(crate) ready: Value,
}

impl Process {
    /// Starts an agent and waits until it is ready. The command must contain `--json`.
    pub(crate) fn start(mut command: Command) -> Result<Self> {
        let mut child = command.stdout(Stdio::piped()).spawn().context("can't start an agent")?;
        let stdout = child.stdout.take().expect("it is piped");
        let mut agent = Self { child, ready: Value::Null };
        let line = first_line(stdout).with_context(|| format!("{command:?} is not ready"))?;
        agent.ready = serde_json::from_str(&line).unwrap_or_default();
        ensure!(agent.ready["event"] == "ready", "the agent printed {line:?}");
        Ok(agent)
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal, for example `STOP`.
    pub(crate) fn signal(&self, signal: &str) -> Result<()> {
        output(Command::new("kill").args(["-s", signal, &self.id().to_string()])).map(drop)
    }

    /// Waits up to ten seconds until the process ends.
    pub(crate) fn end(&mut self) -> Result<ExitStatus> {
        let deadline = Instant::now() + Duration::from_secs(10);
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            ensure!(Instant::now() < deadline, "the agent did not end within 10 s");
            thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // This fails if the agent has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn first_line(from: ChildStdout) -> Result<String> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let mut lines = BufReader::new(from).lines();
        // This fails if the receiver has given up waiting.
        let _ = sender.send(lines.next());
        // Keep reading, because the agent would fail if its output were closed.
        lines.for_each(drop);
    });
    let line = receiver.recv_timeout(Duration::from_secs(30)).context("no output within 30 s")?;
    Ok(line.context("it ended during its start")??)
}
