//! User events, queries and event handlers.

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Output, Stdio};

use serde_json::{Value, json};

use crate::http::{JSON, refused};
use crate::process::{Agent, DEADLINE, Running, cluster, mingle, run_refused, sentence, wait};
use crate::watch::Events;

/// Runs a command against an agent, with this text on stdin.
fn run_with(http: &str, args: &[&str], stdin: &[u8]) -> Output {
    let mut command = mingle(&[args, &["--http", http]].concat());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(stdin).unwrap();
    child.wait_with_output().unwrap()
}

fn content(path: &Path) -> Vec<u8> {
    fs::read(path).unwrap_or_default()
}

/// Runs `mingle query` with JSON output. Returns its exit code, and the answers ordered by name.
fn query(http: &str, args: &[&str]) -> (Option<i32>, Vec<Value>) {
    let mut query = Running::start(mingle(&["query", "--json", "--http", http]).args(args));
    let lines = std::iter::from_fn(|| query.1.recv_timeout(DEADLINE).ok());
    let mut answers: Vec<Value> = lines.map(|line| serde_json::from_str(&line).unwrap()).collect();
    answers.sort_by_key(|answer| answer["member"].to_string());
    (query.end(), answers)
}

#[test]
fn an_event_arrives_in_every_handler_as_typed() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path().display();
    // The file appears under its last name when it is complete.
    let handler = format!(
        "user=cd '{at}' && f=$SERF_USER_LTIME-$MINGLE_SELF_NAME && cat > new-$f && \
         printf %s \"$SERF_EVENT/$MINGLE_USER_EVENT/$SERF_TAG_DC\" > name-$f && mv new-$f $f"
    );
    let flags = ["--on", &handler, "--tag", "dc=$(touch tag)"];
    let [a, _b, _c, _d] = cluster([&flags, &flags, &flags, &flags]);
    let payloads = [
        &b"it's \"quoted\" $(touch made) `touch made` ; touch made & \\n %s {} \t\x1b[31m\r\x07"[..],
        b"two\nlines",
        b"\xff\0\xfe",
        b"",
    ];
    for (ltime, payload) in (1..).zip(payloads) {
        let name = "it's $(touch made) \"";
        // Only stdin can have bytes that are not text.
        let output = match str::from_utf8(payload) {
            Ok(text) if !text.is_empty() => a.ask(&["event", name, text]),
            _ => {
                String::from_utf8(run_with(&a.http, &["event", name, "-"], payload).stdout).unwrap()
            }
        };
        assert_eq!(output, "4 members have the event\n");
        let line_break = if payload.is_empty() { "" } else { "\n" };
        let expected = [payload, line_break.as_bytes()].concat();
        for member in ["a", "b", "c", "d"] {
            let path = folder.path().join(format!("{ltime}-{member}"));
            wait("the handler has run", || path.exists());
            assert_eq!(content(&path), expected, "{member}");
            let described = content(&folder.path().join(format!("name-{ltime}-{member}")));
            let expected = format!("user/{name}/$(touch tag)");
            assert_eq!(String::from_utf8(described).unwrap(), expected);
        }
    }
    assert!(!folder.path().join("made").exists() && !folder.path().join("tag").exists());
}

#[cfg(unix)]
#[test]
fn an_event_names_the_members_that_do_not_have_it() {
    let [a, b] = cluster([&[], &[]]);
    b.pause();
    let args = ["event", "deploy", "2", "--json"];
    let output = run_with(&a.http, &args, b"");
    assert_eq!(sentence(&args, &output, 1), "1 member did not confirm the event");
    let answer: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(answer["reached"], json!(["a"]));
    assert_eq!(answer["missing"][0]["name"], "b", "{answer}");
    b.signal("-CONT");
}

