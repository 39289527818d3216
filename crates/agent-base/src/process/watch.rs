//! Decides when the processes of a command get which signal.

use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, wait};

use super::link::Instruction;
use super::signals::Received;
use super::tree::{Process, ProcessTree, own_id};
use super::{Deadline, End, Event, LINGER, Mode, PATIENCE, Spec, Status, TICK, now};

/// The state of a running command. Its owner calls [`Self::step`] after each [`Self::pause`], each
/// order, and each end of a child.
pub(super) struct Watch {
    tree: ProcessTree,
    mode: Mode,
    deadline: Deadline,
    grace: Duration,
    /// The command's first process, until it has ended.
    command: Option<Pid>,
    /// The caller, if the command has started in its process group.
    caller: Option<Process>,
    /// `true` if this process waits for the orphans of the tree.
    is_reaper: bool,
    /// `true` if the command got a signal that asks it to end.
    is_interrupted: bool,
    end: Option<End>,
    phase: Phase,
    /// The beginning of the phase.
    since: Duration,
    /// The processes that have got SIGTERM.
    terminated: Vec<Process>,
    /// The time for SIGKILL, once there is a reason for it.
    kill_at: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Running,
    /// The command has ended normally, and its other processes may finish.
    Lingering,
    Terminating,
    Killing,
    /// Some processes have survived SIGKILL.
    Stuck,
}

/// The time after SIGKILL in which a process that refuses signals may still end by itself.
const REFUSAL: Duration = Duration::from_secs(1);

impl Watch {
    /// Watches a child of this process.
    pub(super) fn new(
        spec: &Spec,
        tree: ProcessTree,
        command: Pid,
        caller: Option<Process>,
    ) -> Self {
        Self { command: Some(command), caller, is_reaper: true, ..Self::of(spec, tree) }
    }

    /// Ends the processes that a supervisor has left behind.
    pub(super) fn take_over(spec: &Spec, tree: ProcessTree, end: End) -> Self {
        let mut watch = Self { end: Some(end), ..Self::of(spec, tree) };
        watch.abandon();
        watch
    }

    fn of(spec: &Spec, tree: ProcessTree) -> Self {
        Self {
            tree,
            mode: spec.mode,
            deadline: spec.deadline,
            grace: spec.grace,
            command: None,
            caller: None,
            is_reaper: spec.mode == Mode::Foreground,
            is_interrupted: false,
            end: None,
            phase: Phase::Running,
            since: now(),
            terminated: Vec::new(),
            kill_at: Duration::MAX,
        }
    }

    pub(super) fn obey(&mut self, instruction: Instruction) {
        match instruction {
            Instruction::Limit(deadline) => self.deadline = deadline,
            Instruction::Pass(received) => self.pass(received),
        }
    }

    /// Ends all processes within the grace time.
    pub(super) fn abandon(&mut self) {
        self.terminate();
        self.kill_by(now() + self.grace);
    }

    fn pass(&mut self, received: Received) {
        let signal = received.signal();
        if self.command.is_none() && received.is_stop() {
            self.kill_by(now() + self.grace);
        }
        if signal == Signal::TERM {
            // Each one is passed on, because some programs hurry after the second.
            self.terminated.clear();
            self.terminate();
            return self.send_term(self.tree.members());
        }
        let Some(command) = self.command else {
            if received.is_stop() {
                self.terminate();
            }
            return;
        };
        if !received.is_stop() {
            // These signals end every process that does not expect them.
            let _ = kill_process(command, signal);
            return;
        }
        self.is_interrupted = true;
        // Like a terminal, signal the whole group: a shell reacts only when its child has ended.
        let group = Process::read(command.as_raw_pid()).map(|command| command.group);
        if received.is_typed && self.caller.as_ref().is_some_and(|it| Some(it.group) == group) {
            return;
        }
        let is_whole = matches!(self.tree, ProcessTree::Group(_));
        for member in self.tree.members() {
            if is_whole || Some(member.group) == group {
                self.deliver(&member, signal);
            }
        }
    }

    /// Does what is due, and returns what the caller must know.
    pub(super) fn step(&mut self) -> Option<Event> {
        let now = now();
        if now >= self.deadline.terminate && self.phase != Phase::Lingering {
            self.end.get_or_insert(End::Late);
            self.terminate();
            self.kill_by(self.deadline.kill);
        }
        let has_children = self.reap();
        if self.command.is_some() && now < self.kill_at {
            return None;
        }
        // Unlike a scan, the absence of children misses no process that forks or is hidden.
        let is_childless = self.is_reaper && !has_children;
        let is_group = matches!(self.tree, ProcessTree::Group(_));
        let members = if is_childless && !is_group { Vec::new() } else { self.tree.members() };
        let are_all_ours = matches!(
            &self.tree, ProcessTree::Descendants { strangers, session: None } if strangers.is_empty()
        );
        if members.is_empty() && self.command.is_none() && (is_childless || !are_all_ours) {
            return self.end.clone().map(Event::Ended);
        }
        match self.phase {
            Phase::Running => None,
            Phase::Lingering => self.linger(now, &members),
            Phase::Terminating if now < self.kill_at => {
                // A process that was forked just before its parent got SIGTERM has missed it.
                let is_orphan = |it: &Process| it.parent == own_id();
                self.send_term(members.into_iter().filter(is_orphan).collect());
                None
            }
            Phase::Terminating | Phase::Killing | Phase::Stuck => self.kill(now, &members),
        }
    }

