//! `mingle council`, `mingle lock`, `mingle elect`, and their routes.

mod cron;
mod failover;
mod voters;

use std::process::{Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use crate::http::{JSON, refused};
use crate::process::{Agent, Running, free, mingle, sentence, wait};

fn voter(name: &str, folder: &TempDir, more: &[&str]) -> Agent {
    let state = folder.path().join(name);
    Agent::start(name, &[&["--state", state.to_str().unwrap()], more].concat())
}

/// Starts a council of one.
fn founded(more: &[&str]) -> (Agent, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let agent = voter("a", &folder, more);
    agent.ask(&["council", "init", "a"]);
    (agent, folder)
}

/// Returns a command with these words, and with a shell script unless that is empty.
fn command(agent: &Agent, words: &str, script: &str) -> Command {
    let mut command = mingle(&Vec::from_iter(words.split(' ')));
    command.env("MINGLE_HTTP", &agent.http);
    if !script.is_empty() {
        command.args(["--", "sh", "-c", script]);
    }
    command
}

fn fails(agent: &Agent, words: &str, code: i32) -> String {
    sentence(&[words], &command(agent, words, "").output().unwrap(), code)
}

fn start(agent: &Agent, words: &str, script: &str) -> Running {
    Running::start(&mut command(agent, words, script))
}

/// Prints the fence, and stays with a second process.
const STAY: &str = "sleep 100 & echo $MINGLE_FENCE; wait";

#[test]
fn a_lock_passes_on_when_its_holder_is_killed_and_takes_the_command_along() {
    let (a, _folder) = founded(&[]);
    let b = Agent::start("b", &["--join", &a.gossip()]);
    let mut first = start(&a, "lock job --ttl 3s", STAY);
    let fence: u64 = first.line().parse().unwrap();
    wait("b knows the council", || b.ask(&["info"]).contains("council     a\n"));
    assert!(fails(&b, "lock job --no-wait -- true", 75).ends_with("it is held by \"a\""));
    assert!(fails(&b, "lock job --timeout 1s -- true", 75).ends_with("1s, by \"a\""));
    let status = || b.ask(&["council", "status"]);
    wait("the waiter that gave up is gone", || status().ends_with(&format!("{fence}  -\n")));
    let mut second = start(&b, "lock job", "sleep 100 & echo $MINGLE_FENCE; exit 9");
    wait("the second waits", || status().ends_with(&format!("{fence}  b\n")));
    let metrics = a.request("GET /metrics HTTP/1.1\r\nHost: localhost", "");
    for name in ["voters", "leading", "holders", "waiters"] {
        assert!(metrics.contains(&format!("\nmingle_council_{name} 1\n")), "{name}: {metrics}");
    }
    first.0.kill().unwrap();
    assert_eq!(first.end(), None);
    assert_eq!((second.line(), second.end()), ((fence + 1).to_string(), Some(9)));
    assert!(fails(&a, "lock job --no-wait -- /no/such/program", 127).starts_with("can't run"));
    assert!(!status().contains("job"));
}

#[test]
fn a_wait_that_times_out_without_a_majority_does_not_blame_a_holder() {
    let (mut a, _folder) = founded(&[]);
    let b = Agent::start("b", &["--join", &a.gossip()]);
    a.request(&format!("POST /v1/council/locks/job?ttl=1h HTTP/1.1\r\n{JSON}"), "");
    wait("b knows the council", || b.ask(&["info"]).contains("council     a\n"));
    let words = "lock job --ttl 1m --timeout 5s -- true";
    let waiter = command(&b, words, "").stderr(Stdio::piped()).spawn().unwrap();
    wait("it waits", || b.ask(&["council", "status"]).ends_with("  b\n"));
    a.kill();
    let error = sentence(&[words], &waiter.wait_with_output().unwrap(), 69);
    assert!(error.contains("lost quorum"), "{error}");
}

#[test]
fn many_holders_are_listed_in_pages() {
    let (a, _folder) = founded(&[]);
    let b = Agent::start("b", &["--join", &a.gossip()]);
    let (names, value) = (Vec::from_iter((100..300).map(|n| n.to_string())), "v".repeat(1000));
    for name in &names {
        let path = format!("/v1/council/locks/{name}?ttl=1h&value={value}");
        a.request(&format!("POST {path} HTTP/1.1\r\n{JSON}"), "");
    }
    wait("b knows the council", || b.ask(&["info"]).contains("council     a\n"));
    for agent in [&a, &b] {
        let mut response = ureq::get(format!("http://{}/v1/council", agent.http)).call().unwrap();
        assert_eq!(response.headers()["transfer-encoding"], "chunked");
        let text = response.body_mut().read_to_string().unwrap();
        // The command reads the whole text, and formats it again.
        assert!(text == agent.ask(&["council", "status", "--json"]));
        let view: Value = serde_json::from_str(&text).unwrap();
        let listed = view["held"].as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap());
        assert!(listed.eq(&names));
    }
}

