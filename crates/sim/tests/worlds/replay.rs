//! Recordings can be replayed, and invalid ones are rejected with one sentence and exit code 2.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use mingle_proto::{
    Begin, Config, End, Input, Instant, Journal, Local, Node, Origin, RequestId, Room,
};
use mingle_wire::{Address, Alive, Incarnation, Message, Suspect, Versions};
use tempfile::TempDir;

/// 2026-01-31 03:10:00 UTC.
const START: u64 = 1_769_829_000_000_000_000;
const PEER: &str = "10.0.0.2:7946";

/// A node without a network, and its journal.
struct Recorded {
    node: Node,
    journal: Journal,
    now: Instant,
    number: u32,
    folder: TempDir,
}

impl Recorded {
    fn new() -> Self {
        let local = Local::new("a", address("10.0.0.1:7946"));
        let node = Node::new(Config::lan(), local, 1, Instant::ORIGIN).unwrap();
        let folder = tempfile::tempdir().unwrap();
        Self { node, journal: Journal::new(), now: Instant::ORIGIN, number: 0, folder }
    }

    fn begin(&mut self, begin: Begin) {
        self.number += 1;
        let origin = Origin {
            name: "a".to_owned(),
            program: "mingle test".to_owned(),
            run: START,
            number: self.number,
            begin,
            now: self.now,
            unix_nanos: START + self.now.as_nanos(),
        };
        self.journal.begin(&origin, &self.node);
    }

    fn input(&mut self, input: Input<'_>) {
        let room = Room::of_packet(1400);
        let mut buffer = Vec::new();
        self.journal.input(self.now, &input);
        self.node.handle(self.now, input);
        while let Some(output) = self.node.poll_output(room, &mut buffer) {
            self.journal.output(room, &output, &buffer);
        }
        self.journal.drained(room);
    }

    fn receive(&mut self, message: &Message<'_>) {
        let mut body = Vec::new();
        message.encode(&mut body);
        let (from, received) = (PEER.parse().unwrap(), self.now);
        self.input(Input::Packet { from, received, body: &body });
    }

    /// Advances the time, and fires the timers that are due.
    fn run(&mut self, seconds: u64) {
        let end = self.now.as_nanos() + seconds * 1_000_000_000;
        while let Some(at) = self.node.poll_timeout().filter(|at| at.as_nanos() <= end) {
            self.now = at;
            self.input(Input::Timeout);
        }
        self.now = Instant::from_nanos(end);
    }

    fn write(&mut self) -> PathBuf {
        let path = self.folder.path().join(format!("a-{:08}.mgl", self.number));
        fs::write(&path, self.journal.take()).unwrap();
        path
    }

    fn files(&self) -> [PathBuf; 2] {
        [1, 2].map(|number| self.folder.path().join(format!("a-{number:08}.mgl")))
    }
}

fn address(text: &str) -> Address {
    text.parse::<std::net::SocketAddr>().unwrap().into()
}

/// Records a node in two files. One of its members is accused by another and declared dead.
fn recorded_run() -> Recorded {
    let mut recorded = Recorded::new();
    recorded.begin(Begin::Start);
    for (node, at) in [("b", PEER), ("c", "10.0.0.3:7946")] {
        let versions = Versions([1, 5, 2, 0, 0, 0]);
        let incarnation = Incarnation::FIRST;
        let (address, meta) = (address(at), b"".as_slice());
        recorded.receive(&Message::Alive(Alive { incarnation, node, address, meta, versions }));
    }
    let incarnation = Incarnation::FIRST;
    recorded.receive(&Message::Suspect(Suspect { incarnation, node: "c", from: "b\u{1b}[0m" }));
    recorded.receive(&Message::Suspect(Suspect { incarnation, node: "c", from: "b" }));
    recorded.journal.end(End::Continued);
    recorded.write();
    recorded.begin(Begin::Continued);
    recorded.run(20);
    let command = mingle_proto::Command::Leave { request: RequestId(1) };
    recorded.input(Input::Command(command));
    recorded.journal.end(End::Stopped);
    recorded.write();
    recorded
}

