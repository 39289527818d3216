//! Runs the examples, and checks what they print.
//!
//! A child process holds copies of all our sockets until it has started. In the program `cluster`,
//! these tests would therefore keep the ports of other tests in use.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

#[cfg(unix)]
mod processes;

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Returns the program of an example. Builds it first if cargo has not, as with `cargo test
/// --test`.
fn path(name: &str) -> PathBuf {
    let test = std::env::current_exe().unwrap();
    // Cargo puts a test into `build/PACKAGE/HASH/out`, and `examples` next to `build`.
    let target = test.ancestors().nth(5).unwrap();
    let path = target.join("examples").join(format!("{name}{}", std::env::consts::EXE_SUFFIX));
    if !path.exists() {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(["build", "--quiet", "--workspace", "--example", name]);
        cargo.args(cfg!(feature = "websocket").then_some("--features=mingle/websocket"));
        // With `--target`, Cargo adds a folder that is named after the platform.
        let folder = target.parent().and_then(|it| it.file_name()?.to_str());
        let platform = folder.filter(|it| it.starts_with(std::env::consts::ARCH));
        cargo.args(platform.map(|it| format!("--target={it}")));
        assert!(cargo.status().unwrap().success(), "the example {name} does not build");
        assert!(path.exists(), "Cargo did not put the example at {}", path.display());
    }
    path
}

fn output(name: &str) -> String {
    let output = Command::new(path(name)).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{name}: {text}{}", String::from_utf8_lossy(&output.stderr));
    text
}

#[test]
fn basic_lists_all_members_after_one_has_left() {
    let text = output("basic");
    assert!(text.contains("\"cache-1\" (left)"), "{text}");
}

#[test]
fn embedding_shows_every_feature() {
    let text = output("embedding");
    for expected in [
        "members: ",
        "\"web-2\" joined: it announced itself",
        "web-1 wants to drain this node for 30 s",
        "web-2 has 7 open connections",
        "web-1: not sent to \"web-1\": the member has no subscriber for \"drain\"",
        "health score of web-1: 0",
        "refused, as expected: ",
        "web-2 has left; web-1 confirmed it",
        "  \"web-2\" left: it left gracefully",
    ] {
        assert!(text.contains(expected), "{expected:?} is missing: {text}");
    }
}

#[test]
fn overlay_joins_nodes_through_a_relay() {
    assert_eq!(output("overlay"), "a at 10.0.0.1:1 is alive\nb at 10.0.0.1:2 is alive\n");
}

#[test]
fn without_udp_joins_over_tcp() {
    assert!(output("without_udp").contains("joined, 1 live member there"));
}

#[test]
fn request_explains_its_errors() {
    let text = output("request");
    for expected in [
        "apple: try again: not sent to \"shop\": the member has no subscriber for \"price\"",
        "apple: 30 cents",
        "moon: not for sale",
    ] {
        assert!(text.contains(expected), "{expected:?} is missing: {text}");
    }
}

#[test]
fn publish_reaches_every_shop() {
    let text = output("publish");
    for expected in [
        "3 of 3 members have the message",
        "2 of 2 members have the message",
        "west has 1 prices",
        "north has 100000 prices",
    ] {
        assert!(text.contains(expected), "{expected:?} is missing: {text}");
    }
    assert!(!text.contains("west has 100000"), "{text}");
}

#[test]
fn protobuf_gets_an_answer_and_a_kept_message() {
    assert_eq!(output("protobuf"), "apple: 30 cents\npear: 25 cents\n");
}

#[test]
fn groups_follow_their_members() {
    let text = output("groups");
    assert!(text.contains("cache-3 is in the group"), "{text}");
    assert!(text.contains("cache-1 has left the group"), "{text}");
}

#[test]
fn metadata_is_read_and_its_member_leaves_in_two_steps() {
    assert_eq!(output("metadata"), "db-1 listens on port 5432\ndb-1 is leaving: true\n");
}

#[test]
fn member_state_is_read_after_the_join() {
    let text = output("member_state");
    assert!(text.starts_with("indexer: shard/7 is at 1200\n"), "{text}");
}

#[test]
fn jobs_are_shared_by_all_workers() {
    let text = output("jobs");
    let count = |line: &str| line.split(' ').nth(3)?.parse::<u32>().ok();
    let counts: Vec<u32> = text.lines().filter_map(count).collect();
    assert_eq!((counts.len(), counts.iter().sum::<u32>()), (3, 30), "{text}");
}

#[test]
fn own_thread_measures_the_delay_of_gossip() {
    assert!(output("own_thread").contains("gossip was late by"));
}

#[test]
fn encrypted_runs_to_its_end() {
    assert!(!output("encrypted").is_empty());
}

#[test]
fn events_prints_until_it_is_stopped() {
    let mut child =
        Command::new(path("events")).arg("127.0.0.1:0").stdout(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(!line.is_empty(), "it prints nothing");
}

#[cfg(feature = "websocket")]
#[test]
fn own_server_joins_at_a_route_of_another_program() {
    let text = output("own_server");
    assert!(text.contains("\na at http://127.0.0.1:"), "{text}");
}

#[test]
fn late_receives_only_what_was_kept() {
    let text = output("late");
    assert!(
        text.ends_with("office wrote: apples cost 30\na peer wrote: pears cost 40\n"),
        "{text}"
    );
}

#[test]
fn config_everywhere_follows_a_store() {
    let expected = "confirmed by [\"admin\", \"web\"]\nweb ends with {\"web/banner\": b\"sale\"}\n";
    assert_eq!(output("config-everywhere"), expected);
}

#[test]
fn lock_refuses_a_paused_holder() {
    assert_eq!(output("lock"), "new holder: accepted\npaused holder: refused\n");
}

#[test]
fn registry_joins_through_an_inventory_and_a_file() {
    assert_eq!(output("registry"), "db has joined\ncache has joined\n");
}
