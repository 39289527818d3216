//! Starts the examples that run as several processes, types into them, and reads what they print.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use crate::path;

/// A running example. It is killed when it is dropped.
struct Process {
    child: Child,
    /// Its standard output and its errors.
    lines: Receiver<String>,
    /// The lines that were read so far.
    seen: Vec<String>,
    address: String,
    /// Its temporary files, which a killed process can't remove.
    _folder: tempfile::TempDir,
}

const PATIENCE: Duration = Duration::from_secs(60);

impl Process {
    fn start(example: &str, name: &str, seed: Option<&Self>) -> Self {
        let ((output, writer), folder) = (io::pipe().unwrap(), tempfile::tempdir().unwrap());
        let mut command = Command::new(path(example));
        command.args(["--name", name, "--bind", "127.0.0.1:0"]).env("TMPDIR", folder.path());
        command.args(seed.iter().flat_map(|seed| ["--join", &seed.address]));
        command.stdin(Stdio::piped()).stdout(writer.try_clone().unwrap()).stderr(writer);
        let (child, (sender, lines)) = (command.spawn().unwrap(), mpsc::channel());
        let output = BufReader::new(output).lines();
        std::thread::spawn(move || output.map_while(Result::ok).try_for_each(|it| sender.send(it)));
        drop(command);
        let mut process =
            Self { child, lines, seen: Vec::new(), address: String::new(), _folder: folder };
        let line = process.prints("listening on ");
        process.address = line.split([' ', ';']).nth(2).unwrap().to_owned();
        process
    }

    /// Waits for the next line for which the condition holds.
    fn wait_for(&mut self, what: &str, holds: impl Fn(&str) -> bool) -> String {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let line = self.lines.recv_timeout(deadline.saturating_duration_since(Instant::now()));
            let line = line.unwrap_or_else(|_| panic!("no {what:?} in {:#?}", self.seen));
            self.seen.push(line.clone());
            if holds(&line) {
                return line;
            }
        }
    }

    fn prints(&mut self, start: &str) -> String {
        self.wait_for(start, |line| line.starts_with(start))
    }

    /// Waits until a `chat` knows a member, which may have joined before it began to print.
    fn knows(&mut self, name: &str) {
        let (joined, listed) = (format!("{name:?} joined"), format!("{name:?} is alive"));
        self.wait_for(&joined, |line| line.starts_with(&joined) || line == listed);
    }

    fn types(&mut self, text: &str) {
        self.child.stdin.as_mut().unwrap().write_all(text.as_bytes()).unwrap();
    }

    /// Types a command again and again, until its line of output is the expected one.
    fn wait_for_answer(&mut self, command: &str, expected: &str) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            self.types(command);
            if self.prints("") == expected {
                return;
            }
            assert!(Instant::now() < deadline, "no {expected:?} in {:?}", self.seen.last());
        }
    }

    fn press_ctrl_c(mut self) {
        let kill = format!("kill -INT {}", self.child.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
        self.ends_well();
    }

    fn ends_well(&mut self) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            match self.lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(line) => self.seen.push(line),
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => panic!("it still runs: {:#?}", self.seen),
            }
        }
        assert!(self.child.wait().unwrap().success(), "{:#?}", self.seen);
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn ping_and_pong_print_each_exchange_until_one_leaves() {
    let mut ping = Process::start("ping", "a", None);
    ping.prints("waiting for a pong");
    let mut pong = Process::start("pong", "b", Some(&ping));
    let number = |line: String| line.split(' ').nth(1).unwrap().parse::<u64>().unwrap();
    let (first, second) = (number(ping.prints("pong ")), ping.prints("pong "));
    assert!(second.contains(" from \"b\" after "), "{second}");
    let second = number(second);
    assert!(second > first && ping.seen.contains(&format!("ping {second}")), "{:?}", ping.seen);
    pong.prints(&format!("ping {second} from \"a\""));
    assert_eq!(number(pong.prints("pong ")), second);
    pong.press_ctrl_c();
    ping.prints("waiting for a pong");
    ping.press_ctrl_c();
}

