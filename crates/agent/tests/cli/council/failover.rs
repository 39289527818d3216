//! Commands with several agents in `--http`.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::process::Command;

use super::{STAY, founded};
use crate::process::{Agent, Running, close, free, mingle, sentence, wait};

/// Returns a command that knows these agents, with a shell script unless that is empty.
fn through(addresses: &[&str], words: &str, script: &str) -> Command {
    let mut command = mingle(&Vec::from_iter(words.split(' ')));
    command.env("MINGLE_HTTP", addresses.join(", "));
    if !script.is_empty() {
        command.args(["--", "sh", "-c", script]);
    }
    command
}

fn member(name: &str, voter: &Agent) -> Agent {
    let agent = Agent::start(name, &["--join", &voter.gossip()]);
    wait("it knows the council", || agent.ask(&["info"]).contains("council     a\n"));
    agent
}

#[test]
fn a_holder_and_a_waiter_outlive_an_agent_that_stops_crashes_or_hangs() {
    let (a, _folder) = founded(&[]);
    let cases = ["TERM", "KILL", "STOP"].map(|signal| {
        let agent = member(signal, &a);
        let (both, lock) = ([&*agent.http, &*a.http], &format!("lock {signal}"));
        let holder = Running::start(&mut through(&both, lock, STAY));
        holder.line();
        let waiter = Running::start(&mut through(&both, lock, "echo next"));
        wait("it waits", || a.ask(&["council", "status"]).contains(&format!("  {signal}\n")));
        (signal, agent, holder, waiter)
    });
    cases.iter().for_each(|(signal, agent, ..)| agent.signal(&format!("-{signal}")));
    // When a lease that began later has expired, all renewals before the signals have expired too.
    a.request(
        &format!("POST /v1/council/locks/timer?ttl=11s HTTP/1.1\r\n{}", crate::http::JSON),
        "",
    );
    assert!(through(&[&a.http], "lock timer", "true").status().unwrap().success());
    for (signal, _agent, mut holder, mut waiter) in cases {
        assert!(waiter.1.try_recv().is_err(), "{signal}");
        holder.signal("TERM");
        assert_eq!(holder.end(), Some(143), "{signal}");
        assert_eq!((waiter.line(), waiter.end()), ("next".to_owned(), Some(0)), "{signal}");
    }
}

#[test]
fn only_requests_that_any_agent_can_serve_fail_over() {
    let (a, _folder) = founded(&["--service", "web:80,check=none"]);
    let down = free()[0].to_string();
    let both = [&*down, &*a.http];
    for words in [
        "kv put key 1",
        "kv get key",
        "services web",
        "members",
        "event deploy",
        "lock x --no-wait -- true",
    ] {
        let output = through(&both, words, "").output().unwrap();
        let warning = format!(
            "warning: the agent at http://{down} is unavailable; using http://{}\n",
            a.http
        );
        assert_eq!(
            (output.status.code(), String::from_utf8(output.stderr).unwrap()),
            (Some(0), warning),
            "{words}"
        );
    }
    for words in ["services add db:1", "services drain web", "tags --set a=b", "info", "leave"] {
        let error = sentence(&[words], &through(&both, words, "").output().unwrap(), 3);
        assert!(error.ends_with("so it does not fail over"), "{words}: {error}");
    }
    let output = through(&[&down, "unix:/nonexistent"], "members", "").output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(
        output.status.code() == Some(3) && error.contains(&down) && error.contains("/nonexistent"),
        "{error}"
    );
}

#[test]
fn a_write_that_may_have_arrived_is_not_repeated() {
    let (a, listener) = (Agent::start("a", &[]), TcpListener::bind("127.0.0.1:0").unwrap());
    let first = listener.local_addr().unwrap().to_string();
    let mut writer = Running::start(&mut through(&[&first, &a.http], "kv put key 1", ""));
    let mut stream = listener.accept().unwrap().0;
    assert!(BufReader::new(&stream).lines().any(|line| line.unwrap().is_empty()));
    stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").unwrap();
    let mut method = [0; 3];
    stream.read_exact(&mut method).unwrap();
    assert_eq!(&method, b"PUT");
    drop(stream);
    assert_eq!(writer.end(), Some(3));
    assert_eq!(through(&[&a.http], "kv get key", "").output().unwrap().status.code(), Some(1));
}

#[test]
fn a_frozen_agent_gets_no_request_that_another_can_serve() {
    let (a, _folder) = founded(&[]);
    let frozen = Agent::start("frozen", &[]);
    frozen.signal("-STOP");
    for words in ["kv put key 1", "event deploy", "lock x --timeout 5s -- true"] {
        let output = through(&[&frozen.http, &a.http], words, "").output().unwrap();
        assert!(output.status.success(), "{words}: {output:?}");
    }
    frozen.signal("-CONT");
    let has_key = |agent: &Agent| through(&[&agent.http], "kv get key", "").output().unwrap();
    assert_eq!([&a, &frozen].map(|agent| has_key(agent).status.code()), [Some(0), Some(1)]);
}

#[test]
fn a_slow_agent_still_gets_the_request_when_all_others_are_down() {
    let (slow, listener) = (Agent::start("slow", &[]), TcpListener::bind(free()[0]).unwrap());
    let second = listener.local_addr().unwrap().to_string();
    slow.pause();
    let mut writer = Running::start(&mut through(&[&slow.http, &second], "kv put key 1", ""));
    let health_check = listener.accept().unwrap();
    // The port must close first. A write that still connects may have arrived, so it is not repeated.
    close(listener);
    drop(health_check);
    slow.signal("-CONT");
    assert_eq!((&*writer.line(), writer.end()), ("written, confirmed by slow", Some(0)));
}
