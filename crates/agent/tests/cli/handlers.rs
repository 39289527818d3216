//! The processes of handlers, their order, and their way back to the agent.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use rustix::process::Signal;
use tempfile::TempDir;

use crate::jobs::{portable, runs, send};
use crate::process::{Agent, DEADLINE, lines, mingle, set_mode, wait, write_secret};

const PROGRAM: &str = env!("CARGO_BIN_EXE_mingle");

struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Returns a handler that runs in this folder.
    fn handler(&self, types: &str, script: &str) -> String {
        format!("{types}=cd '{}'; {}", self.0.path().display(), portable(script))
    }

    fn touch(&self, name: &str) {
        fs::write(self.path(name), "").unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Waits until a file has this number of lines.
    fn lines(&self, name: &str, count: usize) -> Vec<String> {
        wait(name, || self.read(name).matches('\n').count() >= count);
        self.read(name).lines().map(str::to_owned).collect()
    }
}

/// Waits for the file `go`, or until a failed test has removed its folder.
const GATE: &str = "until test -e go || ! test -d \"$PWD\"; do sleep .05; done";

#[test]
fn a_program_in_its_own_session_is_spared_and_can_write() {
    let folder = Folder::new();
    let daemon = format!("echo $$ >> ids; {GATE}; echo output; echo >> survived");
    let start = folder.handler("query:start", &format!("(sleep .1; setsid sh -c '{daemon}') &"));
    let hang = folder.handler("query:hang", &format!("setsid sh -c '{daemon}' & sleep 100"));
    let agent = Agent::start("a", &["--on", &start, "--on", &hang, "--on-timeout", "3s"]);
    for name in ["start", "hang"] {
        mingle(&["query", name, "--http", &agent.http]).output().unwrap();
    }
    assert!(folder.lines("ids", 2).iter().all(|id| runs(id)));
    folder.touch("go");
    folder.lines("survived", 2);
}

/// Starts a process in another group, and one that ignores SIGTERM.
const SCATTER: &str = "stay='echo $$ >> ids; exec sleep 100'; echo $PPID > supervisor
    timeout 1h sh -c \"$stay\" & (trap '' TERM; exec sh -c \"$stay\") &
    trap 'echo > warned; exit' TERM; echo $$ >> ids; wait";

#[test]
fn no_process_outlives_its_time_its_agent_or_its_supervisor() {
    let check = |limit: &str, end: fn(&mut Agent, &Folder)| {
        let folder = Folder::new();
        let flags = ["--on", &folder.handler("user", SCATTER), "--on-timeout", limit];
        let mut agent = Agent::start("a", &flags);
        agent.ask(&["event", "go"]);
        let ids = folder.lines("ids", 3);
        end(&mut agent, &folder);
        wait("all have ended", || !ids.iter().any(|id| runs(id)));
        assert_eq!(folder.read("warned"), "\n");
    };
    std::thread::scope(|scope| {
        scope.spawn(|| check("3s", |agent, _| agent.pause()));
        scope.spawn(|| check("1h", |agent, _| agent.kill()));
        check("1h", |agent, folder| {
            send(&folder.read("supervisor"), Signal::KILL);
            agent.wait_for_log("its supervisor process was killed");
        });
    });
}

#[test]
fn events_keep_their_order_across_reloads() {
    let folder = Folder::new();
    let file = folder.path("mingle.toml");
    let deploy =
        folder.handler("user:deploy", &format!("read v; test $v != 1 || {GATE}; echo $v >> order"));
    let (changed, other) =
        (format!("{deploy}; true"), folder.handler("user:other", "echo >> other"));
    fs::write(&file, format!("on = [{deploy:?}]")).unwrap();
    let agent = Agent::start("a", &["--config", file.to_str().unwrap()]);
    agent.ask(&["event", "deploy", "1"]);
    for (version, handler) in [("2", &deploy), ("3", &changed)] {
        fs::write(&file, format!("on = [{handler:?}, {other:?}]")).unwrap();
        agent.ask(&["reload"]);
        agent.ask(&["event", "deploy", version]);
    }
    agent.ask(&["event", "other"]);
    folder.lines("other", 1);
    folder.touch("go");
    assert_eq!(folder.lines("order", 3), ["1", "2", "3"]);
}

