//! Many clients that watch, wait or read slowly.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use crate::process::{DEADLINE, free, mingle, run_fine, wait};

/// An agent with a limit of open files. It is killed when this is dropped.
struct Limited {
    child: Child,
    http: String,
    _state: TempDir,
}

impl Limited {
    fn start(ulimit: &str) -> Self {
        let (state, http) = (tempfile::tempdir().unwrap(), free()[0].to_string());
        let agent = mingle(&["agent", "--name", "a", "--bind", "127.0.0.1:0", "--http", &http]);
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("ulimit {ulimit} && exec \"$0\" \"$@\"")]);
        shell.arg(agent.get_program()).args(agent.get_args()).arg("--state").arg(state.path());
        let child = shell.env_clear().stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let agent = Self { child, http, _state: state };
        wait("the agent listens", || TcpStream::connect(&agent.http).is_ok());
        agent
    }

    /// Sends a request with this first line and further headers, and reads only its status.
    fn begin(&self, line: &str, headers: &str, body: &[u8]) -> (u16, TcpStream) {
        let mut stream = TcpStream::connect(&self.http).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        let length = format!("Content-Length: {}\r\n", body.len());
        let length = if body.is_empty() { "" } else { &length };
        let usual = "Host: localhost\r\nContent-Type: application/json\r\n";
        let head = format!("{line}\r\n{usual}{headers}{length}\r\n");
        stream.write_all(&[head.as_bytes(), body].concat()).unwrap();
        let mut status = [0; 12];
        stream.read_exact(&mut status).unwrap();
        (str::from_utf8(&status[9..]).unwrap().parse().unwrap(), stream)
    }

    /// Sends a request that must succeed, and returns the body of its response.
    fn fine(&self, request: &str, body: &[u8]) -> String {
        let (status, stream) = self.begin(&format!("{request} HTTP/1.0"), "", body);
        let (_, body) = rest(stream);
        assert_eq!(status, 200, "{request}: {body}");
        body
    }

    /// Repeats a request until it is refused. Returns the connections that stay open.
    fn crowd(&self, request: &str, headers: &str, body: &str) -> Vec<TcpStream> {
        let mut open = Vec::new();
        loop {
            match self.begin(&format!("{request} HTTP/1.1"), headers, body.as_bytes()) {
                (503, stream) => {
                    let (head, body) = rest(stream);
                    assert!(head.contains("retry-after: 1") && body.contains("already"), "{body}");
                    assert!(body.contains("\"too_many_requests\""), "{body}");
                    return open;
                }
                (100 | 200, stream) if open.len() < 64 => open.push(stream),
                (status, _) => panic!("{request}: {status} after {} others", open.len()),
            }
        }
    }

    fn memory_kb(&self) -> usize {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
        line.trim_end_matches("kB").trim().parse().unwrap()
    }
}