#[test]
fn a_query_ends_when_the_last_member_has_answered() {
    let web = ["--tag", "role=web"];
    let [a, _b, _c, _d] = cluster([
        &["--on", "query:load=cat; echo $SERF_QUERY_NAME"],
        &["--on", "query:load=sleep 1; echo late", web[0], web[1]],
        &["--on", "user:load=echo no", web[0], web[1]],
        &["--on", "query:load=echo wrong; echo because >&2; exit 3"],
    ]);
    // The query ends with its last answer, long before its timeout.
    let (code, answers) = query(&a.http, &["load", "it's $(id)", "--timeout", "1h"]);
    assert_eq!(code, Some(1));
    let of = |field: &str| answers.iter().map(|answer| &answer[field]).collect::<Vec<_>>();
    assert_eq!(of("member"), ["a", "b", "c", "d"]);
    assert_eq!(of("outcome"), ["answered", "answered", "unheard", "failed"]);
    assert_eq!(of("payload"), ["it's $(id)\nload\n", "late\n", "", "wrong\nbecause\n"]);
    assert_eq!(answers[3]["error"], "its handler failed: exit status: 3");

    let web = a.ask(&["query", "load", "--tag", "role=w.b"]);
    assert_eq!(web.lines().collect::<Vec<_>>().len(), 2, "{web}");
    assert!(web.contains("b: late\n") && web.contains("c: (no handler"), "{web}");
    let one = a.ask(&["query", "load", "1", "--node", "a"]);
    assert_eq!(one, "a: 1\na: load\n");
    let (code, answers) = query(&a.http, &["load", "--node", "a", "--node", "x"]);
    assert_eq!((code, answers.len()), (Some(1), 2));
    assert!(answers[1]["error"].as_str().unwrap().starts_with("no live member has this name"));

    let (code, answers) = query(&a.http, &["load", "--node", "b", "--timeout", "100ms"]);
    assert_eq!((code, &answers[0]["outcome"]), (Some(1), &json!("failed")), "{answers:?}");
    let args = ["query", "nothing", "--http", &a.http];
    assert!(run_refused_after_output(&args).contains("no member has a handler for this query"));
    let args = ["query", "load", "--tag", "role=db", "--http", &a.http];
    assert!(run_refused(&args, 1).contains("no live member matches"));
}

#[test]
fn a_handler_without_output_hides_neither_the_answer_nor_the_failure_of_another() {
    let folder = tempfile::tempdir().unwrap();
    let pid = format!("{}/$MINGLE_QUERY_NAME", folder.path().display());
    let later = format!("until [ -s {pid} ] && ! kill -0 $(cat {pid}) 2>&-; do sleep 0.1; done");
    let handlers = [
        format!("--on=query=echo $$ > {pid}"),
        format!("--on=query:good={later}; echo real"),
        format!("--on=query:bad={later}; exit 3"),
        "--on=query:quiet=true".to_owned(),
    ];
    let agent = Agent::start("a", &handlers.each_ref().map(String::as_str));
    for (name, outcome, payload) in
        [("good", "answered", "real\n"), ("bad", "failed", ""), ("quiet", "answered", "")]
    {
        let answer = query(&agent.http, &[name]).1.remove(0);
        assert_eq!([&answer["outcome"], &answer["payload"]], [outcome, payload], "{answer}");
    }
}

fn run_refused_after_output(args: &[&str]) -> String {
    sentence(args, &mingle(args).output().unwrap(), 1)
}

/// Returns the value of a metric.
fn metric(agent: &Agent, name: &str) -> u64 {
    let text = agent.request("GET /metrics HTTP/1.1\r\nHost: localhost", "");
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.unwrap_or_else(|| panic!("no {name}")).parse().unwrap()
}

/// Waits until the process whose number is in this file has ended.
fn wait_for_end(file: &Path) {
    let pid = fs::read_to_string(file).unwrap();
    wait("the process is killed", || {
        let state = fs::read_to_string(format!("/proc/{}/stat", pid.trim()));
        !state.is_ok_and(|state| !state.contains(") Z "))
    });
}

