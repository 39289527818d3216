//! The end of a drain: only results from after it let an instance receive traffic.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc;

use super::consul::call;
use super::{statuses, until};
use crate::process::{Agent, DEADLINE, close};

fn put(agent: &Agent, path: &str, body: &str) {
    assert_eq!(call(agent, &format!("PUT /v1/agent/{path}"), body).status, 200, "{path}");
}

/// Runs `mingle services` with these words, or sends a request to Consul's API.
fn change(agent: &Agent, how: &str) {
    match how.split_once(' ') {
        Some((command, id)) => drop(agent.ask(&["services", command, id])),
        None => put(agent, how, ""),
    }
}

/// Each way to begin and to end the drain of the service `web`.
const DRAINS: [(&str, &str); 5] = [
    ("drain web", "resume web"),
    ("service/maintenance/web?enable=true", "service/maintenance/web?enable=false"),
    ("service/maintenance/web?enable=true", "check/deregister/_service_maintenance:web"),
    ("maintenance?enable=true", "maintenance?enable=false"),
    ("maintenance?enable=true", "check/deregister/_node_maintenance"),
];

#[test]
fn each_kind_of_check_runs_again_without_waiting_for_its_interval() {
    let (folder, listener) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0"));
    let (file, port) = (folder.path().join("up"), listener.as_ref().unwrap().local_addr().unwrap());
    let script =
        format!("--service=web:1,interval=1h,timeout=1m,command=test -e {file:?} || exit 2");
    let tcp = format!("--service=db:1,interval=1h,tcp={port}");
    std::fs::write(&file, "").unwrap();
    let agent = Agent::start("a", &["--consul-api=0", &script, &tcp]);
    until(&agent, "web", "a/web=passing");
    for (begin, end) in DRAINS {
        change(&agent, begin);
        std::fs::remove_file(&file).unwrap();
        change(&agent, end);
        assert_eq!(statuses(&agent, "web"), "a/web=critical", "{end}");
        std::fs::write(&file, "").unwrap();
        until(&agent, "web", "a/web=passing");
    }

    until(&agent, "db", "a/db=passing");
    change(&agent, "drain db");
    close(listener.unwrap());
    assert!(agent.ask(&["services", "resume", "db"]).contains("is critical"));
}

#[test]
fn a_ttl_check_needs_a_report_from_after_the_resume_but_not_after_consuls_maintenance() {
    let flags = ["--consul-api=0", "--service=web:1,ttl=1h", "--service=db:1,check=none"];
    let agent = Agent::start("a", &flags);
    change(&agent, "report web");
    for (begin, end) in DRAINS {
        change(&agent, end);
        assert_eq!(statuses(&agent, "web"), "a/web=passing", "{end} without a drain");
        change(&agent, begin);
        // The old process goes on reporting until it stops.
        change(&agent, "report web");
        change(&agent, end);
        let expected = if end == "resume web" { "a/web=critical" } else { "a/web=passing" };
        assert_eq!(statuses(&agent, "web"), expected, "{end}");
        assert_eq!(statuses(&agent, "db"), "a/db=passing", "{end}");
        change(&agent, "report web");
        assert_eq!(statuses(&agent, "web"), "a/web=passing", "{end}");
    }
}

#[test]
fn resuming_one_service_leaves_the_checks_of_the_node_alone() {
    let agent = Agent::start("a", &["--consul-api=0", "--service=web:1,check=none"]);
    put(&agent, "check/register", r#"{"Name": "disk", "TTL": "1h", "Status": "passing"}"#);
    change(&agent, "drain web");
    assert!(agent.ask(&["services", "resume", "web"]).contains("is passing"));
}

#[test]
fn a_restart_of_the_agent_restores_no_report_from_before_the_resume() {
    let state = tempfile::tempdir().unwrap();
    let flags = ["--service=web:1,ttl=1h", "--state", state.path().to_str().unwrap()];
    let mut agent = Agent::start("a", &flags);
    change(&agent, "report web");
    change(&agent, "drain web");
    agent.kill();
    let mut agent = Agent::start("a", &flags);
    change(&agent, "resume web");
    agent.kill();
    assert_eq!(statuses(&Agent::start("a", &flags), "web"), "a/web=critical");
}

#[test]
fn a_check_that_is_in_progress_at_the_resume_is_abandoned() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let (sender, checks) = mpsc::channel();
    std::thread::spawn(move || listener.incoming().flatten().try_for_each(|it| sender.send(it)));
    let next_check = || -> TcpStream {
        let mut check = checks.recv_timeout(DEADLINE).expect("a check begins");
        check.set_read_timeout(Some(DEADLINE)).unwrap();
        check.read_exact(&mut [0]).unwrap();
        check
    };
    let service = format!("--service=web:1,http=http://{address}/,interval=1h,timeout=1h");
    let agent = Agent::start("a", &[&service]);
    let mut old = next_check();
    change(&agent, "drain web");
    change(&agent, "resume web");
    let mut new = next_check();
    old.read_to_end(&mut Vec::new()).expect("the agent closes the connection");
    assert_eq!(statuses(&agent, "web"), "a/web=critical");
    new.write_all(b"HTTP/1.1 204 OK\r\n\r\n").unwrap();
    until(&agent, "web", "a/web=passing");
}
