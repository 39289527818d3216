//! Gossip keys appear only in Serf's key listing, and only for the scope `admin`.

use std::fs;
use std::io::{Read, Write as _};
use std::net::TcpStream;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::rpc::{connect, handshake, request};
use crate::process::{Agent, DEADLINE, run, run_fine, wait, write_secret};

const ADMIN: &str = "admin-admin-admin";
const WRITER: &str = "write-write-write";
/// The name of the last event and tag, which ends the logs and streams.
const LAST: &str = "finished";

/// Starts an agent that logs, records and handles everything.
fn start(name: &str, folder: &Path, key: &str, join: &[&str]) -> Agent {
    let file = |kind: &str| folder.join(name).with_extension(kind).display().to_string();
    write_secret(file("keys").as_ref(), &json!([key]).to_string());
    write_secret(file("tokens").as_ref(), &format!("admin {ADMIN}\nwrite {WRITER}\n"));
    let flags = [
        format!("--keyring-file={}", file("keys")),
        format!("--http-token-file={}", file("tokens")),
        format!("--record={}", file("recording")),
        format!("--on=user,query=(env; cat) >> '{}'", file("handled")),
        "--log-level=trace".to_owned(),
        "--serf-rpc=0".to_owned(),
    ];
    Agent::start(name, &[&flags.each_ref().map(String::as_str), join].concat())
}

fn head(line: &str, token: &str) -> String {
    format!(
        "{line} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
         Authorization: Bearer {token}"
    )
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

fn read_until(stream: &mut impl Read, end: &str) -> Vec<u8> {
    let (mut bytes, mut chunk) = (Vec::new(), [0; 4096]);
    while !contains(&bytes, end.as_bytes()) {
        let length = stream.read(&mut chunk).unwrap();
        assert!(length > 0, "{end:?} is missing: {}", String::from_utf8_lossy(&bytes));
        bytes.extend(&chunk[..length]);
    }
    bytes
}

/// Returns `true` if the bytes have the key in a usual encoding, also within a payload in base64.
fn shows(bytes: &[u8], key: &str) -> bool {
    let raw = STANDARD.decode(key).unwrap();
    let hex: String = raw.iter().flat_map(|byte| [byte >> 4, byte & 15]).map(digit).collect();
    let list = format!("{raw:?}");
    let forms = [key.as_bytes(), &raw, hex.as_bytes(), list.trim_matches(['[', ']']).as_bytes()];
    let has = |bytes: &[u8]| forms.iter().any(|form| contains(bytes, form));
    let words = bytes.split(|byte| !byte.is_ascii_alphanumeric() && !b"+/=".contains(byte));
    has(bytes) || words.filter_map(|word| STANDARD.decode(word).ok()).any(|payload| has(&payload))
}

fn digit(nibble: u8) -> char {
    char::from_digit(nibble.into(), 16).unwrap()
}

/// Returns the responses of Serf's RPC to one command.
fn rpc(agent: &Agent, token: &str, command: &str, body: &Value) -> Vec<u8> {
    let auth = request("auth", 2, &json!({ "AuthKey": token }));
    let all = [handshake(), auth, request(command, 3, body), request("members", 4, &json!(null))];
    read_until(&mut connect(agent, &all.concat()), "Members")
}

#[test]
fn only_the_scope_admin_lists_the_keys() {
    let (folder, key) = (tempfile::tempdir().unwrap(), run_fine(&["keygen"]));
    let (agent, key) = (start("a", folder.path(), key.trim(), &[]), key.trim());
    for (token, expected) in [(ADMIN, true), (WRITER, false)] {
        let body = json!({ "name": "_serf_list-keys" }).to_string();
        let response = agent.request(&head("POST /v1/queries", token), &body);
        assert_eq!(shows(response.as_bytes(), key), expected, "{response}");
        assert_eq!(shows(&rpc(&agent, token, "list-keys", &json!(null)), key), expected, "{token}");
        let query = rpc(&agent, token, "query", &json!({ "Name": "_serf_list-keys" }));
        assert!(contains(&query, b"cannot contain the '_serf_' prefix"), "{token}");
    }
}

#[test]
fn nothing_else_shows_a_key_while_keys_are_listed_and_changed() {
    let (folder, [old, new]) =
        (tempfile::tempdir().unwrap(), [(); 2].map(|()| run_fine(&["keygen"])));
    let (folder, old, new) = (folder.path(), old.trim(), new.trim());
    let a = start("a", folder, old, &[]);
    let b = start("b", folder, old, &["--join", &a.gossip()]);
    let streams = ["/v1/events?type=user&type=query", "/v1/watch", "/v1/logs?level=trace"];
    let streams = streams.map(|path| {
        let mut stream = TcpStream::connect(&b.http).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        write!(stream, "{}\r\n\r\n", head(&format!("GET {path}"), ADMIN)).unwrap();
        read_until(&mut stream, "200 OK");
        (path, stream)
    });
    let token = folder.join("admin");
    write_secret(&token, ADMIN);
    let command = |agent: &Agent, words: &[&str]| {
        let access = ["--http", &agent.http, "--http-token-file", token.to_str().unwrap()];
        run(&[words, &access].concat())
    };
    wait("a has b", || command(&a, &["members", "--format", "{name}"]).stdout == b"a\nb\n");
    assert!(command(&a, &["query", "_serf_list-keys"]).status.success());

    let mut seen = Vec::new();
    for words in [
        &["keys", "install", new, "--everywhere"][..],
        &["keys", "list", "--everywhere"],
        &["keys", "use", new, "--everywhere"],
        &["keys", "remove", old, "--everywhere"],
        &["event", LAST],
    ] {
        let output = command(&a, words);
        assert!(output.status.success(), "{output:?}");
        seen.push((words[1], [output.stdout, output.stderr].concat()));
    }
    assert!(command(&b, &["tags", "--set", &format!("{LAST}=yes")]).status.success());
    seen.extend(streams.map(|(path, mut stream)| (path, read_until(&mut stream, LAST))));
    for line in [
        "GET /metrics",
        "GET /v1/self",
        "GET /v1/stats",
        "GET /v1/keys",
        "GET /v1/cluster/keys",
        "GET /v1/recorder",
        "GET /v1/members/a/why",
        "GET /v1/members/a/diagnostics",
    ] {
        let response = b.request(&head(line, ADMIN), "");
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        seen.push((line, response.into()));
    }
    let bundle = folder.join("report.tar");
    command(&a, &["doctor", "--bundle", bundle.to_str().unwrap()]);
    seen.push(("the bug report", fs::read(bundle).unwrap()));
    for (name, mut agent) in [("a", a), ("b", b)] {
        let handled = || fs::read(folder.join(name).with_extension("handled")).unwrap_or_default();
        wait("the handler has run", || contains(&handled(), LAST.as_bytes()));
        seen.push(("a handler", handled()));
        let log = std::iter::repeat_with(|| agent.wait_for_log(""));
        seen.extend(log.take_while(|line| !line.contains(LAST)).map(|line| ("a log", line.into())));
        agent.signal("-TERM");
        agent.exit_code();
        let mut files = fs::read_dir(folder.join(name).with_extension("recording")).unwrap();
        seen.push(("a recording", fs::read(files.next().unwrap().unwrap().path()).unwrap()));
    }
    for (what, bytes) in seen {
        assert!(!shows(&bytes, old) && !shows(&bytes, new), "{what} has a key");
    }
}
