//! Commands on Windows, which has no signals and process groups. Only the first process is ended.

use std::ffi::OsString;
use std::io;
use std::process::ExitCode;

use tokio::process::{Child, Command};

use super::{Deadline, End, Event, Spec, Status, now};

/// Returns `None`, because Windows has no supervisor.
pub fn supervise(_line: &[OsString]) -> Option<ExitCode> {
    None
}

/// A running command. Dropping it kills the command.
pub struct Job {
    pub(super) child: Child,
    deadline: Deadline,
}

impl Job {
    #[expect(clippy::unused_async, reason = "it waits on other systems")]
    pub async fn start(spec: Spec) -> Result<Self, End> {
        let mut command = Command::new(&spec.program);
        match &spec.arguments[..] {
            // `cmd` does not understand the backslashes with which other programs get quotes.
            [flag, line] if spec.program == "cmd" && flag == "/C" => {
                command.raw_arg(format!("/S /C \"{}\"", line.display()))
            }
            arguments => command.args(arguments),
        };
        command.kill_on_drop(true);
        for (name, value) in &spec.variables {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        spec.mode.connect(&mut command);
        let child = command.spawn().map_err(|error| End::not_started(&spec.program, &error))?;
        Ok(Self { child, deadline: spec.deadline })
    }

    #[expect(clippy::unused_async, reason = "it waits on other systems")]
    pub async fn limit(&mut self, deadline: Deadline) {
        self.deadline = deadline;
    }

    pub async fn pass(&mut self, _received: Received) {
        let _ = self.child.kill().await;
    }

    pub async fn next(&mut self) -> Event {
        let left = self.deadline.terminate.saturating_sub(now());
        let Ok(status) = tokio::time::timeout(left, self.child.wait()).await else {
            let _ = self.child.kill().await;
            return Event::Ended(End::Late);
        };
        let code = status.ok().and_then(|status| status.code());
        Event::Ended(End::Exited(Status::Code(code.unwrap_or(1))))
    }
}

/// Receives Ctrl-C, but only while [`Self::next`] is awaited.
pub struct Signals;

/// A press of Ctrl-C.
#[derive(Clone, Copy)]
pub struct Received;

impl Signals {
    pub fn listen() -> io::Result<Self> {
        Ok(Self)
    }

    pub async fn next(&mut self) -> Received {
        match tokio::signal::ctrl_c().await {
            Ok(()) => Received,
            Err(_) => std::future::pending().await,
        }
    }
}

impl Received {
    pub fn is_stop(self) -> bool {
        true
    }
}
