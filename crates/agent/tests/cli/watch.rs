//! Streams of events and log lines over HTTP, and the commands that print them.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};

use serde_json::Value;

use crate::process::{Agent, DEADLINE, mingle, run_refused, wait};

/// An open stream of server-sent events.
pub(crate) struct Events(BufReader<TcpStream>);

#[derive(Debug)]
pub(crate) struct Event {
    id: Option<String>,
    pub(crate) kind: String,
    pub(crate) data: Value,
}

impl Events {
    fn open(agent: &Agent, headers: &str) -> Self {
        Self::of(agent, "/v1/watch", headers)
    }

    pub(crate) fn of(agent: &Agent, path: &str, headers: &str) -> Self {
        let mut stream = TcpStream::connect(&agent.http).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        // HTTP/1.0 has no chunks, which could end in the middle of a line.
        let request = format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n{headers}\r\n");
        stream.write_all(request.as_bytes()).unwrap();
        let mut events = Self(BufReader::new(stream));
        let head: Vec<_> = std::iter::from_fn(|| events.line().filter(|l| !l.is_empty())).collect();
        assert_eq!(head[0], "HTTP/1.0 200 OK", "{head:?}");
        for header in ["content-type: text/event-stream; charset=utf-8", "x-accel-buffering: no"] {
            assert!(head.iter().any(|line| line == header), "{head:?}");
        }
        events
    }

    fn line(&mut self) -> Option<String> {
        let mut line = String::new();
        (self.0.read_line(&mut line).unwrap() > 0).then(|| line.trim_end().to_owned())
    }

    /// Reads the next event. Returns `None` at the end of the stream.
    fn next(&mut self) -> Option<Event> {
        let (mut id, mut kind) = (None, String::new());
        loop {
            let line = self.line()?;
            match line.split_once(": ") {
                Some(("id", text)) => id = Some(text.to_owned()),
                Some(("event", text)) => text.clone_into(&mut kind),
                Some(("data", text)) => {
                    let data = serde_json::from_str(text).unwrap();
                    return Some(Event { id, kind, data });
                }
                Some(_) | None => {}
            }
        }
    }

    pub(crate) fn find(&mut self, is_it: impl Fn(&Event) -> bool) -> Event {
        std::iter::from_fn(|| self.next()).find(is_it).expect("the stream ended without this event")
    }
}

fn is_change(event: &Event, name: &str, change: &str) -> bool {
    event.kind == "change"
        && event.data["member"]["name"] == name
        && event.data["decision"]["member"]["change"] == change
}

#[test]
fn an_endless_line_does_not_fill_the_memory() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let place = listener.local_addr().unwrap().to_string();
    let endless = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let request = BufReader::new(stream.try_clone().unwrap()).lines();
        assert!(request.map_while(Result::ok).any(|line| line.is_empty()));
        let head = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\nevent: log\ndata: ";
        stream.write_all(head.as_bytes()).unwrap();
        let piece = [b'a'; 1 << 16];
        (0..1 << 12).take_while(|_| stream.write_all(&piece).is_ok()).count()
    });
    let sentence = run_refused(&["monitor", "--log-level", "info", "--http", &place], 3);
    assert!(sentence.contains("a line of more than 16777216 bytes"), "{sentence}");
    let pieces = endless.join().unwrap();
    assert!(pieces < 1 << 10, "{pieces}");
}

#[test]
fn commands_that_follow_an_agent_end_with_their_reader() {
    let agent = Agent::start("a", &[]);
    for command in [&["members", "--watch"][..], &["monitor"]] {
        let all = [command, &["--http", &agent.http]].concat();
        let mut child = mingle(&all).stdout(std::process::Stdio::piped()).spawn().unwrap();
        let mut first = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut first).unwrap();
        assert!(!first.is_empty());
        let mut status = None;
        wait("the command ends", || {
            status = child.try_wait().unwrap();
            status.is_some()
        });
        assert!(status.unwrap().success());
    }
}

