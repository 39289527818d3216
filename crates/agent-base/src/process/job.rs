//! The caller's side of a supervised command.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_current_process_group, kill_process};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::link::{Instruction, Link, Listener, Report};
use super::signals::{Received, was_stopped};
use super::tree::{Process, ProcessTree, adopt_orphans};
use super::watch::Watch;
use super::{Deadline, End, Event, Mode, Pipes, Spec, now, supervisor};

/// A running command with all its processes. Dropping it ends them within the grace time.
pub struct Job {
    spec: Spec,
    /// The supervisor, whose standard streams are those of the command.
    child: Child,
    link: Link,
    children: tokio::signal::unix::Signal,
    tree: ProcessTree,
    state: State,
    /// The last SIGTSTP, and the time until which processes may still stop because of it.
    suspension: Option<(Received, Duration)>,
}

enum State {
    Supervised,
    /// The supervisor is exiting, after this report or without one.
    Closed(Option<End>),
    TakenOver(Box<Watch>),
}

/// The time after Ctrl-Z in which stopped processes are continued. Editors and password prompts
/// first restore the terminal, and then stop themselves.
const SUSPENSION: Duration = Duration::from_secs(1);

impl Job {
    pub async fn start(spec: Spec) -> Result<Self, End> {
        Self::launch(spec).await.map_err(|error| End::NotStarted {
            code: 126,
            why: format!("can't start the supervisor of the command: {error}"),
        })
    }

    async fn launch(spec: Spec) -> io::Result<Self> {
        let (listener, mut children) = (Listener::bind()?, signal(SignalKind::child())?);
        let has_proc = Process::own().is_some();
        let mut command = Command::new(own_program());
        command.arg0(supervisor::NAME).arg(supervisor::FLAG).arg(&listener.address);
        let mut tree = ProcessTree::Group(None);
        spec.mode.connect(&mut command);
        if has_proc && spec.mode == Mode::Foreground {
            adopt_orphans();
            tree = ProcessTree::future_descendants();
        }
        let mut child = command.spawn()?;
        let id = child.id().expect("nothing has waited for the child");
        if has_proc && spec.mode != Mode::Foreground {
            tree = ProcessTree::Session(id.cast_signed());
        }
        // Waiting for a child closes its input.
        let input = child.stdin.take();
        let mut link = loop {
            tokio::select! {
                link = listener.accept(id) => break link?,
                status = child.wait() => return Err(io::Error::other(status?.to_string())),
                _ = children.recv() => wake(&child),
            }
        };
        child.stdin = input;
        link.send(&spec).await;
        Ok(Self { spec, child, link, children, tree, state: State::Supervised, suspension: None })
    }

    pub(super) fn take_pipes(&mut self) -> Option<Pipes> {
        let child = &mut self.child;
        Some((child.stdin.take()?, child.stdout.take()?, child.stderr.take()?))
    }

    /// Replaces the deadline. A later one does not save a command that has already got SIGTERM.
    pub async fn limit(&mut self, deadline: Deadline) {
        self.spec.deadline = deadline;
        self.instruct(Instruction::Limit(deadline)).await;
    }

    /// Passes a signal on to the command, or undoes the effect of SIGTSTP.
    pub async fn pass(&mut self, received: Received) {
        if received.signal() == Signal::TSTP {
            self.suspension = Some((received, now() + SUSPENSION));
        } else {
            self.instruct(Instruction::Pass(received)).await;
        }
    }

    async fn instruct(&mut self, instruction: Instruction) {
        match &mut self.state {
            State::Supervised => _ = self.link.send(&instruction).await,
            State::Closed(_) => {}
            State::TakenOver(watch) => watch.obey(instruction),
        }
    }

    /// Waits for the next event. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Event {
        loop {
            match &mut self.state {
                State::Supervised => tokio::select! {
                    report = self.link.receive() => match report {
                        Some(Report::Started(id)) => self.started(id),
                        Some(Report::Event(Event::Ended(end))) => {
                            self.state = State::Closed(Some(end));
                        }
                        Some(Report::Event(event)) => return event,
                        None => self.state = State::Closed(None),
                    },
                    _ = self.children.recv() => wake(&self.child),
                    () = sleep(SUSPENSION / 10), if self.suspension.is_some() => self.resume(),
                },
                State::Closed(end) => {
                    tokio::select! {
                        _ = self.child.wait() => {}
                        _ = self.children.recv() => {
                            wake(&self.child);
                            continue;
                        }
                    }
                    let end = match end.clone() {
                        // A signal for the whole group can end the command before the supervisor
                        // knows of it, so that it spares the daemons.
                        Some(end @ End::Exited(_)) if was_stopped() => end,
                        Some(end) => return Event::Ended(end),
                        None => End::Unsupervised,
                    };
                    let watch = Watch::take_over(&self.spec, self.tree.clone(), end);
                    self.state = State::TakenOver(Box::new(watch));
                }
                State::TakenOver(watch) => match watch.step() {
                    Some(event) => return event,
                    None => sleep(watch.pause()).await,
                },
            }
        }
    }

    fn started(&mut self, id: i32) {
        if let ProcessTree::Group(leader) = &mut self.tree {
            *leader = Pid::from_raw(id);
        }
    }

    fn resume(&mut self) {
        let Some((received, until)) = self.suspension else { return };
        if received.is_typed {
            // The key has also stopped the rest of a pipeline, which would block the command.
            let _ = kill_current_process_group(Signal::CONT);
        }
        for member in self.tree.members().iter().filter(|member| member.is_stopped()) {
            let _ = self.tree.signal(member, Signal::CONT);
        }
        self.suspension = self.suspension.filter(|_| now() < until);
    }
}

/// Lets the supervisor continue if it was stopped, because it must keep the deadline.
fn wake(supervisor: &Child) {
    if let Some(id) = supervisor.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        let _ = kill_process(id, Signal::CONT);
    }
}

fn own_program() -> PathBuf {
    // This link still leads to the running version after an upgrade has replaced the file.
    let link = PathBuf::from("/proc/self/exe");
    if link.exists() {
        return link;
    }
    std::env::current_exe()
        .unwrap_or_else(|_| std::env::args_os().next().unwrap_or_default().into())
}