#[cfg(target_os = "linux")]
#[test]
fn handlers_that_hang_or_fork_or_write_a_gigabyte_hold_up_nobody() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path().display();
    let done = format!("user:go=touch '{at}'/$MINGLE_SELF_NAME");
    let pid = format!("echo $! > '{at}'/pid-$MINGLE_SELF_NAME");
    let hang = format!("*=sleep 100 & {pid}; wait");
    let fork = format!("*=sleep 100 & {pid}; echo forked");
    let flags = ["--on-timeout", "3s", "--on", &done, "--on"];
    let with = |handler| [&flags[..], &[handler]].concat();
    let [mut a, mut b, mut c, mut d] = cluster([
        &["--on-timeout", "30s", "--on", &done, "--on", "*=head -c 1000000000 /dev/zero"],
        &with(&hang),
        &with(&fork),
        // This handler outlasts the test's patience, so the next one must not wait for it.
        &["--on-timeout", "100s", "--on", "user=sleep 100", "--on", &done],
    ]);
    assert_eq!(a.ask(&["event", "go"]), "4 members have the event\n");
    wait("all other handlers have run", || {
        ["a", "b", "c", "d"].iter().all(|name| folder.path().join(name).exists())
    });

    let (code, answers) = query(&d.http, &["anything", "--timeout", "40s"]);
    assert_eq!(code, Some(1));
    let outcomes: Vec<_> = answers.iter().map(|answer| &answer["outcome"]).collect();
    assert_eq!(outcomes, ["answered", "failed", "answered", "unheard"], "{answers:?}");
    assert_eq!(answers[0]["dropped_bytes"], 1_000_000_000 - 64 * 1024);
    assert_eq!(answers[1]["error"], "its handler was killed after 3.0s");
    assert_eq!(answers[2]["payload"], "forked\n");

    for name in ["b", "c"] {
        wait_for_end(&folder.path().join(format!("pid-{name}")));
    }
    assert!(metric(&b, "mingle_handler_runs_total{result=\"killed\"}") > 0);
    assert!(metric(&a, "mingle_handler_output_dropped_bytes_total") > 900_000_000);
    b.wait_for_log("the handler has failed");
    for name in ["a", "b", "c", "d"] {
        assert_eq!(d.state_of(name).as_deref(), Some("alive"));
    }
    [&mut a, &mut b, &mut c, &mut d].into_iter().for_each(end);
}

/// Ends an agent in a way that also ends its handlers.
fn end(agent: &mut Agent) {
    agent.ask(&["leave"]);
    assert_eq!(agent.exit_code(), Some(0));
}

#[test]
fn events_that_a_slow_handler_misses_are_counted() {
    let flags = ["--on", "user=exec sleep 100", "--on-timeout", "2s"];
    let mut agent = Agent::start("a", &flags);
    let body = json!({"name": "a", "payload": "x".repeat(64 * 1024)}).to_string();
    // One event is being handled, and 2 MiB can wait.
    for _ in 0..60 {
        let response = agent.request(&format!("POST /v1/events HTTP/1.1\r\n{JSON}"), &body);
        assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
    }
    let line = agent.wait_for_log("events were dropped because the handler is too slow");
    assert!(line.contains("handler=user events="), "{line}");
    assert!(metric(&agent, "mingle_handler_events_dropped_total") > 0);
    let is_recorded = || agent.ask(&["why"]).contains("handler for user is too slow");
    wait("the loss is recorded", is_recorded);
    for _ in 0..10 {
        agent.ask(&["event", "later"]);
    }
    assert!(is_recorded());
    end(&mut agent);
}

#[test]
fn commands_in_a_handler_reach_its_agent() {
    let handler = format!("query:name={} info --json", env!("CARGO_BIN_EXE_mingle"));
    let agent = Agent::start("it's me", &["--on", &handler, "--encrypt", KEY]);
    let (code, answers) = query(&agent.http, &["name"]);
    let info: Value = serde_json::from_str(answers[0]["payload"].as_str().unwrap()).unwrap();
    assert_eq!((code, &info["name"]), (Some(0), &json!("it's me")));
}

