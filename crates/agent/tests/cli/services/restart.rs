//! `--keep-services`.

use std::net::TcpListener;

use super::{get, json, refused, statuses, until};
use crate::process::{Agent, Running, mingle, wait};

/// Starts the agent `b` without a state directory, and waits until it is ready.
fn start(a: &Agent, grace: &str) -> Agent {
    let b = Agent::start("b", &["--join", &a.gossip(), "--keep-services", grace]);
    wait("b is ready", || get(&b, "/readyz").starts_with("HTTP/1.1 200"));
    b
}

fn stop(a: &Agent, mut b: Agent) {
    b.signal("-TERM");
    assert_eq!(b.exit_code(), Some(0));
    a.wait_for_state("b", "left");
}

#[test]
fn registrations_and_statuses_survive_the_replacement_of_an_agent() {
    let (a, application) = (Agent::start("a", &[]), TcpListener::bind("127.0.0.1:0").unwrap());
    let mut b = start(&a, "10m");
    let checked = format!("web:{},id=1", application.local_addr().unwrap().port());
    for service in [&checked, "web:2,id=2,ttl=1h", "web:3,id=3,ttl=1h", "web:4,id=4,check=none"] {
        b.ask(&["services", "add", service]);
    }
    b.ask(&["services", "report", "2"]);
    b.ask(&["services", "drain", "4"]);
    let expected = "b/1=passing b/2=passing b/3=critical b/4=draining";
    until(&a, "web", expected);
    let words = ["services", "web", "--healthy", "--watch", "--json", "--http", &a.http];
    let watch = Running::start(&mut mingle(&words));
    let mut lists = vec![watch.line()];
    for _ in 0..2 {
        stop(&a, b);
        assert_eq!(statuses(&a, "web"), expected);
        assert!(json(&a, &["services", "web"])[0]["reason"].to_string().contains("restarting"));
        b = start(&a, "10m");
        assert_eq!(statuses(&b, "web"), expected);
        wait("the restart ends", || json(&a, &["services", "web"])[0]["reason"].is_null());
    }
    drop(application);
    until(&a, "web", "b/1=critical b/2=passing b/3=critical b/4=draining");
    while lists.last().unwrap().matches("passing").count() == 2 {
        lists.push(watch.line());
    }
    let last = lists.last().unwrap();
    assert!(lists.len() > 4 && last.matches("passing").count() == 1, "{lists:?}");

    // The copy from the last restart must not bring a removed service back.
    b.ask(&["services", "remove", "2"]);
    until(&a, "web", "b/1=critical b/3=critical b/4=draining");
    b.kill();
    a.wait_for_state("b", "dead");
    let b = Agent::start(
        "b",
        &["--bind", &b.gossip(), "--join", &a.gossip(), "--keep-services", "10m"],
    );
    wait("b is ready", || get(&b, "/readyz").starts_with("HTTP/1.1 200"));
    assert_eq!(b.ask(&["services", "own", "--json"]).trim(), "[]");
}

#[test]
fn an_agent_that_stops_before_it_is_ready_hands_its_registrations_over() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--join", &a.gossip(), "--keep-services", "10m"]);
    b.wait_for_state("a", "alive");
    b.ask(&["services", "add", "web:80,check=none"]);
    stop(&a, b);
    assert_eq!(statuses(&start(&a, "10m"), "web"), "b/web=passing");
}

#[test]
fn instances_end_with_the_deadline_with_a_leave_and_without_the_setting() {
    let a = Agent::start("a", &[]);
    for (grace, leave) in
        [("1s", &[][..]), ("0s", &[]), ("10m", &["leave"]), ("10m", &["leave", "--announce"])]
    {
        let b = start(&a, grace);
        assert_eq!(statuses(&b, "web"), "");
        b.ask(&["services", "add", "web:80,check=none"]);
        until(&a, "web", "b/web=passing");
        if !leave.is_empty() {
            b.ask(leave);
        }
        if leave != ["leave"] {
            stop(&a, b);
        }
        a.wait_for_state("b", "left");
        until(&a, "web", "");
    }
}

#[test]
fn a_restarting_agent_rejects_changes_that_its_successor_would_lack() {
    let a = Agent::start("a", &[]);
    // The handler keeps the API open until the agent is killed.
    let flags = ["--join", &a.gossip(), "--keep-services", "1m", "--on", "member-join=sleep 100"];
    let b = Agent::start("b", &flags);
    wait("b is ready", || get(&b, "/readyz").starts_with("HTTP/1.1 200"));
    b.signal("-TERM");
    b.wait_for_log("announced a restart");
    assert!(refused(&b, &["services", "add", "web:80"], 1).contains("is restarting"));
}