#[test]
fn leases_and_jobs_are_selected_by_member_and_prefix() {
    let (a, _folder) = founded(&[]);
    for name in ["order-1", "order-2", "backup"] {
        let job = command(&a, &format!("lock {name} --once-per 366d"), "true").output().unwrap();
        assert!(job.status.success());
        a.request(&format!("POST /v1/council/locks/{name}?ttl=1h HTTP/1.1\r\n{JSON}"), "");
    }
    let text = a.ask(&["council", "release", "--member", "a", "--prefix", "order-"]);
    assert!(text.starts_with("revoked 2 leases; the room returns within 1h"), "{text}");
    let json = |words: &[&str]| serde_json::from_str::<Value>(&a.ask(words)).unwrap();
    assert_eq!(json(&["council", "release", "--member", "a", "--json"])["revoked"], 3);
    assert_eq!(json(&["council", "forget", "--prefix", "order-", "--json"])["forgotten"], 2);
    assert!(a.ask(&["council", "forget", "--member", "a"]).contains("1 job;"));
    assert!(fails(&a, "council release --member b", 1).contains("no holder or waiter matches"));
    assert!(fails(&a, "council forget --member a", 1).contains("no job matches"));
    for words in ["release", "forget", "release x --member a", "release --prefix x --election"] {
        let output = command(&a, &format!("council {words}"), "").output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{words}");
    }
    for path in ["leases", "leases?prefix=", "jobs", "jobs?member=a&prefix="] {
        refused(&a, &format!("DELETE /v1/council/{path} HTTP/1.1\r\n{JSON}"), "", 400);
    }
}

#[test]
fn a_command_is_warned_and_then_killed_if_its_agent_hangs() {
    let (a, _folder) = founded(&[]);
    let stubborn = "trap 'echo warned' TERM; echo running; sleep 100 & wait; sleep 100";
    let mut holder = start(&a, "lock job --ttl 4s", stubborn);
    assert_eq!(holder.line(), "running");
    a.pause();
    assert_eq!((holder.line(), holder.end()), ("warned".to_owned(), Some(76)));
}

#[test]
fn holders_and_waiters_outlast_ctrl_z_and_a_restart_of_their_agent() {
    let http = free()[0].to_string();
    let (mut a, folder) = founded(&["--http", &http]);
    let mut holder = start(&a, "lock job --ttl 1m", STAY);
    let fence = holder.line();
    holder.signal("TSTP");
    let mut waiter = start(&a, "lock job --ttl 3s", "echo next");
    wait("it waits", || a.ask(&["council", "status"]).ends_with(&format!("{fence}  a\n")));
    a.kill();
    let a = voter("a", &folder, &["--http", &http]);
    fails(&a, "lock job --no-wait -- true", 75);
    assert!(a.ask(&["council", "status"]).contains(&fence));
    holder.signal("TERM");
    assert_eq!(holder.end(), Some(143));
    assert_eq!((waiter.line(), waiter.end()), ("next".to_owned(), Some(0)));
    assert!(!a.ask(&["council", "status"]).contains(&fence));
}

#[test]
fn a_watcher_sees_a_candidate_lead_and_resign() {
    let (a, _folder) = founded(&["--tag", "dc=eu"]);
    let watcher = start(&a, "elect x/y --among dc=eu --watch", "");
    assert_eq!(watcher.line(), "no leader");
    let mut candidate = start(&a, "elect x/y --among dc=eu --value \x1b[2J", "");
    let term = candidate.line().strip_prefix("leading, ").unwrap().to_owned();
    assert_eq!(watcher.line(), format!("a leads, {term}: \"\\u{{1b}}[2J\""));
    assert!(fails(&a, "elect x/y --among dc=us", 69).contains("lacks the tag \"dc\""));
    assert!(fails(&a, "elect x/y --among dc", 2).contains("write it as role=db"));
    candidate.signal("TERM");
    assert_eq!((candidate.end(), watcher.line()), (Some(0), "no leader".to_owned()));
}