const KEY: &str = "AAAAAAAAAAAAAAAAAAAAAA==";

#[test]
fn handlers_learn_of_members_and_are_killed_with_the_agent() {
    let folder = tempfile::tempdir().unwrap();
    let pid = folder.path().join("pid");
    let hang = format!("user=echo $$ > '{}'; exec sleep 100", pid.display());
    let file = folder.path().join("events");
    let types = "member-join,member-leave,member-failed,member-update";
    let write = format!("{types}=(echo $SERF_EVENT; cat) >> '{}'", file.display());
    let mut a = Agent::start("a", &["--on", &write, "--on", &hang]);
    let gossip = a.gossip();
    let flags = ["--join", &gossip, "--tag", "role=web"];
    let (b, mut c) = (Agent::start("b", &flags), Agent::start("c", &flags));
    a.wait_for_state("c", "alive");
    b.ask(&["tags", "--set", "dc=eu"]);
    b.ask(&["leave"]);
    c.kill();
    let expected = [
        "member-join\na\t127.0.0.1\t\t\n",
        "member-join\nb\t127.0.0.1\tweb\trole=web\n",
        "member-join\nc\t127.0.0.1\tweb\trole=web\n",
        "member-update\nb\t127.0.0.1\tweb\tdc=eu,role=web\n",
        "member-leave\nb\t127.0.0.1\tweb\tdc=eu,role=web\n",
        "member-failed\nc\t127.0.0.1\tweb\trole=web\n",
    ];
    wait("all events were handled", || {
        let text = String::from_utf8(content(&file)).unwrap();
        expected.iter().all(|event| text.contains(event))
    });
    let lines = String::from_utf8(content(&file)).unwrap().lines().count();
    assert_eq!(lines, 2 * expected.len());

    a.ask(&["event", "go"]);
    wait("the handler runs", || content(&pid).ends_with(b"\n"));
    end(&mut a);
    wait_for_end(&pid);
}

#[test]
fn a_reload_replaces_the_handlers() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("mingle.toml");
    let set = |answer: &str| {
        let on = format!("on = [\"query:version=echo {answer}\"]\n");
        fs::write(&file, on).unwrap();
    };
    set("1");
    let agent = Agent::start("a", &["--config", file.to_str().unwrap()]);
    assert_eq!(agent.ask(&["query", "version"]), "a: 1\n");
    set("2");
    let changed = "on: query:version=echo 1 -> query:version=echo 2\n";
    assert_eq!(agent.ask(&["reload"]), changed);
    assert_eq!(agent.ask(&["query", "version"]), "a: 2\n");
}

#[test]
fn programs_receive_events_and_answer_queries_over_http() {
    let [a, b] = cluster([&[], &[]]);
    let mut events = Events::of(&b, "/v1/events?type=user:deploy&type=query:load", "");
    a.ask(&["event", "other"]);
    a.ask(&["event", "deploy", "it's \"2\""]);
    let event = events.find(|event| event.kind == "user_event").data;
    let expected =
        json!({"name": "deploy", "payload": "it's \"2\"", "from": "a", "ltime": event["ltime"]});
    assert_eq!(event, expected);

    let post = format!("POST /v1/answers HTTP/1.1\r\n{JSON}");
    std::thread::scope(|scope| {
        let asking = scope.spawn(|| query(&a.http, &["load", "now", "--node", "b"]));
        let asked = events.find(|event| event.kind == "query").data;
        assert_eq!((&asked["name"], &asked["payload"]), (&json!("load"), &json!("now")));
        assert!(asked["left_ms"].as_u64().unwrap() <= 10_000, "{asked}");
        let answer = json!({"id": asked["id"], "payload": {"base64": "/wA="}}).to_string();
        assert!(b.request(&post, &answer).starts_with("HTTP/1.1 200 "));
        refused(&b, &post, &answer, 409);
        let (code, answers) = asking.join().unwrap();
        assert_eq!((code, &answers[0]["payload"]), (Some(0), &json!({"base64": "/wA="})));
    });

    // When the program is gone, the asking member does not wait until its timeout.
    std::thread::scope(|scope| {
        let asking = scope.spawn(|| query(&a.http, &["load", "--node", "b", "--timeout", "40s"]));
        events.find(|event| event.kind == "query");
        drop(events);
        let (code, answers) = asking.join().unwrap();
        assert_eq!((code, &answers[0]["outcome"]), (Some(1), &json!("failed")), "{answers:?}");
        assert!(
            answers[0]["error"].as_str().unwrap().contains("its listener disconnected"),
            "{answers:?}"
        );
    });
}