fn replay(paths: &[&Path], flags: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mingle-sim"));
    command.arg("replay").args(paths).args(flags).output().unwrap()
}

fn shown(paths: &[&Path], flags: &[&str]) -> String {
    let output = replay(paths, flags);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert!(output.stderr.is_empty(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the error message, which must be one sentence and name the file.
fn refused(paths: &[&Path], file: &Path) -> String {
    let output = replay(paths, &[]);
    let printed = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{printed}");
    assert_eq!(printed.lines().count(), 1, "{printed}");
    let start = format!("mingle-sim: {}: ", file.display());
    printed.strip_prefix(&start).unwrap_or_else(|| panic!("{printed}")).trim_end().to_owned()
}

#[test]
fn a_death_is_shown_with_its_causes() {
    let recorded = recorded_run();
    let text = shown(&[recorded.folder.path()], &["--about", "c"]);
    let events: Vec<_> = text.lines().filter(|line| line.contains("  event")).collect();
    let [joined, suspected, failed, ..] = events.as_slice() else { panic!("{text}") };
    assert!(joined.contains(r#"joined"#) && joined.contains(r#""c" at 10.0.0.3:7946"#), "{text}");
    let accused = r#"accused by "b\u{1b}[0m" (packet from 10.0.0.2:7946); before: alive"#;
    assert!(suspected.contains(accused), "{text}");
    assert!(failed.contains("failed") && failed.contains("no refutation within"), "{text}");
    assert!(text.contains("2026-01-31T03:10:00.000Z  in       packet     10.0.0.2:7946"), "{text}");
    assert!(text.contains(r#"suspect "c" 1 by "b\u{1b}[0m""#), "{text}");
    assert!(text.contains("# the node was stopped here"), "{text}");
    assert!(text.contains(r#"members          3  "a" left, "b" dead, "c" dead"#), "{text}");
    assert!(text.contains("command 1, packet 4, timer "), "{text}");
}

#[test]
fn lines_can_be_filtered() {
    let recorded = recorded_run();
    let folder = recorded.folder.path();
    let kinds = |flags: &[&str]| -> Vec<String> {
        let text = shown(&[folder], flags);
        let words = |line: &str| line.split_whitespace().nth(1).map(str::to_owned);
        let mut kinds: Vec<_> =
            text.lines().filter(|l| l.starts_with("2026-")).filter_map(words).collect();
        kinds.sort();
        kinds.dedup();
        kinds
    };
    assert_eq!(kinds(&[]), ["event", "in"]);
    assert_eq!(kinds(&["--node-events-only"]), ["event"]);
    assert_eq!(kinds(&["--all"]), ["event", "in", "out"]);
    let lines = |flags: &[&str]| {
        shown(&[folder], flags).lines().filter(|line| line.starts_with("2026-")).count()
    };
    let (all, late) = (lines(&["--all"]), lines(&["--all", "--from", "9s"]));
    let early = lines(&["--all", "--until", "2026-01-31 03:10:09"]);
    assert!(late > 0 && early > 0);
    assert_eq!(late + early, all, "no line is exactly at the boundary");
}

#[test]
fn json_output_has_one_object_per_line() {
    let recorded = recorded_run();
    let text = shown(&[recorded.folder.path()], &["--json", "--all"]);
    let lines: Vec<serde_json::Value> =
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let failed = lines.iter().find(|line| line["kind"] == "failed" && line["names"][0] == "c");
    assert_eq!(failed.unwrap()["node"], "a");
    let summary = &lines.last().unwrap()["summary"];
    assert_eq!(summary["members"]["c"]["state"], "dead");
}

#[test]
fn the_recording_of_a_killed_process_replays_up_to_its_end() {
    let recorded = recorded_run();
    let [_, last] = recorded.files();
    let bytes = fs::read(&last).unwrap();
    fs::write(&last, &bytes[..bytes.len() - 5]).unwrap();
    let text = shown(&[recorded.folder.path()], &[]);
    assert!(text.contains("failed") && text.contains("cut at byte"), "{text}");
    assert!(!text.contains("was stopped here"), "{text}");
    fs::write(recorded.folder.path().join("a-00000003.mgl"), "").unwrap();
    assert!(shown(&[recorded.folder.path()], &[]).contains("nothing was recorded in it"));
}

#[test]
fn a_recording_that_is_cut_in_the_middle_is_rejected() {
    let recorded = recorded_run();
    let [first, second] = recorded.files();
    let bytes = fs::read(&first).unwrap();
    fs::write(&first, &bytes[..bytes.len() - 5]).unwrap();
    let printed = refused(&[recorded.folder.path()], &first);
    assert!(printed.starts_with("the recording is cut off at byte "), "{printed}");
    assert!(
        printed.contains("a-00000002.mgl continues it") && printed.contains("copy the file"),
        "{printed}"
    );
    shown(&[&second], &[]);
}

#[test]
fn damage_is_reported_with_its_offset() {
    let recorded = recorded_run();
    let [first, _] = recorded.files();
    let mut bytes = fs::read(&first).unwrap();
    let place = bytes.len() - 60;
    bytes[place] ^= 1;
    fs::write(&first, bytes).unwrap();
    let printed = refused(&[recorded.folder.path()], &first);
    let at = printed.strip_prefix("the recording is damaged at byte ").unwrap();
    let at: usize = at.split_once(';').unwrap().0.parse().unwrap();
    assert!(at <= place && place - at < 200, "{printed}");
    assert!(printed.contains("copy it again"), "{printed}");
}

#[test]
fn other_files_and_other_versions_are_rejected() {
    let recorded = recorded_run();
    let [first, _] = recorded.files();
    let bytes = fs::read(&first).unwrap();
    let place = recorded.folder.path().join("other.mgl");
    let printed = |bytes: &[u8]| {
        fs::write(&place, bytes).unwrap();
        refused(&[&place], &place)
    };
    assert!(printed(b"GIF89a").starts_with("this is no recording; give a file"));
    let mut newer = bytes.clone();
    let (reads, next) = (bytes[4], bytes[4] + 1);
    newer[4] = next;
    let newer = printed(&newer);
    let sentence =
        format!("the recording has version {next} and this program reads version {reads}");
    assert!(newer.starts_with(&sentence), "{newer}");
    assert!(newer.contains("replay it with the version of mingle that recorded it"));
    for cut in [0, 3, 40] {
        assert!(printed(&bytes[..cut]).starts_with(&format!("the recording is cut at byte {cut}")));
    }
    fs::remove_file(&place).unwrap();
    assert!(refused(&[&place], &place).contains("not found; give files written by"));
    let empty = tempfile::tempdir().unwrap();
    assert!(
        refused(&[empty.path()], empty.path()).starts_with("this folder contains no recordings")
    );
}

#[test]
fn a_replay_that_differs_from_the_recording_is_an_error() {
    let mut recorded = Recorded::new();
    recorded.begin(Begin::Start);
    // Record an output that this version does not produce.
    recorded.journal.input(Instant::from_millis(60_000), &Input::Timeout);
    recorded.journal.output(Room::of_packet(1400), &close(), &[]);
    recorded.journal.drained(Room::of_packet(1400));
    let path = recorded.write();
    let printed = refused(&[&path], &path);
    assert!(
        printed.contains("this program decides differently from the one that recorded"),
        "{printed}"
    );
    assert!(printed.contains("60.000s after its start"), "{printed}");
}

fn close() -> mingle_proto::Output {
    mingle_proto::Output::Close { exchange: mingle_proto::ExchangeId::Theirs(1) }
}

#[test]
fn files_of_different_runs_cannot_be_combined() {
    let (one, mut other) = (recorded_run(), Recorded::new());
    other.begin(Begin::Start);
    other.run(1);
    other.journal.end(End::Continued);
    let foreign = other.write();
    let [_, second] = one.files();
    let printed = refused(&[&foreign, &second], &second);
    assert!(printed.starts_with("this file claims to continue "), "{printed}");
}
