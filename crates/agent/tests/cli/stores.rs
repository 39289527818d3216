//! `mingle kv`, and the routes below `/v1/kv`.

use std::io::Write;
use std::process::Stdio;

use serde_json::Value;

use crate::http::refused;
use crate::process::{Agent, DEADLINE, lines, mingle, run, run_refused, sentence, wait};

fn head(request: &str) -> String {
    format!("{request} HTTP/1.1\r\nHost: localhost")
}

#[test]
fn entries_reach_other_agents_and_survive_a_kill() {
    let folder = tempfile::tempdir().unwrap();
    let state = ["--state", folder.path().to_str().unwrap()];
    let mut a = Agent::start("a", &state);
    a.ask(&["kv", "put", "web/early", "1"]);
    let b = Agent::start("b", &["--join", &a.gossip()]);
    wait("b has caught up", || b.ask(&["kv", "list"]).contains("web/early"));
    let mut watch =
        mingle(&["kv", "watch", "web/", "--http", &b.http]).stdout(Stdio::piped()).spawn().unwrap();
    let watched = lines(watch.stdout.take().unwrap());
    let next = || watched.recv_timeout(DEADLINE).unwrap();
    assert_eq!(next(), "put     web/early = 1 (by a)");
    b.ask(&["kv", "put", "web/short", "-1", "--ttl", "1ms"]);
    assert_eq!([next(), next()], ["put     web/short = -1 (by b)", "expired web/short"]);
    assert_eq!(b.ask(&["kv", "put", "db", "", "--held-by", "2"]), "written, confirmed by a, b\n");
    let removed = b.ask(&["kv", "rm", "--prefix", "web/", "--held-by", "2"]);
    assert_eq!(removed, "removed 1 key, confirmed by a, b\n");
    assert_eq!(next(), "removed web/early");
    b.ask(&["leave"]);
    assert!(watch.wait().unwrap().success());
    a.kill();
    let a = Agent::start("a", &state);
    assert_eq!(a.ask(&["kv", "get", "db"]), "");
    assert!(run_refused(&["kv", "get", "web/early", "--http", &a.http], 1).contains("no key"));
    assert!(a.ask(&["info"]).contains("store       default: 1 key, 258 bytes of 64 MiB"));
    let metrics = a.request(&head("GET /metrics"), "");
    assert!(metrics.contains("mingle_replica_items{replica=\"store.default\"} 1\n"), "{metrics}");
}

#[test]
fn any_key_and_value_returns_unchanged_and_is_listed_as_text() {
    let a = Agent::start("a", &[]);
    let keys =
        ["/", "a/../b", "..", "a b+c", "%41?x=1&y#z", "\u{feff}ü\r\n", "\x1b[2J", "a//", "<b>"];
    for key in keys {
        a.ask(&["kv", "put", key, key]);
        assert_eq!(a.ask(&["kv", "get", key]), key);
        let listed: Value = serde_json::from_str(&a.ask(&["kv", "list", key, "--json"])).unwrap();
        assert_eq!(listed[0]["key"], key);
    }
    let table = a.ask(&["kv", "list"]);
    assert!(table.lines().count() == keys.len() + 1 && !table.contains(['\x1b', '\r']), "{table}");
    let put = |bytes: &[u8]| {
        let mut command = mingle(&["kv", "put", "blob", "-", "--http", &a.http]);
        let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = piped.spawn().unwrap();
        child.stdin.take().unwrap().write_all(bytes).unwrap();
        child.wait_with_output().unwrap()
    };
    let bytes: Vec<u8> = (0..=255).cycle().take((1 << 20) + 1).collect();
    assert!(sentence(&[], &put(&bytes), 2).contains("more than 1048576 bytes"));
    assert!(put(&bytes[1..]).status.success());
    assert!(run(&["kv", "get", "blob", "--http", &a.http]).stdout == bytes[1..]);
    assert_eq!(run(&["kv", "rm", "--prefix", "", "--http", &a.http]).status.code(), Some(2));
    assert!(a.ask(&["kv", "rm", "--all"]).starts_with("removed 10 keys"));
}

#[test]
fn responses_are_cached_until_their_entries_change() {
    let a = Agent::start("a", &[]);
    let put = |key| a.request(&head(&format!("PUT /v1/kv/default/{key}")), "<script>");
    put("web/a");
    let value = a.request(&head("GET /v1/kv/default/web/a"), "");
    assert!(value.contains("application/octet-stream") && value.contains("nosniff"), "{value}");
    for path in ["/web/a", "/web/a?format=json", "?prefix=web/"] {
        let get = head(&format!("GET /v1/kv/default{path}"));
        let first = a.request(&get, "");
        assert!(first.contains("cache-control: private, no-cache"), "{first}");
        let tag = first.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap();
        let again = || a.request(&format!("{get}\r\nIf-None-Match: \"old\", {tag}"), "");
        put("other");
        assert!(again().starts_with("HTTP/1.1 304 "), "{path}");
        put("web/a");
        assert!(again().starts_with("HTTP/1.1 200 "), "{path}");
    }
}