#[test]
fn a_stop_lets_confirmed_events_and_the_own_leave_finish() {
    let folder = Folder::new();
    let script = format!("{GATE}; cut -f1 >> done");
    let ask = format!("{GATE}; '{PROGRAM}' info > /dev/null && echo > reached");
    let (record, ask) =
        (folder.handler("user,member-leave", &script), folder.handler("user:b", &ask));
    let mut agent = Agent::start("me", &["--on", &record, "--on", &ask]);
    agent.ask(&["event", "a", "1"]);
    agent.ask(&["event", "b", "2"]);
    agent.signal("-TERM");
    agent.wait_for_log("left the cluster");
    folder.touch("go");
    assert_eq!(agent.exit_code(), Some(0));
    assert_eq!(
        (folder.read("done").as_str(), folder.read("reached").as_str()),
        ("1\n2\nme\n", "\n")
    );
}

#[test]
fn a_stop_logs_what_it_drops_and_kills() {
    let check = |is_repeated: bool| {
        let folder = Folder::new();
        let hang = folder.handler("user", "echo $$ > id; exec sleep 100");
        let mut agent = Agent::start("a", &["--on", &hang]);
        for name in ["one", "two", "three"] {
            agent.ask(&["event", name]);
        }
        let id = folder.lines("id", 1).remove(0);
        agent.signal("-TERM");
        if is_repeated {
            agent.wait_for_log("left the cluster");
            agent.signal("-INT");
        }
        // Two tasks write these lines, in any order.
        let (mut has_dropped, mut has_killed) = (false, false);
        while !(has_dropped && (has_killed || is_repeated)) {
            let line = agent.wait_for_log("because the agent");
            if line.contains("events were dropped because the agent stops") {
                assert!(line.contains("events=2"), "{line}");
                assert!(line.contains("user:two, user:three"), "{line}");
                has_dropped = true;
            } else if line.contains("killed because the agent is stopping") {
                assert!(line.contains("user:one"), "{line}");
                has_killed = true;
            }
        }
        assert_eq!(agent.exit_code(), Some(if is_repeated { 130 } else { 0 }));
        wait("the handler has ended", || !runs(&id));
    };
    std::thread::scope(|scope| {
        scope.spawn(|| check(true));
        check(false);
    });
}

/// Starts an agent with a shell line in a folder, and lets a handler ask for its members.
fn check_contact(folder: &Folder, line: &str) {
    let on = "--on \"member-join=here=\\$PWD; cd /; '$0' members > \\$here/new 2>&1; mv \\$here/new \\$here/out\"";
    let line = line.replace("AGENT", &format!("agent --name me --bind 127.0.0.1:0 {on}"));
    let mut shell = Command::new("sh");
    shell.args(["-c", &line, PROGRAM]).current_dir(folder.0.path()).env("TMPDIR", folder.0.path());
    let mut agent = shell.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    wait("the handler has run", || {
        folder.path("out").exists() || agent.try_wait().unwrap().is_some()
    });
    let output = folder.read("out");
    send(&agent.id().to_string(), Signal::TERM);
    agent.wait().unwrap();
    assert!(output.contains("alive"), "{line}: {output}");
    fs::remove_file(folder.path("out")).unwrap();
    let mut names = fs::read_dir(folder.0.path()).unwrap().map(|it| it.unwrap().file_name());
    assert!(!names.any(|name| name.to_string_lossy().starts_with("mingle-")), "a socket is left");
}

