//! The metrics that name services, checks and members.

use super::get;
use crate::process::{Agent, cluster, wait};

/// Waits until these are all the samples of a metric, without the metric's name.
fn expect(agent: &Agent, name: &str, expected: &[&str]) {
    wait(&format!("{name} is {expected:?}"), || samples(agent, name) == expected);
}

fn samples(agent: &Agent, name: &str) -> Vec<String> {
    let page = get(agent, "/metrics");
    let rests = page.lines().filter_map(|line| line.strip_prefix("mingle_")?.strip_prefix(name));
    rests.filter(|rest| rest.starts_with(['{', ' '])).map(str::to_owned).collect()
}

#[test]
fn an_agent_names_its_own_checks_and_the_outages_of_all() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, r#"{"check": {"name": "disk", "ttl": "1h", "status": "passing"}}"#)
        .unwrap();
    let [a, b] = cluster([&[], &["--service-file", file.path().to_str().unwrap()]]);
    let expect_status = |value: u8| {
        let labels = r#"member="b",service="db",service_id="db-1",check="service:db-1""#;
        let own = format!("{{{labels}}} {value}");
        expect(&b, "check_status", &[r#"{member="b",check="disk"} 0"#, &own]);
    };
    b.ask(&["services", "add", "db:1,id=db-1,ttl=1h"]);
    expect_status(2);
    expect(&a, "service_down", &[r#"{service="db"} 1"#]);
    expect(&a, "check_status", &[]);
    for (status, value) in [("warning", 1), ("passing", 0)] {
        b.ask(&["services", "report", "db-1", status]);
        expect_status(value);
        expect(&a, "service_down", &[]);
    }
    b.ask(&["services", "report", "db-1", "critical"]);
    b.ask(&["services", "drain", "db-1"]);
    expect_status(3);
}

#[test]
fn outages_beyond_the_limit_are_counted() {
    let flags: Vec<_> = (0..40).map(|number| format!("--service=s{number}:1,ttl=1h")).collect();
    let a = Agent::start("a", &Vec::from_iter(flags.iter().map(String::as_str)));
    expect(&a, "services_down_unnamed", &[" 8"]);
    assert_eq!(samples(&a, "service_down").len(), 32);
}

#[test]
fn only_a_dead_permanent_member_is_named_and_its_name_stays_text() {
    const NAME: &str = r#"b"} 0 {x="\"#;
    let [a, mut ephemeral, leaving] = cluster([&[], &["--ephemeral=1h"], &[]]);
    let mut dead = Agent::start(NAME, &["--join", &a.gossip()]);
    a.wait_for_state(NAME, "alive");
    assert_eq!(samples(&a, "member_down"), [""; 0]);
    leaving.ask(&["leave"]);
    a.wait_for_state("c", "left");
    ephemeral.kill();
    dead.kill();
    a.wait_for_state("b", "dead");
    expect(&a, "member_down", &[r#"{member="b\"} 0 {x=\"\\"} 1"#]);
    expect(&a, "members_down_unnamed", &[" 0"]);
}