#[test]
fn invalid_writes_are_refused_and_change_nothing() {
    let a = Agent::start("a", &["--store", "small, other", "--store-size", "1kB"]);
    for (request, length, status) in [
        ("PUT /v1/kv/unknown/a", 1, 404),
        ("PUT /v1/kv/small/a", 1000, 507),
        ("PUT /v1/kv/small/a", (1 << 20) + 1, 413),
        ("PUT /v1/kv/small/a?ttl=0s", 1, 400),
        ("PUT /v1/kv/small/a?ttl=soon", 1, 400),
        ("PUT /v1/kv/small/a?tll=1s", 1, 400),
        ("PUT /v1/kv/small/a?held_by=65", 1, 400),
        ("PUT /v1/kv/small/%ff", 1, 400),
        (&format!("PUT /v1/kv/small/{}", "k".repeat(1025)), 1, 400),
        ("DELETE /v1/kv/small", 0, 400),
    ] {
        refused(&a, &head(request), &"v".repeat(length), status);
    }
    refused(&a, &(head("PUT /v1/kv/small/a") + "\r\nIf-Match: \"1\""), "v", 400);
    refused(&a, &(head("PUT /v1/kv/small/a") + "\r\nContent-Range: bytes 1-1/2"), "v", 400);
    refused(&a, &(head("PUT /v1/kv/small/a") + "\r\nOrigin: http://example.org"), "v", 403);
    assert_eq!(a.ask(&["kv", "list", "--store", "small", "--json"]), "[]\n");
}

#[test]
fn a_value_may_begin_with_a_dash_and_commands_have_their_usual_aliases() {
    let a = Agent::start("a", &[]);
    let values = ["-host=db1", "-Xmx512m", "-----BEGIN CERTIFICATE-----", "--verbose"];
    for (value, remove) in values.into_iter().zip(["rm", "del", "delete", "remove"]) {
        a.ask(&["kv", "set", "k", value, "--ttl", "1h"]);
        assert_eq!(a.ask(&["kv", "get", "k"]), value);
        assert!(a.ask(&["kv", "ls"]).contains(value));
        assert!(a.ask(&["kv", remove, "k"]).starts_with("removed 1 key"));
    }
}

#[test]
fn an_unknown_store_or_an_invalid_key_is_no_missing_key() {
    let a = Agent::start("a", &[]);
    for line in ["get k", "put k v", "rm k", "rm --all", "list", "watch", "watch --reconnect"] {
        let line = format!("kv {line} --store defualt --http {}", a.http);
        let sentence = run_refused(&Vec::from_iter(line.split(' ')), 2);
        assert!(sentence.contains("no store \"defualt\""), "{sentence}");
    }
    run_refused(&["kv", "get", "k", "--http", &a.http], 1);
    let long = "k".repeat(1025);
    for line in [&["get", &long][..], &["put", &long, "v"], &["rm", &long]] {
        assert_eq!(run(&[&["kv"], line, &["--http", &a.http]].concat()).status.code(), Some(2));
    }
}

#[test]
fn a_full_store_shows_its_largest_prefix_and_writer() {
    let [a, b] = crate::process::cluster([&["--store-size=10000"], &["--store-size=10000"]]);
    assert_eq!(a.ask(&["kv", "usage"]), "0 keys, 0 bytes\n");
    a.ask(&["kv", "put", "web\u{1b}/colour", "blue", "--held-by", "2"]);
    for key in ["sessions/eu/1", "sessions/eu/2", "sessions/us/1"] {
        b.ask(&["kv", "put", key, &"x".repeat(2931), "--held-by", "2"]);
    }
    let expected = "so writes fail already. The largest prefix is sessions/ (97 %), and the \
                    largest writer is b (97 %).";
    wait("the cause is named", || a.ask(&["info"]).contains(expected));

    let text = a.ask(&["kv", "usage"]);
    let rows = text.lines().map(|row| Vec::from_iter(row.split_whitespace()).join(" "));
    let expected = r#"4 keys, 9871 bytes||PREFIX KEYS BYTES SHARE|sessions/ 3 9600 97 %|"web\u{1b}/" 1 271 3 %||WRITER KEYS BYTES SHARE|b 3 9600 97 %|a 1 271 3 %"#;
    assert_eq!(Vec::from_iter(rows).join("|"), expected);
    assert!(a.ask(&["info"]).contains("4 keys, 9871 bytes"));
    let usage: Value =
        serde_json::from_str(&a.ask(&["kv", "usage", "sessions/", "--json"])).unwrap();
    assert_eq!(usage["bytes"], 9600);
    let largest = serde_json::json!({"name": "sessions/eu/", "keys": 2, "bytes": 6400});
    assert_eq!(usage["prefixes"][0], largest);
    run_refused(&["kv", "usage", "--store", "other", "--http", &a.http], 2);
}