#[test]
fn invalid_events_and_queries_are_refused() {
    let sentence_of = |args: &[&str]| {
        let stderr = mingle(args).output().unwrap().stderr;
        String::from_utf8(stderr).unwrap()
    };
    assert!(sentence_of(&["query", "a", "--timeout", "2h"]).contains("from 1ms to 1h"));
    let agent = Agent::start("a", &[]);
    let post = |path: &str, body: &str, status| {
        refused(&agent, &format!("POST {path} HTTP/1.1\r\n{JSON}"), body, status);
    };
    let long = format!("{{\"name\": \"a\", \"payload\": \"{}\"}}", "x".repeat(64 * 1024 + 1));
    let huge = " ".repeat(500 * 1024);
    for path in ["/v1/events", "/v1/queries"] {
        for body in [
            "",
            "{}",
            "{\"name\": \"\"}",
            "{\"name\": \"a\\n\"}",
            "{\"name\": \"a\", \"payload\": 1}",
            "{\"name\": \"a\", \"payload\": {\"base64\": \"?\"}}",
            "{\"name\": \"a\", \"other\": 1}",
            &long,
        ] {
            post(path, body, 400);
        }
        post(path, &huge, 413);
    }
    post("/v1/queries", "{\"name\": \"a\", \"timeout_ms\": 0}", 400);
    post("/v1/queries", "{\"name\": \"a\", \"tags\": [\"role\"]}", 400);
    post("/v1/answers", "{\"id\": \"a\"}", 400);
    post("/v1/answers", "{\"id\": 1}", 409);
    for types in ["type=member-join", "type=*", "type=user:", "name=a", "type="] {
        let head = format!("GET /v1/events?{types} HTTP/1.1\r\nHost: localhost");
        refused(&agent, &head, "", 400);
    }
    let largest = "\u{1}".repeat(64 * 1024);
    let body = json!({"name": "a", "payload": largest}).to_string();
    let response = agent.request(&format!("POST /v1/events HTTP/1.1\r\n{JSON}"), &body);
    assert!(response.starts_with("HTTP/1.1 200 "), "{response}");

    let output = run_with(&agent.http, &["event", "a", "-"], largest.as_bytes());
    assert_eq!(output.stdout, b"1 member has the event\n");
    let args = ["event", "a", "-"];
    let output = run_with(&agent.http, &args, &[largest.as_bytes(), b"x"].concat());
    assert!(sentence(&args, &output, 2).contains("more than 65536 bytes"));
}

