//! The command of `mingle lock`: its signals, its terminal, and the end of its processes.

use std::fs;
use std::io::Write;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::sync::mpsc::Receiver;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tempfile::TempDir;

use crate::process::{Agent, DEADLINE, free, lines, mingle, sentence, set_mode, wait};

/// Replaces `setsid` in a script with the program of `session.c`.
pub(crate) fn portable(script: &str) -> String {
    static PROGRAM: LazyLock<String> = LazyLock::new(|| {
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/session.c");
        let path = concat!(env!("CARGO_TARGET_TMPDIR"), "/session");
        // Another run of the tests may be using the program.
        let new = format!("{path}-{}", std::process::id());
        assert!(Command::new("cc").args([source, "-o", &new]).status().unwrap().success());
        fs::rename(new, path).unwrap();
        format!("\"{path}\"")
    });
    script.replace("setsid", &PROGRAM)
}

/// A council of one, and a folder for commands.
struct Stage {
    agent: Agent,
    folder: TempDir,
}

impl Stage {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let agent = Agent::start("a", &["--state", folder.path().join("a").to_str().unwrap()]);
        agent.ask(&["council", "init", "a"]);
        Self { agent, folder }
    }

    /// Returns a command for these words, which runs in the folder.
    fn command(&self, words: &str) -> Command {
        self.prepared(mingle(&Vec::from_iter(words.split(' '))))
    }

    /// Returns a shell, in which `$0` is the program and `$1` is `script`.
    fn shell(&self, line: &str, script: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-c", &portable(line), env!("CARGO_BIN_EXE_mingle"), &portable(script)]);
        shell.stdin(Stdio::null());
        self.prepared(shell)
    }

    fn prepared(&self, mut command: Command) -> Command {
        command.env("MINGLE_HTTP", &self.agent.http).current_dir(self.folder.path());
        command
    }

    /// Runs a script under a lock with this time to live.
    fn lock(&self, ttl: &str, script: &str) -> Holder {
        let mut command = self.command(&format!("lock job --ttl {ttl} -- sh -c"));
        Holder::start(command.arg(portable(script)).process_group(0))
    }

    fn is_free(&self) -> bool {
        self.command("lock job --no-wait -- true").output().unwrap().status.success()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.folder.path().join(name)).unwrap_or_default()
    }
}

/// `mingle lock` in the background.
struct Holder {
    child: Child,
    output: Receiver<String>,
    errors: Receiver<String>,
}

impl Holder {
    fn start(command: &mut Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let (output, errors) = (child.stdout.take().unwrap(), child.stderr.take().unwrap());
        Self { child, output: lines(output), errors: lines(errors) }
    }

    fn line(&self) -> String {
        let line = self.output.recv_timeout(DEADLINE);
        line.unwrap_or_else(|_| panic!("no line: {:?}", Vec::from_iter(self.errors.try_iter())))
    }

    fn wait_for_error(&self, text: &str) {
        while !self.errors.recv_timeout(DEADLINE).expect(text).contains(text) {}
    }