#[test]
fn chat_passes_lines_on_as_text_and_shows_who_leaves() {
    let mut ann = Process::start("chat", "ann", None);
    ann.types("anyone?\n");
    ann.prints("no other member is here");
    let mut bob = Process::start("chat", "bob", Some(&ann));
    bob.knows("ann");
    ann.knows("bob");
    bob.types("grüß dich\r\n");
    assert_eq!(ann.prints("\"bob\" says"), "\"bob\" says \"grüß dich\"");
    ann.types("\x1b[2J\n");
    assert_eq!(bob.prints("\"ann\" says"), r#""ann" says "\u{1b}[2J""#);
    bob.press_ctrl_c();
    ann.prints("\"bob\" left");
    drop(ann.child.stdin.take());
    ann.ends_well();
}

#[test]
fn kv_shares_earlier_and_later_writes() {
    let mut a = Process::start("kv", "a", None);
    a.types("set colour dark blue\n");
    let entry = r#""colour" = "dark blue", set by "a""#;
    a.prints(entry);
    let mut b = Process::start("kv", "b", Some(&a));
    b.prints(entry);
    b.types("get colour\n");
    b.prints(entry);
    b.types("put x\n\nset size 9\ndel colour\n");
    b.prints("unknown command; type set KEY VALUE");
    a.prints("\"colour\" is deleted");
    b.press_ctrl_c();
    a.types("get colour\nlist\n");
    a.prints("\"colour\" is not set");
    a.prints(r#""size" = "9", set by "b""#);
    a.press_ctrl_c();
}

#[test]
fn leader_hands_over_at_ctrl_c() {
    let mut a = Process::start("leader", "a", None);
    let term = |line: String| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap();
    let first = term(a.prints("this member leads"));
    let mut b = Process::start("leader", "b", Some(&a));
    b.prints("the leader is \"a\"");
    a.press_ctrl_c();
    assert!(term(b.prints("this member leads")) > first);
    b.press_ctrl_c();
}

#[test]
fn leader_is_replaced_after_a_crash_of_one_in_three() {
    let mut a = Process::start("leader", "a", None);
    a.prints("this member leads");
    let mut others = ["b", "c"].map(|name| Process::start("leader", name, Some(&a)));
    for other in &mut others {
        other.prints("the leader is \"a\"");
    }
    drop(a);
    for other in &mut others {
        other.wait_for("a new leader", |it| {
            it.starts_with("the leader is \"") && !it.contains("\"a\"")
        });
    }
}

#[test]
fn wrong_arguments_end_each_example_with_the_reason() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = taken.local_addr().unwrap().to_string();
    for example in ["ping", "pong", "chat", "kv", "leader"] {
        for (flag, value, reason) in [
            ("--join", "127.0.0.1:http", "has no port from 0 to 65535"),
            ("--bind", "127.0.0.0/8", "is a network"),
            ("--bind", &taken, "in use"),
        ] {
            let output = Command::new(path(example)).args(["--name", "a", flag, value]).output();
            let output = output.unwrap();
            let errors = String::from_utf8_lossy(&output.stderr);
            assert!(!output.status.success() && errors.contains(reason), "{example}: {errors}");
        }
    }
}

#[test]
fn the_sharded_cache_hands_its_keys_over_before_it_leaves() {
    let mut a = Process::start("sharded_cache", "a", None);
    a.wait_for_answer("set colour blue\n", "colour is on a");
    let mut b = Process::start("sharded_cache", "b", Some(&a));
    b.wait_for_answer("get colour\n", "colour = blue");
    a.press_ctrl_c();
    b.types("get colour\n");
    assert_eq!(b.prints("colour "), "colour = blue");
}