#[test]
fn voters_are_changed_by_command_and_recovered_only_with_consent() {
    let folder = tempfile::tempdir().unwrap();
    let a = voter("a", &folder, &[]);
    let [mut b, _c] = ["b", "c"].map(|name| voter(name, &folder, &["--join", &a.gossip()]));
    assert!(fails(&a, "lock job -- true", 69).contains("mingle council init"));
    assert!(fails(&a, "info --ready --all-voters", 1).contains("mingle council init"));
    assert!(a.ask(&["council", "init", "--if-missing", "a,b,", "c"]).contains("leads"));
    assert!(fails(&a, "council init a", 1).contains("already"));
    assert!(a.ask(&["council", "init", "--if-missing", "a"]).contains("\nc "));
    assert_eq!(a.ask(&["info", "--ready", "--all-voters"]), "ready\n");
    assert!(a.ask(&["council", "remove", "c"]).contains("If one more voter fails"));
    assert!(fails(&a, "info --ready --all-voters", 1).contains("fewer than three"));
    b.kill();
    assert!(fails(&a, "lock job -- true", 69).contains("unavailable voters: [\"b\"]"));
    for words in ["council status", "council init --if-missing a"] {
        assert!(fails(&a, words, 1).contains("can't reach a council leader"));
    }
    assert!(fails(&a, "council recover", 2).contains("two holders can overlap"));
    a.ask(&["council", "recover", "--accept-loss"]);
    assert!(fails(&a, "council add c", 1).contains("move it away"));
    std::fs::remove_file(folder.path().join("c/council.redb")).unwrap();
    assert!(a.ask(&["council", "add", "c"]).contains("c      votes"));
}

#[test]
fn no_agent_reports_that_all_voters_vote_while_one_has_lost_its_file() {
    let folder = tempfile::tempdir().unwrap();
    let a = voter("a", &folder, &[]);
    let start = |name| voter(name, &folder, &["--join", &a.gossip()]);
    let [mut b, _c, other] = ["b", "c", "other"].map(start);
    a.ask(&["council", "init", "a", "b", "c"]);
    b.ask(&["leave"]);
    b.kill();
    std::fs::remove_dir_all(folder.path().join("b")).unwrap();
    let b = start("b");
    let check = |agent| command(agent, "info --ready --all-voters", "").output().unwrap();
    wait("it names the remedy", || {
        let output = check(&b);
        assert!(!output.status.success());
        String::from_utf8_lossy(&output.stderr).contains("mingle council add")
    });
    b.ask(&["info", "--ready"]);
    assert!(fails(&other, "info --ready --all-voters", 1).contains("the voter \"b\""));
    wait("it is added", || command(&a, "council add b", "").output().unwrap().status.success());
    wait("all are ready", || [&a, &b, &other].into_iter().all(|it| check(it).status.success()));
}

#[test]
fn a_lease_over_http_is_renewed_and_released_by_its_ticket() {
    let (a, _folder) = founded(&[]);
    let head = |request: &str| format!("{request} HTTP/1.1\r\n{JSON}");
    let ask = |request: &str| -> Value {
        serde_json::from_str(a.request(&head(request), "").split_once("\r\n\r\n").unwrap().1)
            .unwrap()
    };
    let lease = ask("POST /v1/council/locks/job?ttl=100s&value=here");
    let path = format!("/v1/leases/{}", lease["ticket"].as_str().unwrap());
    assert_eq!((&ask(&format!("PUT {path}")), &lease["valid_ms"]), (&lease, &95_000.into()));
    assert_eq!(ask("GET /v1/council/locks/job")["holder"]["value"], "here");
    assert_eq!(refused(&a, &head("POST /v1/council/locks/job"), "", 423), "lock_held");
    for (request, status) in [
        ("POST /v1/council/locks/job?ttl=0s", 400),
        ("POST /v1/council/locks/job?ttl=1year", 400),
        ("POST /v1/council/locks/job?wait=maybe", 400),
        ("POST /v1/council/keys/job", 404),
        ("POST /v1/council/recover", 400),
        ("PUT /v1/council/voters/a", 409),
        ("DELETE /v1/council/voters/a", 400),
        ("PUT /v1/leases/nonsense", 400),
    ] {
        refused(&a, &head(request), "", status);
    }
    (0..2).for_each(|_| assert_eq!(ask(&format!("DELETE {path}")), serde_json::json!({})));
    assert_eq!(refused(&a, &head(&format!("PUT {path}")), "", 410), "lease_lost");
}