    fn id(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    fn signal(&self, signal: Signal) {
        kill_process(self.id(), signal).unwrap();
    }

    fn pause(&self) {
        self.signal(Signal::STOP);
        wait("the holder is paused", || fields(&self.child.id().to_string())[0] == "T");
    }

    fn code(&mut self) -> Option<i32> {
        wait("the holder ends", || self.child.try_wait().unwrap().is_some());
        self.child.wait().unwrap().code()
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the fields of a process after its name: state, parent, group, session, and so on.
fn fields(id: &str) -> Vec<String> {
    let line = fs::read_to_string(format!("/proc/{}/stat", id.trim())).unwrap_or_default();
    let fields = line.rsplit_once(") ").map_or("", |(_, fields)| fields);
    fields.split_whitespace().map(str::to_owned).collect()
}

pub(crate) fn runs(id: &str) -> bool {
    assert!(id.trim().parse::<u32>().is_ok(), "{id:?} is no process id");
    fields(id).first().is_some_and(|state| state != "Z")
}

pub(crate) fn send(id: &str, signal: Signal) {
    kill_process(Pid::from_raw(id.trim().parse().unwrap()).unwrap(), signal).unwrap();
}

/// Starts processes in another group, in another session, and without a parent. Each prints its id.
const SCATTER: &str = "stay='echo $$; exec sleep 100'
    timeout 1h sh -c \"$stay\" & setsid sh -c \"$stay\" & (setsid sh -c \"$stay\" &); wait";

fn scattered(holder: &Holder) -> [String; 3] {
    [(); 3].map(|()| holder.line())
}

#[test]
fn no_descendant_is_left_when_a_lost_lock_is_reported() {
    let stage = Stage::new();
    let forker = "(trap '' TERM; while :; do sleep 100 & echo $! >> forked; sleep .02; done) &";
    let mut holder = stage.lock("4s", &format!("{forker} {SCATTER}"));
    let ids = scattered(&holder);
    stage.agent.pause();
    assert_eq!(holder.code(), Some(76));
    let forked = stage.read("forked");
    assert!(!forked.is_empty() && !forked.lines().any(runs) && !ids.iter().any(|id| runs(id)));
    holder.wait_for_error("the grace period is over");
}

#[test]
fn every_descendant_can_clean_up_before_a_stopped_command_releases_the_lock() {
    let stage = Stage::new();
    let worker = "trap \"sleep .3; echo >> cleaned; exit\" TERM; echo $$
        for _ in $(seq 1000); do sleep .1; done";
    let script = format!("sh -c '{worker}' & setsid sh -c '{worker}' & wait");
    let mut holder = stage.lock("1m", &script);
    let ids = [holder.line(), holder.line()];
    send(&ids[0], Signal::STOP);
    holder.signal(Signal::TERM);
    assert_eq!(holder.code(), Some(143));
    assert_eq!(stage.read("cleaned"), "\n\n");
    assert!(!ids.iter().any(|id| runs(id)) && stage.is_free());
}

#[test]
fn a_command_that_handles_ctrl_c_before_its_holder_leaves_no_daemon() {
    let stage = Stage::new();
    let script = "trap 'exit 0' INT; echo $PPID; setsid sh -c 'echo $$; exec sleep 100' & wait";
    let mut holder = stage.lock("1m", script);
    let (supervisor, daemon) = (holder.line(), holder.line());
    holder.pause();
    kill_process_group(holder.id(), Signal::INT).unwrap();
    wait("the supervisor has ended", || !runs(&supervisor));
    holder.signal(Signal::CONT);
    assert_eq!((holder.code(), runs(&daemon)), (Some(0), false));
}

#[test]
fn descendants_end_if_the_holder_or_its_whole_group_is_killed() {
    for kill in [kill_process, kill_process_group] {
        let stage = Stage::new();
        let holder = stage.lock("1m", SCATTER);
        let ids = scattered(&holder);
        // Until it has left the group, the supervisor is as young as the command.
        let own = holder.child.id().to_string();
        wait("the supervisor has a session", || {
            let mut id = ids[0].clone();
            while fields(&id)[1] != own {
                id = fields(&id)[1].clone();
            }
            fields(&id)[3] == id
        });
        kill(holder.id(), Signal::KILL).unwrap();
        wait("all have ended", || !ids.iter().any(|id| runs(id)));
    }
}

#[test]
fn a_paused_holder_does_not_keep_its_command_beyond_the_lease() {
    let stage = Stage::new();
    let mut holder = stage.lock("4s", "trap '' TERM; echo $$; exec sleep 100");
    let id = holder.line();
    holder.pause();
    let next = stage.lock("1m", &format!("test -e /proc/{id} && echo both || echo alone"));
    assert_eq!(next.line(), "alone");
    holder.signal(Signal::CONT);
    assert_eq!(holder.code(), Some(76));
}

#[test]
fn the_holder_replaces_a_supervisor_that_is_paused_or_killed() {
    let stage = Stage::new();
    for (signal, code) in [(Signal::STOP, 143), (Signal::KILL, 76)] {
        // The holder inherits a child, which is not part of the command.
        let line = "sleep 100 >&- 2>&- & echo $!; exec \"$0\" lock job --ttl 1m -- sh -c \"$1\"";
        let mut holder = Holder::start(&mut stage.shell(line, &format!("echo $PPID; {SCATTER}")));
        let (stranger, supervisor, ids) = (holder.line(), holder.line(), scattered(&holder));
        send(&supervisor, signal);
        if signal == Signal::STOP {
            holder.signal(Signal::TERM);
        }
        assert_eq!(holder.code(), Some(code));
        assert!(!ids.iter().any(|id| runs(id)) && runs(&stranger) && stage.is_free());
        send(&stranger, Signal::KILL);
    }
}

#[test]
fn after_a_normal_end_filters_finish_and_only_daemons_stay() {
    let stage = Stage::new();
    let script = "mkfifo log; (cat; sleep .2; echo last) < log > out & exec 3> log; echo first >&3
        setsid sleep 100 3>&- & echo $!; sleep 100 3>&- & echo $!; exit 9";
    let mut holder = stage.lock("1m", script);
    let (daemon, leftover) = (holder.line(), holder.line());
    assert_eq!((holder.code(), stage.read("out").as_str()), (Some(9), "first\nlast\n"));
    assert!(runs(&daemon) && !runs(&leftover) && stage.is_free());
    send(&daemon, Signal::KILL);
    holder.wait_for_error(&format!("\"sleep\" ({leftover}), which the command has left behind"));
}

#[test]
fn a_stop_after_a_normal_end_still_leads_to_sigkill() {
    let stage = Stage::new();
    for signal in [Signal::TERM, Signal::HUP] {
        let mut holder = stage.lock("10s", "trap '' TERM HUP; sleep 1000 & echo $! $$");
        let line = holder.line();
        let (leftover, command) = line.split_once(' ').unwrap();
        wait("the command is reaped", || fields(command).is_empty());
        holder.signal(signal);
        assert_eq!((holder.code(), runs(leftover)), (Some(0), false));
    }
}

/// Prints the name of each signal that it gets.
const ECHO: &str = "for s in INT HUP QUIT USR1 USR2; do trap \"echo $s\" $s; done; echo $$
    while :; do sleep 100 & wait; done";

#[test]
fn signals_are_passed_on_as_they_are() {
    let stage = Stage::new();
    let mut holder = stage.lock("1m", ECHO);
    holder.line();
    // The tests themselves may run under nohup.
    let ignored: u64 = fields(&std::process::id().to_string())[30].parse().unwrap();
    let hangup = (ignored & 1 == 0).then_some((Signal::HUP, "HUP"));
    let others = [
        (Signal::INT, "INT"),
        (Signal::QUIT, "QUIT"),
        (Signal::USR1, "USR1"),
        (Signal::USR2, "USR2"),
    ];
    for (signal, name) in others.into_iter().chain(hangup) {
        holder.signal(signal);
        assert_eq!(holder.line(), name);
    }
    assert!(!stage.is_free());
    holder.signal(Signal::TERM);
    assert_eq!(holder.code(), Some(143));

    let mut candidate = Holder::start(&mut stage.command("elect job --ttl 1m"));
    candidate.line();
    candidate.signal(Signal::QUIT);
    assert_eq!(candidate.code(), Some(0));
    assert!(!stage.agent.ask(&["council", "status"]).contains("job"));
}

#[test]
fn the_holder_dies_of_the_interrupt_that_ends_its_command() {
    let stage = Stage::new();
    let mut holder = stage.lock("1m", "echo ready; exec sleep 100");
    holder.line();
    holder.signal(Signal::INT);
    assert_eq!(holder.code(), None);
    assert_eq!(holder.child.wait().unwrap().signal(), Some(Signal::INT.as_raw()));
    assert!(stage.is_free());
}

#[test]
fn a_command_that_must_not_wait_gives_up_on_a_frozen_agent() {
    let stage = Stage::new();
    stage.agent.pause();
    let mut holder = Holder::start(&mut stage.command("lock job --no-wait -- true"));
    assert_eq!(holder.code(), Some(3));
}

#[test]
fn a_hangup_stays_ignored_under_nohup() {
    let stage = Stage::new();
    let mut nohup = stage.shell("exec nohup \"$0\" lock job --ttl 1m -- sh -c \"$1\"", ECHO);
    let holder = Holder::start(nohup.process_group(0));
    holder.line();
    kill_process_group(holder.id(), Signal::HUP).unwrap();
    holder.signal(Signal::USR1);
    assert_eq!(holder.line(), "USR1");
}

#[test]
fn the_command_has_the_terminal_in_a_pipeline_and_outlasts_ctrl_z() {
    let stage = Stage::new();
    let script = "echo ready; read a; echo $a; read b < /dev/tty; echo $b; exec sleep 100";
    // A shell with job control, because the kernel drops Ctrl-Z without one.
    let line = r#"exec setsid -t sh -c 'exec 2> /dev/tty; set -m; trap : INT
        "$0" lock job --ttl 1m -- sh -c "$1" | cat' "$0" "$1""#;
    let mut holder = Holder::start(stage.shell(line, script).stdin(Stdio::piped()));
    let mut keys = holder.child.stdin.take().unwrap();
    assert_eq!(holder.line(), "ready");
    keys.write_all(b"input\n").unwrap();
    assert_eq!(holder.line(), "input");
    keys.write_all(b"\x1asecret\n").unwrap();
    assert_eq!(holder.line(), "secret");
    keys.write_all(b"\x03").unwrap();
    holder.code();
    assert!(stage.is_free());
}

#[test]
fn ctrl_c_reaches_the_command_once_whatever_its_group() {
    let stage = Stage::new();
    for wrapper in ["", "setsid"] {
        let line = format!("exec setsid -t \"$0\" lock job --ttl 1m -- {wrapper} sh -c \"$1\"");
        let mut holder = Holder::start(stage.shell(&line, ECHO).stdin(Stdio::piped()));
        let mut keys = holder.child.stdin.take().unwrap();
        holder.line();
        // The pause keeps a second signal from merging with the first one.
        holder.pause();
        keys.write_all(b"\x03").unwrap();
        if wrapper.is_empty() {
            assert_eq!(holder.line(), "INT");
        }
        holder.signal(Signal::CONT);
        if !wrapper.is_empty() {
            assert_eq!(holder.line(), "INT");
        }
        holder.signal(Signal::USR1);
        assert_eq!(holder.line(), "USR1");
        holder.signal(Signal::TERM);
        assert_eq!(holder.code(), Some(143));
    }
}

#[test]
fn a_script_runs_without_an_interpreter_line_or_its_flaw_is_named() {
    let stage = Stage::new();
    let run = |text: &str| {
        // A file that this process writes could still be open in the child of another test.
        assert!(stage.shell("printf %s \"$1\" > job", text).status().unwrap().success());
        set_mode(&stage.folder.path().join("job"), 0o755);
        stage.command("lock job -- ./job it's").output().unwrap()
    };
    assert_eq!(run("echo \"$1\"").stdout, b"it's\n");
    for (text, code, expected) in [
        ("#!/bin/sh\r\necho\r\n", 127, "CRLF"),
        ("echo\r\n", 126, "CRLF"),
        ("\u{feff}#!/bin/sh\n", 126, "byte-order mark"),
        ("#!/no/such\n", 127, "interpreter \"/no/such\""),
    ] {
        assert!(sentence(&[text], &run(text), code).contains(expected), "{text:?}");
    }
    let errors = String::from_utf8(run("#!/usr/bin/env sh\r\n").stderr).unwrap();
    assert!(errors.contains("CRLF"), "{errors}");
}

#[test]
fn a_timeout_holds_if_the_agent_freezes() {
    let stage = Stage::new();
    let first = stage.lock("1m", "echo; exec sleep 100");
    first.line();
    let mut waiter = Holder::start(&mut stage.command("lock job --ttl 1m --timeout 3s -- true"));
    let mut candidate = Holder::start(&mut stage.command("elect job --ttl 4s"));
    candidate.line();
    stage.agent.pause();
    let start = std::time::Instant::now();
    let mut late = Holder::start(&mut stage.command("elect other --timeout 1s"));
    assert!([Some(3), Some(75)].contains(&waiter.code()));
    assert_eq!(late.code(), Some(3));
    // The client's own limit for a silent agent is 10 s.
    assert!(start.elapsed().as_secs() < 9, "{:?}", start.elapsed());
    assert_eq!(candidate.code(), Some(76));
}

#[test]
fn a_watcher_of_an_election_reconnects_and_reports_the_gap() {
    let (folder, http) = (tempfile::tempdir().unwrap(), free()[0].to_string());
    let flags = ["--state", folder.path().to_str().unwrap(), "--http", &http];
    let mut agent = Agent::start("a", &flags);
    agent.ask(&["council", "init", "a"]);
    let watcher =
        Holder::start(&mut mingle(&["elect", "x", "--watch", "--reconnect", "--http", &http]));
    assert_eq!(watcher.line(), "no leader");
    agent.kill();
    assert!(watcher.line().starts_with("unknown: "));
    let _agent = Agent::start("a", &flags);
    let gap = std::iter::repeat_with(|| watcher.line()).find(|it| !it.starts_with("unknown: "));
    assert!(gap.unwrap().starts_with('('));
    while watcher.line() != "no leader" {}
}

#[test]
fn invalid_names_and_values_are_usage_errors() {
    let stage = Stage::new();
    let long = "x".repeat(2000);
    for words in [
        format!("lock {long} -- true"),
        format!("lock job --value {long} -- true"),
        format!("lock job --no-wait --value {long} -- true"),
        format!("lock job --value {} -- true", "ü".repeat(60_000)),
        format!("elect {long} --watch"),
        "elect job --among dc --watch".to_owned(),
    ] {
        sentence(&[&words[..12]], &stage.command(&words).output().unwrap(), 2);
    }
}
