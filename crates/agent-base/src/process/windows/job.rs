//! A command in a job object, which contains every process that the command starts.
//!
//! The command starts suspended, and runs only once it is in the job object. No process can leave
//! that object. Only the caller has a handle of it, and Windows kills all its processes when that
//! handle is closed.

use std::io;
use std::time::Duration;

use process_wrap::tokio::{ChildWrapper, CommandWrap, CreationFlags, JobObject, KillOnDrop};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use super::Received;
use crate::process::{
    Deadline, End, Event, LINGER, Mode, PATIENCE, Pipes, Spec, Status, TICK, now,
};

/// A running command with all its processes. Dropping it kills them.
pub struct Job {
    /// The job object, which wraps the command's first process.
    tree: Box<dyn ChildWrapper>,
    mode: Mode,
    deadline: Deadline,
    grace: Duration,
    /// `true` after a console event, which asks every process of the command to end.
    is_interrupted: bool,
    /// The end of the grace time after a console event other than Ctrl-C.
    kill_at: Duration,
    end: Option<End>,
    phase: Phase,
    /// The beginning of the phase.
    since: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Running,
    /// The first process has ended, and the others may finish.
    Lingering,
    Killing,
    /// Some processes have not ended long after they were killed.
    Stuck,
}

impl Job {
    #[expect(clippy::unused_async, reason = "it waits on other systems")]
    pub async fn start(spec: Spec) -> Result<Self, End> {
        if now() >= spec.deadline.terminate {
            return Err(End::Late);
        }
        Ok(Self {
            tree: spawn(&spec).map_err(|error| End::not_started(&spec.program, &error))?,
            mode: spec.mode,
            deadline: spec.deadline,
            grace: spec.grace,
            is_interrupted: false,
            kill_at: Duration::MAX,
            end: None,
            phase: Phase::Running,
            since: now(),
        })
    }

    pub(in crate::process) fn take_pipes(&mut self) -> Option<Pipes> {
        let tree = &mut self.tree;
        Some((tree.stdin().take()?, tree.stdout().take()?, tree.stderr().take()?))
    }

    /// Replaces the deadline. Windows has no SIGTERM, so the processes are killed at its first time.
    #[expect(clippy::unused_async, reason = "it waits on other systems")]
    pub async fn limit(&mut self, deadline: Deadline) {
        self.deadline = deadline;
    }

    /// Gives the command time to clean up. The console has already sent it the same event.
    #[expect(clippy::unused_async, reason = "it waits on other systems")]
    pub async fn pass(&mut self, received: Received) {
        self.is_interrupted = true;
        // As on Unix, the command decides what Ctrl-C means: a prompt may only discard its line.
        if received != Received::CtrlC {
            self.kill_at = self.kill_at.min(now() + self.grace);
        }
    }

    /// Waits for the next event. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Event {
        loop {
            if let Some(event) = self.step() {
                return event;
            }
            if self.end.is_some() {
                // Waiting for the whole job object would occupy a thread.
                let waited = now().saturating_sub(self.since);
                sleep((waited / 2).clamp(Duration::from_millis(1), TICK)).await;
                continue;
            }
            let pause = self.deadline.terminate.saturating_sub(now()).min(TICK);
            if let Ok(status) = timeout(pause, self.tree.inner_mut().wait()).await {
                let code = status.ok().and_then(|status| status.code());
                self.end = Some(End::Exited(Status::Code(code.unwrap_or(1))));
                if self.phase == Phase::Running {
                    self.enter(Phase::Lingering);
                }
            }
        }
    }

    /// Does what is due, and returns what the caller must know.
    fn step(&mut self) -> Option<Event> {
        if self.end.is_some() && matches!(self.tree.try_wait(), Ok(Some(_))) {
            return self.end.clone().map(Event::Ended);
        }
        let now = now();
        match self.phase {
            Phase::Running if now >= self.deadline.terminate => {
                self.end = Some(End::Late);
                self.kill();
                None
            }
            // Each warning follows the kill, because a console blocks its writers during a selection.
            Phase::Running if now >= self.kill_at => {
                self.kill();
                Some(Event::Warning("the grace period is over, killing the command".to_owned()))
            }
            Phase::Lingering if now >= self.end_of_lingering() => {
                self.kill();
                let text = "killing the processes that the command has left behind; \
                            wait for them in the command, as with \"start /wait\"";
                Some(Event::Warning(text.to_owned()))
            }
            Phase::Killing if now >= self.since + PATIENCE => {
                self.enter(Phase::Stuck);
                let text = "can't kill the command: a disk or a network file system may hang";
                Some(Event::Warning(text.to_owned()))
            }
            Phase::Running | Phase::Lingering | Phase::Killing => None,
            // The caller must not release what protects the command as long as it can keep it.
            Phase::Stuck if self.mode == Mode::Foreground && now < self.deadline.kill => None,
            Phase::Stuck => Some(Event::Ended(self.end.clone().unwrap_or(End::Late))),
        }
    }

    fn end_of_lingering(&self) -> Duration {
        let time = match self.mode {
            _ if self.is_interrupted => self.grace,
            Mode::Foreground | Mode::Unattended => LINGER,
            // The caller waits for the output, and needs it before the deadline.
            Mode::Background => LINGER.min(self.deadline.terminate.saturating_sub(self.since) / 2),
        };
        (self.since + time).min(self.deadline.terminate).min(self.kill_at)
    }

    fn kill(&mut self) {
        // Processes that survive are reported when the patience is over.
        let _ = self.tree.start_kill();
        self.enter(Phase::Killing);
    }

    fn enter(&mut self, phase: Phase) {
        (self.phase, self.since) = (phase, now());
    }
}

fn spawn(spec: &Spec) -> io::Result<Box<dyn ChildWrapper>> {
    let mut command = Command::new(&spec.program);
    match &spec.arguments[..] {
        // `cmd` does not understand the backslashes with which other programs get quotes.
        [flag, line] if spec.program == "cmd" && flag == "/C" => {
            command.raw_arg(format!("/S /C \"{}\"", line.display()))
        }
        arguments => command.args(arguments),
    };
    for (name, value) in &spec.variables {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    spec.mode.connect(&mut command);
    let mut command = CommandWrap::from(command);
    if spec.mode == Mode::Background {
        // A new group ignores Ctrl-C, so handlers can finish while their agent leaves.
        command.wrap(CreationFlags(CREATE_NEW_PROCESS_GROUP));
    }
    command.wrap(KillOnDrop).wrap(JobObject).spawn()
}

const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;
