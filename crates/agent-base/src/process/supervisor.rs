//! The process between a caller and its command.

use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal, Write};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use futures_util::FutureExt;
use rustix::io::Errno;
use rustix::process::{Pid, setsid};
use tokio::signal::unix::{SignalKind, signal};

use super::link::{Link, Report};
use super::tree::{Process, ProcessTree, adopt_orphans, own_id};
use super::watch::Watch;
use super::{End, Event, Mode, Spec, now, script, signals};

/// The name in lists of processes. It lacks "mingle", so that killing all processes of that name
/// leaves the one that cleans up.
pub(super) const NAME: &str = "job-supervisor";
/// The argument before the address of the caller.
pub(super) const FLAG: &str = "--supervise-job";

/// Acts as a supervisor, if this is the command line of one.
pub fn supervise(line: &[OsString]) -> Option<ExitCode> {
    let [_, flag, address] = line else { return None };
    if flag != FLAG {
        return None;
    }
    let _ = std::fs::write("/proc/self/comm", NAME);
    let Err(error) = super::runtime().and_then(|runtime| runtime.block_on(serve(address))) else {
        return Some(ExitCode::SUCCESS);
    };
    let _ = writeln!(io::stderr(), "error: the supervisor of a command can't start: {error}");
    Some(ExitCode::FAILURE)
}

async fn serve(address: &OsStr) -> io::Result<()> {
    let mut link = Link::connect(address).await?;
    let Some(spec) = link.receive::<Spec>().await else { return Ok(()) };
    let mut children = signal(SignalKind::child())?;
    // Only the caller decides. The handlers stay installed, and do nothing.
    for caught in signals::caught() {
        drop(signal(SignalKind::from_raw(caught.as_raw()))?);
    }
    let (command, mut watch) = match start(&spec) {
        Ok(started) => started,
        Err(end) => {
            link.send(&Report::Event(Event::Ended(end))).await;
            return Ok(());
        }
    };
    link.send(&Report::Started(command.as_raw_pid())).await;
    let mut has_caller = true;
    loop {
        let mut instruction = tokio::select! {
            biased;
            instruction = link.receive(), if has_caller => Some(instruction),
            _ = children.recv() => None,
            () = tokio::time::sleep(watch.pause()) => None,
        };
        // Read all orders first, because the last one may extend the deadline.
        while let Some(Some(next)) = instruction {
            watch.obey(next);
            instruction = link.receive().now_or_never();
        }
        if instruction.is_some() {
            has_caller = false;
            watch.abandon();
        }
        let Some(event) = watch.step() else { continue };
        let report = Report::Event(event);
        match (link.send(&report).await, report) {
            (_, Report::Event(Event::Ended(_))) => return Ok(()),
            (false, Report::Event(Event::Warning(text))) => warn(text),
            _ => {}
        }
    }
}

/// Prints a warning on a thread, because a stalled reader must not delay SIGKILL.
fn warn(text: String) {
    let (done, end) = std::sync::mpsc::channel();
    let print = move || done.send(writeln!(io::stderr(), "warning: {text}"));
    let _ = std::thread::Builder::new().spawn(print);
    let _ = end.recv_timeout(Duration::from_millis(50));
}

/// Starts the command, and moves this process to a session of its own.
fn start(spec: &Spec) -> Result<(Pid, Watch), End> {
    if now() >= spec.deadline.terminate {
        return Err(End::Late);
    }
    adopt_orphans();
    let own = Process::own();
    let has_proc = own.is_some();
    // In the caller's process group, the command has the terminal, as if a shell had started it.
    let caller = own.filter(|_| spec.mode == Mode::Foreground);
    if caller.is_none() {
        let _ = setsid();
    }
    let command = spawn(spec, |command| {
        if caller.is_none() {
            command.process_group(0);
            if io::stdin().is_terminal() {
                command.stdin(Stdio::null());
            }
        }
    });
    let command = command.map_err(|error| End::not_started(&spec.program, &error))?;
    let tree = match spec.mode {
        _ if !has_proc => ProcessTree::Group(Some(command)),
        Mode::Background | Mode::Unattended => ProcessTree::Session(own_id()),
        Mode::Foreground => {
            // A signal for the caller's whole group must not kill or pause the supervisor.
            let _ = setsid();
            ProcessTree::Descendants { strangers: Vec::new(), session: None }
        }
    };
    Ok((command, Watch::new(spec, tree, command, caller)))
}

fn spawn(spec: &Spec, prepare: impl Fn(&mut Command)) -> io::Result<Pid> {
    let spawn = |command: &mut Command| {
        for (name, value) in &spec.variables {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        prepare(command.args(&spec.arguments));
        command.spawn().map(|child| Pid::from_child(&child))
    };
    match spawn(&mut Command::new(&spec.program)) {
        Err(error)
            if Errno::from_io_error(&error) == Some(Errno::NOEXEC)
                && script::flaw(&spec.program).is_none() =>
        {
            // A shell finds the file again, and runs it as a script unless it is binary.
            spawn(Command::new("/bin/sh").args(["-c", r#"exec "$0" "$@""#]).arg(&spec.program))
        }
        result => result,
    }
}
