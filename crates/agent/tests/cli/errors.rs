//! The codes of errors, and commands whose agent sends none.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::mpsc;

use serde_json::{Value, json};

use crate::http::{JSON, refused};
use crate::process::{Agent, free, run_refused, write_secret};

#[test]
fn each_error_has_its_status_and_a_documented_code() {
    let [nobody, _] = free();
    let seed = nobody.to_string();
    let a =
        Agent::start("a", &["--delegate", "none", "--store-size", "1kB", "--retry-join", &seed]);
    let document = a.request("GET /v1/openapi.json HTTP/1.1\r\nHost: localhost", "");
    let document: Value = serde_json::from_str(document.split_once("\r\n\r\n").unwrap().1).unwrap();
    let documented = document["components"]["schemas"]["Code"]["enum"].as_array().unwrap();
    for (request, body, status, code) in [
        ("GET /v1/members?state=tired", "", 400, "invalid_request"),
        ("POST /v1/join", "[]", 400, "invalid_body"),
        ("GET /v1/nothing", "", 404, "unknown_path"),
        ("GET /page/nothing.js", "", 404, "unknown_path"),
        ("GET /v1/members/b", "", 404, "unknown_member"),
        ("GET /v1/kv/other/k", "", 404, "unknown_store"),
        ("GET /v1/kv/default/k", "", 404, "unknown_key"),
        ("POST /v1/queries", r#"{"name": "q"}"#, 503, "not_joined"),
        ("POST /v1/events", r#"{"name": "q", "tags": ["a=b"]}"#, 404, "no_matching_member"),
        ("GET /v1/leave", "", 405, "method_not_allowed"),
        ("POST /v1/force-leave", r#"{"name": "a"}"#, 409, "conflict"),
        ("POST /v1/force-leave/batch", "{}", 400, "invalid_request"),
        (
            "POST /v1/force-leave/batch",
            r#"{"names": ["a"], "dead_for_ms": 1}"#,
            400,
            "invalid_request",
        ),
        ("POST /v1/tags", "{}", 409, "tags_disabled"),
        ("POST /v1/answers", r#"{"id": 1}"#, 409, "query_closed"),
        ("POST /v1/council", r#"{"voters": ["a"]}"#, 503, "not_joined"),
        ("POST /v1/join", &" ".repeat(64 * 1024 + 1), 413, "body_too_large"),
        ("POST /v1/keys", r#"{"install": "?"}"#, 422, "invalid_setting"),
        ("GET /readyz", "", 503, "not_joined"),
        ("GET /v1/council", "", 503, "no_council"),
        ("PUT /v1/kv/default/k", &"v".repeat(1000), 507, "store_full"),
    ] {
        let head = format!("{request} HTTP/1.1\r\n{JSON}");
        assert_eq!(refused(&a, &head, body, status), code, "{request}");
        assert!(documented.contains(&code.into()), "{code}");
    }
    let (without_state, head) =
        (Agent::start("b", &[]), format!("POST /v1/council HTTP/1.1\r\n{JSON}"));
    assert_eq!(refused(&without_state, &head, r#"{"voters": ["b"]}"#, 409), "voter_refused");
    assert!(documented.contains(&"voter_refused".into()));
}

#[test]
fn the_guard_gives_its_errors_codes() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("token");
    write_secret(&file, "0123456789abcdef");
    let a = Agent::start("a", &["--http-token-file", file.to_str().unwrap()]);
    for (headers, status, code) in [
        ("Host: localhost", 401, "unauthorized"),
        ("Host: example.org", 403, "foreign_site"),
        (
            "Host: localhost\r\nAuthorization: Bearer 0123456789abcdef",
            415,
            "unsupported_media_type",
        ),
    ] {
        assert_eq!(refused(&a, &format!("POST /v1/tags HTTP/1.1\r\n{headers}"), "", status), code);
    }
}

#[test]
fn errors_in_event_streams_have_codes() {
    let a = Agent::start("a", &[]);
    for (request, pointer) in [
        ("GET /v1/council/locks/job?watch", "/code"),
        ("POST /v1/council/locks/job?wait", "/problem/code"),
    ] {
        let mut stream = std::net::TcpStream::connect(&a.http).unwrap();
        write!(stream, "{request} HTTP/1.0\r\n{JSON}\r\nContent-Length: 0\r\n\r\n").unwrap();
        // The agent sends an event each second, so this limits the time too.
        let lines = BufReader::new(stream).lines().map(Result::unwrap).take(100);
        let mut events = lines.filter(|line| line.starts_with("data: ") && line != "data: {}");
        let data: Value = serde_json::from_str(&events.next().unwrap()["data: ".len()..]).unwrap();
        assert_eq!(data.pointer(pointer).unwrap(), "no_council", "{request}");
    }
}

/// A status and a body.
type Response = (u16, String);

/// Runs a command that must fail against a server with these responses. Returns its error and the
/// paths that it requested.
fn against(responses: &[Response], words: &str, exit_code: i32) -> (String, Vec<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (responses, (sender, paths)) = (responses.to_vec(), mpsc::channel());
    std::thread::spawn(move || {
        for (status, body) in responses {
            let mut stream = BufReader::new(listener.accept().unwrap().0);
            let lines = stream.by_ref().lines().map(Result::unwrap);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
            stream.read_exact(&mut vec![0; length.map_or(0, |it| it.parse().unwrap())]).unwrap();
            sender.send(head[0].split([' ', '?']).nth(1).unwrap().to_owned()).unwrap();
            write!(stream.get_mut(), "HTTP/1.1 {status} -\r\nconnection: close\r\n\r\n{body}")
                .unwrap();
        }
    });
    let args = Vec::from_iter(words.split(' ').chain(["--http", &address]));
    (run_refused(&args, exit_code), paths.try_iter().collect())
}

/// Returns an error as mingle 0.2 sends it, with a text that no agent has.
fn problem(status: u16) -> Value {
    json!({"type": "about:blank", "title": "-", "status": status, "detail": "some text"})
}

fn with_code(status: u16, code: &str) -> Value {
    let mut problem = problem(status);
    problem["code"] = code.into();
    problem
}

fn error(problem: &Value) -> Response {
    (problem["status"].as_u64().unwrap().try_into().unwrap(), problem.to_string())
}

#[test]
fn a_waiter_returns_to_the_line_only_if_its_agent_stops() {
    let turn = |problem| (200, format!("event: turn\ndata: {}\n\n", json!({"problem": problem})));
    let fine = || (200, "{}".to_owned());
    let (lock, probe) = ("/v1/council/elections/job", "/v1/council/locks/-");
    let table: [(&[Response], &[&str]); 4] = [
        (&[turn(with_code(503, "stopping")), fine(), turn(problem(410))], &[lock, probe, lock]),
        (&[turn(with_code(503, "no_council"))], &[lock]),
        (
            &[turn(problem(503)), error(&problem(503)), fine(), turn(problem(410))],
            &[lock, "/readyz", probe, lock],
        ),
        (&[turn(problem(503)), fine()], &[lock, "/readyz"]),
    ];
    for (responses, expected) in table {
        assert_eq!(against(responses, "elect job", 69).1, expected);
    }
}

#[test]
fn a_missing_store_is_told_from_a_missing_key_with_and_without_codes() {
    let stores = || (200, "[]".to_owned());
    against(&[stores(), error(&with_code(404, "unknown_store"))], "kv get k", 2);
    against(&[stores(), error(&with_code(404, "unknown_key")), stores()], "kv get k", 1);
    against(&[stores(), error(&problem(404)), stores()], "kv get k", 2);
}

#[test]
fn a_key_is_not_denied_if_the_first_sync_begins_or_ends_during_the_request() {
    let stores = |first_sync: &str| {
        let store = json!({
            "name": "default", "keys": 0, "bytes": 0, "limit_bytes": 1, "writes": 0, "contacts": 1,
            "saved": false, "first_sync": first_sync
        });
        (200, json!([store]).to_string())
    };
    for [before, after] in [["searching", "receiving"], ["receiving", "complete"]] {
        let responses = [stores(before), error(&with_code(404, "unknown_key")), stores(after)];
        assert!(against(&responses, "kv get k", 3).0.contains("can't tell yet"));
    }
}

#[cfg(unix)]
#[test]
fn a_mirror_tries_the_request_of_mingle_0_4_once() {
    let directory = tempfile::tempdir().unwrap();
    let words = format!("kv mirror web {} --once", directory.path().display());
    let responses = vec![error(&with_code(400, "invalid_request")); 3];
    assert_eq!(against(&responses, &words, 2).1.len(), 2);
}

#[test]
fn only_an_agent_without_codes_is_too_old_for_all() {
    for (problem, flag, is_too_old) in [
        (problem(400), " --all", true),
        (problem(400), "", false),
        (with_code(400, "invalid_request"), " --all", false),
    ] {
        for command in ["event", "query"] {
            let (sentence, _) = against(&[error(&problem)], &format!("{command} a{flag}"), 2);
            assert_eq!(sentence.contains("too old for --all"), is_too_old, "{sentence}");
        }
    }
}