#[test]
fn events_of_concurrent_clients_run_in_one_order_whatever_their_size() {
    for transport in ["udp", "tcp"] {
        let flags = ["--transport", transport];
        let [a, b] = cluster([&flags, &flags]);
        let streams = [&a, &b].map(|agent| Events::of(agent, "/v1/events", ""));
        // Short events go in packets, and those that cannot be compressed on streams.
        let noise = (0..4000_u64).map(|n| format!("{:x}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
        let long: String = noise.collect();
        std::thread::scope(|scope| {
            for payload in ["", &long].repeat(3) {
                let body = json!({"name": "deploy", "payload": payload}).to_string();
                let (head, length) = ("POST /v1/events HTTP/1.1", body.len());
                let request = format!(
                    "{head}\r\n{JSON}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
                );
                let http = &a.http;
                scope.spawn(move || {
                    for _ in 0..5 {
                        let mut stream = TcpStream::connect(http).unwrap();
                        stream.write_all(request.as_bytes()).unwrap();
                        let response = std::io::read_to_string(stream).unwrap();
                        assert!(response.contains("\"missing\": []"), "{response}");
                    }
                });
            }
        });
        for mut events in streams {
            for ltime in 1..=30 {
                let event = events.find(|event| event.kind != "still");
                assert_eq!(event.data["ltime"], ltime, "{transport}");
            }
        }
    }
}

#[test]
fn members_that_count_as_dead_are_named_and_all_makes_that_a_failure() {
    let on = ["--on", "query=echo yes"];
    let [a, mut b, mut c] = cluster([&on, &["--tag", "role=db"], &[]]);
    end(&mut c);
    b.kill();
    a.wait_for_state("b", "dead");
    a.wait_for_state("c", "left");
    let told = "1 of 2 members have the event\nb: skipped, because it counts as dead\n";
    assert_eq!(a.ask(&["event", "deploy"]), told);
    let answer: Value = serde_json::from_str(&a.ask(&["event", "deploy", "--json"])).unwrap();
    assert_eq!(answer, json!({"reached": ["a"], "gossiped": [], "missing": [], "skipped": ["b"]}));
    let output = run_with(&a.http, &["event", "deploy", "--all"], b"");
    assert_eq!((output.status.code(), &*output.stdout), (Some(1), told.as_bytes()));

    assert_eq!(a.ask(&["query", "v"]), "b: (skipped, because it counts as dead)\na: yes\n");
    let outcomes = |args: &[&str]| {
        let (code, answers) = query(&a.http, &[&["v"], args].concat());
        (code, json!(answers.iter().map(|answer| &answer["outcome"]).collect::<Vec<_>>()))
    };
    assert_eq!(outcomes(&[]), (Some(0), json!(["answered", "skipped"])));
    assert_eq!(outcomes(&["--all"]), (Some(1), json!(["answered", "failed"])));
    assert_eq!(outcomes(&["--all", "--node", "a"]), (Some(0), json!(["answered"])));
    assert_eq!(outcomes(&["--tag", "role=db"]), (Some(1), json!(["skipped"])));
    let stream = a.request(&format!("POST /v1/queries HTTP/1.1\r\n{JSON}"), r#"{"name": "v"}"#);
    assert!(stream.contains("event: skipped\ndata: {\"member\":\"b\""), "{stream}");
}

#[test]
fn events_and_failed_handlers_appear_in_the_log_and_the_history() {
    let [a, b] = cluster([&[], &["--on", "user,query=echo so far; exit 3"]]);
    a.ask(&["event", "deploy", "hunter2"]);
    let line = b.wait_for_log("received an event");
    assert!(line.contains(r#"name="deploy" from="a""#) && !line.contains("hunter2"), "{line}");
    let failure = "could not handle the event \"deploy\": its handler failed: exit status: 3";
    wait("the failure is recorded", || b.ask(&["why"]).contains(failure));
    assert!(b.ask(&["why", "a"]).contains("sent the event \"deploy\""));

    let output = run_with(&a.http, &["query", "load", "--node", "b"], b"");
    let told = "b: so far\nb: (its handler failed: exit status: 3)\n";
    assert_eq!((output.status.code(), &*output.stdout), (Some(1), told.as_bytes()));
    let history = b.request("GET /v1/recorder HTTP/1.1\r\nHost: localhost", "");
    for kind in ["member", "user_event", "query", "handler_failed"] {
        assert!(history.contains(&format!("\"kind\": \"{kind}\"")), "{kind}: {history}");
    }
}