    /// Returns the time until the next step.
    pub(super) fn pause(&self) -> Duration {
        let now = now();
        // Processes usually follow a change soon, and only children announce their end.
        let pause = match self.command {
            Some(_) => TICK,
            None => (now.saturating_sub(self.since) / 2).clamp(Duration::from_millis(1), TICK),
        };
        let due = [self.deadline.terminate, self.kill_at];
        due.into_iter().filter_map(|time| time.checked_sub(now)).fold(pause, Duration::min)
    }

    /// Collects the children that have ended. Returns `true` if others are left.
    fn reap(&mut self) -> bool {
        while self.is_reaper {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((id, status))) if Some(id) == self.command => {
                    let code = Status::Code(status.exit_status().unwrap_or(1));
                    self.exited(status.terminating_signal().map_or(code, Status::Signal));
                }
                Ok(Some(_)) => {}
                Err(Errno::CHILD) => break,
                Ok(None) | Err(_) => return true,
            }
        }
        false
    }

    fn exited(&mut self, status: Status) {
        self.command = None;
        self.end.get_or_insert(End::Exited(status));
        let is_normal = matches!(status, Status::Code(_)) && !self.is_interrupted;
        if self.phase != Phase::Running || !is_normal {
            return self.abandon();
        }
        if let (ProcessTree::Descendants { session, .. }, Some(caller)) =
            (&mut self.tree, &self.caller)
        {
            *session = Some(caller.session);
        }
        self.enter(Phase::Lingering);
    }

    fn linger(&mut self, now: Duration, members: &[Process]) -> Option<Event> {
        let is_busy = members.iter().any(|it| it.is_busy() || it.is_zombie());
        let time = match self.mode {
            _ if is_busy => PATIENCE,
            Mode::Foreground | Mode::Unattended => LINGER,
            // The caller waits for the output, and needs it before the deadline.
            Mode::Background => LINGER.min(self.deadline.terminate.saturating_sub(self.since) / 2),
        };
        if now < self.deadline.terminate.min(self.since + time) {
            return None;
        }
        self.abandon();
        Some(Event::Warning(format!(
            "terminating {}, which the command has left behind; use wait or setsid in the command",
            list(members)
        )))
    }

    fn terminate(&mut self) {
        if matches!(self.phase, Phase::Running | Phase::Lingering) {
            self.enter(Phase::Terminating);
            self.send_term(self.tree.members());
        }
    }

    fn send_term(&mut self, members: Vec<Process>) {
        for member in members {
            if !self.terminated.iter().any(|earlier| earlier.is(&member)) {
                self.deliver(&member, Signal::TERM);
                self.terminated.push(member);
            }
        }
    }

    /// Sends a signal, and lets the process continue, because a stopped one cannot handle it.
    fn deliver(&self, member: &Process, signal: Signal) {
        // A process that refuses signals is reported when it has also refused SIGKILL.
        let _ = self.tree.signal(member, signal);
        let _ = self.tree.signal(member, Signal::CONT);
    }

    fn kill_by(&mut self, time: Duration) {
        self.kill_at = self.kill_at.min(time);
    }

    fn kill(&mut self, now: Duration, members: &[Process]) -> Option<Event> {
        // The youngest comes first, because it is the most likely to fork next.
        let results = members.iter().rev().map(|it| self.tree.signal(it, Signal::KILL));
        let is_dying = results.filter(Result::is_ok).count() > 0;
        let waited = now.saturating_sub(self.since);
        match self.phase {
            Phase::Running | Phase::Lingering | Phase::Terminating => {
                self.enter(Phase::Killing);
                let names = list(members);
                is_dying
                    .then(|| Event::Warning(format!("the grace period is over, killing {names}")))
            }
            Phase::Killing if waited < if is_dying { PATIENCE } else { REFUSAL } => None,
            Phase::Killing => {
                self.enter(Phase::Stuck);
                let why = if is_dying {
                    "a disk or a network file system may hang"
                } else {
                    "permission denied, as for a command under sudo; use \"sudo kill\""
                };
                let names = list(members);
                Some(Event::Warning(format!("can't kill {names}: {why}")))
            }
            // The caller must not release what protects the command as long as it can keep it.
            Phase::Stuck if self.mode == Mode::Foreground && now < self.deadline.kill => None,
            Phase::Stuck => Some(Event::Ended(self.end.clone().unwrap_or(End::Late))),
        }
    }

    fn enter(&mut self, phase: Phase) {
        (self.phase, self.since) = (phase, now());
    }
}

/// Names the first few processes.
fn list(members: &[Process]) -> String {
    const NAMED: usize = 5;
    let names: Vec<_> = members.iter().take(NAMED).map(ToString::to_string).collect();
    match members.len() {
        0 => "a process that /proc hides".to_owned(),
        1..=NAMED => names.join(", "),
        all => format!("{} and {} more", names.join(", "), all - NAMED),
    }
}