#[test]
fn the_log_can_be_followed_at_another_level_until_the_agent_ends() {
    let agent = Agent::start("a", &["--log-level", "error"]);
    let mut events = Events::of(&agent, "/v1/logs?level=debug", "");
    let all = ["monitor", "--log-level", "debug", "--http", &agent.http];
    let mut child = mingle(&all).stdout(std::process::Stdio::piped()).spawn().unwrap();
    let mut told = BufReader::new(child.stdout.take().unwrap());
    let first_line = std::thread::spawn(move || {
        let mut line = String::new();
        told.read_line(&mut line).unwrap();
        line
    });
    wait("the command prints a line", || {
        run_refused(&["join", "127.0.0.1:1", "--http", &agent.http], 1);
        first_line.is_finished()
    });
    let told = first_line.join().unwrap();
    assert!(told.contains("Z DEBUG mingle"), "{told}");
    let line = events.find(|event| event.kind == "log" && event.data["message"] == "tried to join");
    assert_eq!(
        (&line.data["level"], &line.data["target"]),
        (&"debug".into(), &"mingle::join".into())
    );
    agent.ask(&["leave"]);
    events.find(|event| event.data["message"] == "leaving the cluster, as requested");
    events.find(|event| event.kind == "end");
    assert!(events.next().is_none());
    // The reader is gone, so the command may fail or succeed.
    wait("the command ends", || child.try_wait().unwrap().is_some());
}

#[cfg(unix)]
#[test]
fn a_stream_ends_when_its_token_is_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let token = |text: &str| {
        use std::os::unix::fs::PermissionsExt;
        let path = folder.path().join("token");
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let agent = Agent::start("a", &["--http-token-file", &token("0123456789abcdef")]);
    let mut old = Events::open(&agent, "Authorization: Bearer 0123456789abcdef\r\n");
    assert_eq!(old.next().unwrap().kind, "snapshot");
    token("fedcba9876543210");
    agent.signal("-HUP");
    agent.wait_for_log("http_token");
    let mut new = Events::open(&agent, "Authorization: Bearer fedcba9876543210\r\n");
    while old.next().is_some() {}
    for _ in 0..3 {
        assert!(new.next().is_some());
    }
}

#[test]
fn a_stream_begins_with_all_members_and_can_be_resumed() {
    let mut a = Agent::start("a", &[]);
    let mut events = Events::open(&a, "");
    let first = events.next().unwrap();
    assert_eq!(first.kind, "snapshot");
    assert_eq!(first.data["members"][0]["name"], "a");
    let status = events.find(|event| event.kind == "status");
    assert_eq!((&status.data["members"]["alive"], status.id), (&1.into(), None));

    let b = Agent::start("b", &["--join", &a.gossip()]);
    let joined = events.find(|event| is_change(event, "b", "joined"));
    assert_eq!(joined.data["version"], first.data["version"].as_u64().unwrap() + 1);
    assert!(joined.data["decision"]["member"]["evidence"]["cause"].is_string());
    let rtts = events.find(|event| event.kind == "rtts" && event.data["b"].is_number());
    assert!(rtts.data["b"].as_f64().unwrap() > 0.0);
    drop(events);

    assert_eq!(b.ask(&["leave"]), "left, as a confirmed\n");
    a.wait_for_state("b", "left");
    let last = format!("Last-Event-ID: {}\r\n", joined.id.unwrap());
    let mut again = Events::open(&a, &last);
    let left = again.find(|event| event.kind != "decision");
    assert!(is_change(&left, "b", "left"), "{left:?}");
    let mut stranger = Events::open(&a, "Last-Event-ID: 1-1\r\n");
    assert_eq!(stranger.next().unwrap().kind, "gap");
    let snapshot = stranger.next().unwrap();
    assert_eq!((snapshot.kind.as_str(), &snapshot.id), ("snapshot", &left.id));
    assert_eq!(snapshot.data["members"][1]["state"], "left");

    assert_eq!(a.ask(&["leave"]), "left; no other member was alive\n");
    again.find(|event| event.kind == "end");
    assert!(again.next().is_none());
    assert_eq!(a.exit_code(), Some(0));
}

#[test]
fn a_client_that_reconnects_gets_a_gap_first() {
    let a = Agent::start("a", &[]);
    let is_gap = |event: &Event| event.kind == "gap" || event.data["change"] == "gap";
    let leader = "/v1/council/elections/e?watch=true";
    for path in ["/v1/logs", "/v1/events", "/v1/watch/kv/default", leader] {
        let first = Events::of(&a, path, "").next().unwrap();
        assert!(!is_gap(&first), "{path}");
        let last = format!("Last-Event-ID: {}\r\n", first.id.unwrap());
        let first = Events::of(&a, path, &last).next().unwrap();
        assert!(is_gap(&first) && first.id.is_some(), "{path}: {first:?}");
    }
}