#[test]
fn commands_reach_the_agent_however_http_is_protected() {
    let folder = Folder::new();
    write_secret(&folder.path("token"), "0123456789abcdef");
    let own = rcgen::generate_simple_self_signed(["elsewhere.example".to_owned()]).unwrap();
    write_secret(&folder.path("cert"), &own.cert.pem());
    write_secret(&folder.path("key"), &own.signing_key.serialize_pem());
    let (token, tls) = ("--http-token-file token", "--http-tls-cert cert --http-tls-key key");
    for flags in [
        format!("--http 127.0.0.1:0 {token}"),
        format!("--http 127.0.0.1:0 {tls}"),
        format!("--http 127.0.0.1:0 {token} {tls}"),
        format!("--http unix:http.sock {token}"),
        "--http 127.0.0.1:0 --http-token-file /dev/stdin << END\n0123456789abcdef\nEND".to_owned(),
    ] {
        check_contact(&folder, &format!("exec \"$0\" AGENT {flags}"));
    }
}

#[test]
fn handlers_run_after_an_upgrade_has_removed_the_program() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).map(Folder).unwrap();
    let (program, handler) = (folder.path("mingle"), folder.handler("member-leave", "echo > ran"));
    fs::hard_link(PROGRAM, &program).unwrap();
    let mut command = Command::new(&program);
    command.args(["agent", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--on", &handler]);
    let mut agent = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let output = lines(agent.stdout.take().unwrap());
    output.recv_timeout(DEADLINE).unwrap();
    fs::remove_file(&program).unwrap();
    send(&agent.id().to_string(), Signal::TERM);
    agent.wait().unwrap();
    assert_eq!(folder.read("ran"), "\n");
}

#[test]
fn the_caller_and_the_log_learn_why_a_handler_has_failed() {
    let folder = Folder::new();
    let write = "printf '#!/bin/sh\\r\\n' > crlf";
    Command::new("sh").args(["-c", write]).current_dir(folder.0.path()).status().unwrap();
    set_mode(&folder.path("crlf"), 0o755);
    let crlf = format!("query:crlf='{}' now", folder.path("crlf").display());
    let fail = "query:fail=echo half; echo disk is full >&2; exit 3";
    let long = "query:long=head -c 100000 /dev/zero | tr '\\0' x";
    let agent = Agent::start("a", &["--on", fail, "--on", &crlf, "--on", long]);
    let ask = |name, payload| {
        let output = mingle(&["query", name, payload, "--http", &agent.http]).output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    };
    let (code, text) = ask("fail", "");
    assert!(code == Some(1) && text.contains("a: half\na: disk is full\n"), "{text}");
    let line = agent.wait_for_log("the handler has failed");
    assert!(line.contains("query:fail") && line.contains("disk is full"), "{line}");
    assert!(ask("crlf", "").1.contains("CRLF"));
    // The input is longer than a pipe, and is never read.
    let unread = "x".repeat(64 << 10);
    assert!(ask("long", &unread).1.ends_with("(34464 more bytes were dropped)\n"));
}

#[test]
fn a_flood_does_not_drop_the_event_of_another_sender_and_is_a_finding() {
    let folder = Folder::new();
    let handler = folder.handler("user", &format!("{GATE}; echo $SERF_USER_EVENT >> handled"));
    let [a, b] = crate::process::cluster([&["--on", &handler], &[]]);
    let payload = "x".repeat(64_000);
    for _ in 0..40 {
        b.ask(&["event", "report", &payload]);
    }
    a.ask(&["event", "deploy", &payload]);
    wait("the event is queued", || a.ask(&["why", "a"]).contains("deploy"));
    assert!(a.ask(&["info"]).contains("overflowed and dropped report events from b."));
    folder.touch("go");
    assert_eq!(folder.lines("handled", 3)[..3], ["report", "report", "deploy"]);
}

#[test]
fn the_first_signal_after_a_leave_lets_handlers_finish() {
    let folder = Folder::new();
    let handler = folder.handler("user:deploy", &format!("echo > began; {GATE}; echo > finished"));
    let mut agent = Agent::start("a", &["--on", &handler]);
    agent.ask(&["event", "deploy"]);
    folder.lines("began", 1);
    agent.ask(&["leave"]);
    agent.signal("-TERM");
    agent.wait_for_log("already stopping");
    folder.touch("go");
    assert_eq!((agent.exit_code(), &*folder.read("finished")), (Some(0), "\n"));
}
