//! Readiness, warnings and metrics of stores that have a problem.

use crate::process::{Agent, wait};

fn send(agent: &Agent, request: &str, body: &str) -> String {
    agent.request(&format!("{request} HTTP/1.1\r\nHost: localhost"), body)
}

fn has_metric(agent: &Agent, name: &str, value: u8) -> bool {
    let sample = format!("mingle_replica_{name}{{replica=\"store.default\"}} {value}\n");
    send(agent, "GET /metrics", "").contains(&sample)
}

#[test]
fn an_agent_is_not_ready_while_it_is_behind_because_of_its_limit() {
    let large = Agent::start("large", &[]);
    for key in 0..17 {
        send(&large, &format!("PUT /v1/kv/default/k{key}"), &"v".repeat(1 << 20));
    }
    large.ask(&["kv", "put", "flag", "new"]);
    let small = Agent::start("small", &["--store-size", "1MiB", "--join", &large.gossip()]);
    small.wait_for_log("is behind in store.default");
    let answer = send(&small, "GET /readyz", "");
    assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("--store-size"), "{answer}");
    assert!(answer.contains("\"store_behind\""), "{answer}");
    assert!(has_metric(&small, "behind", 1));
    large.ask(&["kv", "rm", "--prefix", "k"]);
    wait("it is ready", || send(&small, "GET /readyz", "").starts_with("HTTP/1.1 200"));
    assert_eq!(small.ask(&["kv", "get", "flag"]), "new");
    assert!(has_metric(&small, "behind", 0) && !small.ask(&["info"]).contains("is behind"));
}

#[test]
fn a_store_that_cannot_be_saved_has_a_metric() {
    let parent = tempfile::tempdir().unwrap();
    let (folder, away) = (parent.path().join("state"), parent.path().join("away"));
    let a = Agent::start("a", &["--state", folder.to_str().unwrap()]);
    assert!(has_metric(&a, "file_failing", 0) && has_metric(&a, "file_errors_total", 0));
    std::fs::rename(&folder, &away).unwrap();
    send(&a, "PUT /v1/kv/default/k", "v");
    wait("the file fails", || has_metric(&a, "file_failing", 1));
    std::fs::rename(&away, &folder).unwrap();
    wait("the file is saved", || has_metric(&a, "file_failing", 0));
    assert!(!has_metric(&a, "file_errors_total", 0));
}
