//! Commands whose agent freezes or restarts.

use std::process::{Child, Stdio};
use std::sync::mpsc::Receiver;

use crate::process::{Agent, DEADLINE, free, lines, mingle, wait, write_secret};

/// A command that runs in the background. It is killed when this is dropped.
struct Watching {
    child: Child,
    stdout: Receiver<String>,
    stderr: Receiver<String>,
}

impl Watching {
    fn start(line: &str, more: &[&str]) -> Self {
        let mut command = mingle(&line.split(' ').collect::<Vec<_>>());
        let piped = command.args(more).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = piped.spawn().unwrap();
        let (stdout, stderr) = (child.stdout.take().unwrap(), child.stderr.take().unwrap());
        Self { child, stdout: lines(stdout), stderr: lines(stderr) }
    }

    fn prints(&self, text: &str) {
        let mut lines = std::iter::from_fn(|| self.stdout.recv_timeout(DEADLINE).ok());
        assert!(lines.any(|line| line.contains(text)), "no line with {text:?}");
    }

    fn complaint(&self) -> String {
        self.stderr.recv_timeout(DEADLINE).unwrap()
    }

    fn exit_code(&mut self) -> Option<i32> {
        wait("the command ends", || self.child.try_wait().unwrap().is_some());
        self.child.wait().unwrap().code()
    }
}

impl Drop for Watching {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[cfg(unix)]
#[test]
fn watching_commands_notice_a_frozen_agent() {
    let folder = tempfile::tempdir().unwrap();
    let socket = format!("unix:{}", folder.path().join("socket").display());
    let agents = [Agent::start("a", &[]), Agent::start("b", &["--http", &socket])];
    let mut waiting = Vec::new();
    for agent in &agents {
        agent.ask(&["kv", "put", "k", "v"]);
        let start = |line| {
            let command = Watching::start(line, &["--http", &agent.http]);
            command.prints("");
            command
        };
        let ending = ["members --watch", "monitor", "kv watch"].map(start);
        let staying = start("monitor --reconnect");
        agent.pause();
        waiting.push((ending, staying, Watching::start("monitor", &["--http", &agent.http])));
    }
    for (agent, (ending, staying, mut late)) in agents.iter().zip(waiting) {
        for mut command in ending {
            assert_eq!(command.exit_code(), Some(3));
            assert!(command.complaint().contains("sent nothing for 10s"));
        }
        assert_eq!(late.exit_code(), Some(3));
        assert!(staying.complaint().starts_with("warning: "));
        agent.signal("-CONT");
        staying.prints("gap: reconnected");
    }
}

#[test]
fn with_reconnect_commands_outlive_their_agent_and_report_each_gap() {
    let folder = tempfile::tempdir().unwrap();
    let (token, http) = (folder.path().join("token"), free()[0].to_string());
    write_secret(&token, "0123456789abcdef");
    let place = ["--http", &http, "--http-token-file", token.to_str().unwrap()];
    let table = [
        ("members --watch --reconnect", "(gap: reconnected", "NAME"),
        ("members --watch --reconnect --json", r#"{"gap":{"missed":0}}"#, "snapshot"),
        ("monitor --reconnect", "(gap: reconnected", "1 alive"),
        ("kv watch --reconnect", "gap     ", "put     k = v"),
    ];
    let commands = table.map(|(line, gap, state)| (Watching::start(line, &place), gap, state));
    for (command, ..) in &commands {
        assert!(command.complaint().starts_with("warning: no agent answers"));
    }
    for run in 0..3 {
        let mut agent = Agent::start("a", &place);
        agent.ask(&[&["kv", "put", "k", "v"], &place[2..]].concat());
        for (command, gap, state) in &commands {
            if run > 0 {
                command.prints(gap);
            }
            let first = command.stdout.recv_timeout(DEADLINE).unwrap();
            assert!(first.contains(state), "{first}");
        }
        if run == 0 {
            agent.ask(&[&["leave"], &place[2..]].concat());
            assert_eq!(agent.exit_code(), Some(0));
        } else {
            agent.kill();
        }
        let next = folder.path().join("next");
        write_secret(&next, &format!("fedcba987654321{run}"));
        std::fs::rename(next, &token).unwrap();
    }
}

#[test]
fn reconnect_needs_a_watch() {
    assert_eq!(
        Watching::start("members --reconnect", &["--http", &free()[0].to_string()]).exit_code(),
        Some(2)
    );
}
