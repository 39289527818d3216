//! State files with a flipped bit, without their end, or deleted. An agent then has the right data, or
//! says that it has not.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;
use tempfile::TempDir;

use crate::process::{Agent, DEADLINE, lines, mingle, run, wait};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Damage {
    Flip,
    Truncate,
    Delete,
}

const DAMAGES: [Damage; 3] = [Damage::Flip, Damage::Truncate, Damage::Delete];

impl Damage {
    /// A flip hits the last byte of `target`, so that a text file stays valid, or else of the file.
    fn apply(self, file: &Path, target: &str) {
        let mut bytes = fs::read(file).unwrap_or_else(|error| panic!("{file:?}: {error}"));
        match self {
            Self::Flip if target.is_empty() => *bytes.last_mut().unwrap() ^= 1,
            Self::Flip => {
                let at = bytes.windows(target.len()).rposition(|it| it == target.as_bytes());
                bytes[at.unwrap() + target.len() - 1] ^= 1;
            }
            Self::Truncate => bytes.truncate(bytes.len() - 5),
            Self::Delete => return fs::remove_file(file).unwrap(),
        }
        fs::write(file, bytes).unwrap();
    }
}

/// What follows a flip or a truncation.
#[derive(Clone, Copy)]
enum Reaction {
    Warns(&'static str),
    Refuses(&'static str),
    /// The file is only a hint, which the agent verifies.
    Ignores,
}

const FILES: [(&str, &str, Reaction); 8] = [
    ("a.state", "", Reaction::Warns("the state file is corrupt")),
    ("a.members", "", Reaction::Warns("ephemeral members is corrupt")),
    ("a.services", "8080", Reaction::Refuses("can't be restored")),
    ("a.checks", "fine", Reaction::Warns("check results are corrupt")),
    ("events.seen", "", Reaction::Warns("the file is corrupt")),
    ("serf.clocks", "event-clock: 7", Reaction::Warns("empty or corrupt")),
    ("store.default.writers", "", Reaction::Ignores),
    ("store.default.unsynced", "", Reaction::Ignores),
];

fn post(agent: &Agent, request: &str, body: &str) {
    let head = format!("{request} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json");
    let response = agent.request(&head, body);
    assert!(response.starts_with("HTTP/1.1 20"), "{response}");
}

/// Returns the state of an agent that has stopped, and its peer if that still runs.
fn prepare(has_peer: bool) -> (TempDir, Option<Agent>) {
    let state = tempfile::tempdir().unwrap();
    let mut a = Agent::start("a", &["--state", state.path().to_str().unwrap()]);
    let gone = Agent::start("gone", &["--join", &a.gossip()]);
    gone.ask(&["event", "hello"]);
    gone.ask(&["leave"]);
    a.wait_for_state("gone", "left");
    wait("the departure is saved", || state.path().join("a.members").exists());
    let peer = has_peer.then(|| Agent::start("b", &["--join", &a.gossip()]));
    post(&a, "POST /v1/offers", r#"{"name": "web", "port": 8080, "checks": [{"ttl": "1h"}]}"#);
    a.ask(&["services", "report", "web", "--output", "fine"]);
    a.ask(&["kv", "put", "old", "1", "--held-by", if has_peer { "2" } else { "1" }]);
    a.signal("-TERM");
    assert_eq!(a.exit_code(), Some(0));
    // Only Serf agents and slow first syncs cause these files. The second has a digest of one write.
    let rest = "\nevent-clock: 7\nquery-clock: 3\n";
    let clocks = format!("# checksum: {}{rest}", mingle::durable::checksum(rest.as_bytes()));
    fs::write(state.path().join("serf.clocks"), clocks).unwrap();
    let digest = [&[1][..], &[7; 8], &[1], &[7; 8], &[1]].concat();
    fs::write(state.path().join("store.default.unsynced"), digest).unwrap();
    (state, peer)
}

fn check(has_peer: bool, (file, target, reaction): (&str, &str, Reaction), damage: Damage) {
    let case = format!("{file}, {damage:?}, with a peer: {has_peer}");
    println!("{case}");
    let (state, peer) = prepare(has_peer);
    damage.apply(&state.path().join(file), target);
    let seed = peer.as_ref().map(Agent::gossip);
    let mut flags = vec!["--state", state.path().to_str().unwrap()];
    flags.extend(seed.iter().flat_map(|seed| ["--join", seed]));
    let is_deleted = damage == Damage::Delete;
    if let (Reaction::Refuses(words), false) = (reaction, is_deleted) {
        let start = ["agent", "--name", "a", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"];
        let mut agent = mingle(&start).args(flags).stderr(Stdio::piped()).spawn().unwrap();
        let log = lines(agent.stderr.take().unwrap());
        let has_refused =
            std::iter::from_fn(|| log.recv_timeout(DEADLINE).ok()).any(|it| it.contains(words));
        agent.kill().unwrap();
        agent.wait().unwrap();
        return assert!(has_refused, "{case}");
    }
    let a = Agent::start("a", &flags);
    if let (Reaction::Warns(words), false) = (reaction, is_deleted) {
        assert!(a.wait_for_log(words).contains(file), "{case}");
    }
    let own: Value = serde_json::from_str(&a.ask(&["services", "own", "--json"])).unwrap();
    if file == "a.services" {
        assert_eq!(own, serde_json::json!([]), "{case}");
    } else {
        let status = if file == "a.checks" { "critical" } else { "passing" };
        assert!(
            own[0]["address"] == "127.0.0.1:8080" && own[0]["status"] == status,
            "{case}: {own}"
        );
    }
    a.ask(&["kv", "put", "new", "2", "--held-by", if has_peer { "2" } else { "1" }]);
    for agent in peer.iter().chain([&a]) {
        assert_eq!(
            agent.ask(&["kv", "list", "--format", "{key}={value}"]),
            "new=2\nold=1\n",
            "{case}"
        );
        agent.ask(&["event", "again"]);
    }
}

#[test]
fn a_damaged_state_file_gives_the_right_data_or_is_reported() {
    std::thread::scope(|scope| {
        for has_peer in [false, true] {
            for damage in DAMAGES {
                scope.spawn(move || FILES.into_iter().for_each(|it| check(has_peer, it, damage)));
            }
        }
    });
}

#[test]
fn a_damaged_manifest_of_a_mirror_is_reported_and_costs_no_other_file() {
    let agent = Agent::start("a", &[]);
    agent.ask(&["kv", "put", "web/site0", "1"]);
    for damage in DAMAGES {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().to_str().unwrap();
        let mirror = || run(&["kv", "mirror", "web/", path, "--once", "--http", &agent.http]);
        assert!(mirror().status.success());
        fs::write(folder.path().join("site1"), "of another program").unwrap();
        damage.apply(&folder.path().join(".mingle-mirror/manifest"), "site0");
        let output = mirror();
        assert_eq!(output.status.success(), damage == Damage::Delete, "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("manifest"), "{output:?}");
        assert!(["site0", "site1"].iter().all(|file| folder.path().join(file).exists()));
    }
}