impl Drop for Limited {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the rest of the head, and the body.
fn rest(mut stream: TcpStream) -> (String, String) {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    (head.to_owned(), body.to_owned())
}

/// The value with the longest JSON.
fn zeros() -> Vec<u8> {
    vec![0; 1 << 20]
}

#[test]
fn locks_and_health_checks_get_through_every_crowd() {
    let agent = Limited::start("-n 256");
    run_fine(&["council", "init", "a", "--http", &agent.http]);
    agent.fine("PUT /v1/kv/default/long", &zeros());
    let [_, ticket] = ["held", "ours"].map(|name| {
        let lease = agent.fine(&format!("POST /v1/council/locks/{name}?ttl=1h"), b"");
        serde_json::from_str::<Value>(&lease).unwrap()["ticket"].as_str().unwrap().to_owned()
    });
    let _never_answers = agent.begin("GET /v1/events?type=query HTTP/1.1", "", b"");
    let no_body_yet = "Content-Length: 1\r\nExpect: 100-continue\r\n";
    let crowds = [
        agent.crowd("GET /v1/watch/kv/default?prefix=none", "", ""),
        agent.crowd("GET /v1/watch", "", ""),
        agent.crowd("POST /v1/council/locks/held?wait=true", "", ""),
        agent.crowd("POST /v1/queries", "", r#"{"name": "slow", "timeout_ms": 600000}"#),
        agent.crowd("PUT /v1/kv/default/late", no_body_yet, ""),
        agent.crowd("GET /v1/kv/default", "", ""),
    ];
    assert_eq!(crowds.each_ref().map(Vec::len), [31, 0, 16, 16, 24, 16]);
    let idle = (0..150).map(|number| {
        let mut stream = TcpStream::connect(&agent.http).unwrap();
        stream.write_all(&b"GET /healthz HTTP/1.1\r\n"[..number % 2 * 23]).unwrap();
        stream
    });
    let idle = Vec::from_iter(idle);
    for request in ["GET /healthz", "GET /readyz", &format!("PUT /v1/leases/{ticket}")] {
        agent.fine(request, b"");
    }
    run_fine(&["lock", "free", "--http", &agent.http, "--", "true"]);
    agent.fine(&format!("DELETE /v1/leases/{ticket}"), b"");
    assert!(agent.fine("GET /metrics", b"").contains("mingle_http_connections_refused_total 6\n"));
    assert!(run_fine(&["info", "--http", &agent.http]).contains("the agent rejected clients"));
    drop((crowds, idle));
    wait("a watcher gets in", || agent.begin("GET /v1/watch HTTP/1.1", "", b"").0 == 200);
}

#[test]
fn leaked_watches_are_a_finding_until_they_end() {
    let agent = Limited::start("-S -n 64");
    let is_reported = || run_fine(&["info", "--http", &agent.http]).contains("limit of watches");
    let watch = |_| agent.begin("GET /v1/watch/kv/default HTTP/1.1", "", b"");
    let mut leaked = Vec::from_iter((0..127).map(watch));
    assert!(!is_reported());
    leaked.push(watch(127));
    assert!(is_reported());
    drop(leaked);
    wait("the finding ends", || !is_reported());
}

#[test]
fn a_low_soft_limit_of_open_files_is_raised() {
    let agent = Limited::start("-S -n 64");
    let watchers = (0..80).map(|_| agent.begin("GET /v1/watch HTTP/1.1", "", b""));
    assert!(Vec::from_iter(watchers).iter().all(|(status, _)| *status == 200));
}

#[test]
fn a_slow_reader_takes_less_than_a_megabyte() {
    let agent = Limited::start("-n 256");
    for (key, value) in
        [("a", zeros()), ("b", vec![0xff; 1 << 20]), ("c", "ü€".repeat(200_000).into())]
    {
        agent.fine(&format!("PUT /v1/kv/default/{key}"), &value);
    }
    for path in ["kv/default", "watch/kv/default", "kv/default/a?format=json", "kv/default/a"] {
        let before = agent.memory_kb();
        let readers = (0..4).map(|_| {
            let (status, mut stream) = agent.begin(&format!("GET /v1/{path} HTTP/1.1"), "", b"");
            stream.read_exact(&mut [0; 4096]).unwrap();
            assert_eq!(status, 200);
            stream
        });
        let readers = Vec::from_iter(readers);
        let grown = agent.memory_kb().saturating_sub(before);
        assert!(grown < readers.len() * 1000, "{path}: {grown} kB");
    }
    let list = run_fine(&["kv", "list", "--json", "--http", &agent.http]);
    let list: Value = serde_json::from_str(&list).unwrap();
    assert!(list[0]["value"].as_str().unwrap().as_bytes() == zeros());
    assert!(list[1]["value"]["base64"] == "/".repeat((1 << 20) / 3 * 4) + "/w==");
    assert!(list[2]["value"] == "ü€".repeat(200_000));
}

#[test]
fn the_tag_of_a_list_that_changed_while_it_was_read_never_matches() {
    let agent = Limited::start("-n 256");
    agent.fine("PUT /v1/kv/default/a", &zeros());
    let (_, slow) = agent.begin("GET /v1/kv/default HTTP/1.0", "", b"");
    agent.fine("PUT /v1/kv/default/z", b"passing");
    let (head, body) = rest(slow);
    assert!(body.contains("passing"));
    agent.fine("DELETE /v1/kv/default/z", b"");
    let tag = head.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap();
    let known = format!("If-None-Match: {tag}\r\n");
    assert_eq!(agent.begin("GET /v1/kv/default HTTP/1.1", &known, b"").0, 200);
}
