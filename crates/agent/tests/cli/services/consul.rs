//! Consul's routes: blocking queries, rights, and what is refused. `cargo xtask clients` tries real clients.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use serde_json::Value;

use super::{get, until};
use crate::process::{Agent, DEADLINE, cluster, free, run_refused, write_secret};

pub(super) struct Answer {
    pub(super) status: u16,
    index: u64,
    body: String,
}

/// Sends a request, with more headers after a line break.
fn send(agent: &Agent, request: &str, body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(agent.ready["consul_api"].as_str().unwrap()).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    let (line, header) = request.split_once('\n').unwrap_or((request, "Accept: */*"));
    let host = if header.starts_with("Host") { "" } else { "Host: localhost\r\n" };
    let end = format!("Content-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len());
    write!(stream, "{line} HTTP/1.1\r\n{host}{header}\r\n{end}").unwrap();
    stream
}

fn receive(mut stream: TcpStream) -> Answer {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    let index = head.lines().find_map(|line| line.strip_prefix("x-consul-index: "));
    let (status, index) = (head[9..12].parse().unwrap(), index.map_or(0, |it| it.parse().unwrap()));
    Answer { status, index, body: body.to_owned() }
}

pub(super) fn call(agent: &Agent, request: &str, body: &str) -> Answer {
    receive(send(agent, request, body))
}

#[test]
fn a_blocking_query_ends_only_with_a_change_of_its_own_answer() {
    let agent = Agent::start(
        "a",
        &["--consul-api", "0", "--service", "web:1,ttl=1h", "--service", "db:1,ttl=1h"],
    );
    let paths = [
        "health/service/web",
        "health/state/any",
        "health/service/db",
        "catalog/services",
        "health/service/new",
    ];
    let before = paths.map(|path| call(&agent, &format!("GET /v1/{path}"), "").index);
    assert!(before.iter().all(|index| (1..1 << 53).contains(index)));
    let wait =
        |n: usize| send(&agent, &format!("GET /v1/{}?index={}&wait=10m", paths[n], before[n]), "");
    let [web, any, db, names, new] = [0, 1, 2, 3, 4].map(wait);
    assert_eq!(call(&agent, "PUT /v1/agent/check/pass/service:web", "").status, 200);
    assert!(receive(web).index > before[0] && receive(any).index > before[1]);

    let register = r#"{"name": "new", "check": {"ttl": "1h"}}"#;
    assert_eq!(call(&agent, "PUT /v1/agent/service/register", register).status, 200);
    assert!(receive(names).body.contains("new") && receive(new).body.contains("service:new"));
    // An index of another agent may be higher.
    assert_eq!(
        call(&agent, &format!("GET /v1/health/service/db?index={}", 1_u64 << 60), "").index,
        before[2]
    );
    let short = format!("GET /v1/health/service/db?index={}&wait=10ms", before[2]);
    assert_eq!(call(&agent, &short, "").index, before[2]);
    agent.ask(&["tags", "--set", "zone=b"]);
    let db: Value = serde_json::from_str(&receive(db).body).unwrap();
    assert_eq!(db[0]["Node"]["Meta"]["zone"], "b");
}

#[test]
fn requests_that_would_get_a_wrong_result_are_refused() {
    let agent = Agent::start("a", &["--consul-api", "0"]);
    let register = "PUT /v1/agent/service/register";
    for (request, body, status, expected) in [
        ("GET /v1/kv/leader?recurse=1", "", 501, "only Consul's service discovery endpoints"),
        ("PUT /v1/session/create", "", 501, "does not support /v1/session/create"),
        ("GET /v1/health/service/web?peer=a", "", 400, "is not supported"),
        ("GET /v1/health/service/web?filter=Port==1", "", 400, "use one of Node, Service"),
        ("GET /v1/agent/members?filter=a", "", 400, "not a selector"),
        ("GET /v1/health/service/web?consistent", "", 400, "its own view"),
        ("GET /v1/health/service/web?dc=dc2", "", 400, "--consul-datacenter"),
        ("GET /v1/health/service/web?index=x", "", 400, "is not a number"),
        ("GET /v1/health/service/web?dc=DC1&stale&filter=", "", 200, "[]"),
        ("GET /v1/catalog/nodes\nHost: example.org", "", 403, "Host header"),
        ("GET /v1/catalog/nodes\nOrigin: http://localhost", "", 403, "browsers"),
        (register, r#"{"name": "a", "check": {"args": ["true"]}}"#, 400, "run a command"),
        (register, r#"{"name": "a.b"}"#, 400, "DNS cannot carry"),
        (register, "name = 1", 400, "not JSON"),
        ("PUT /v1/agent/check/register", r#"{"name": "a", "args": ["x"]}"#, 400, "run a command"),
        ("PUT /v1/agent/check/pass/a", "", 404, "Unknown check"),
    ] {
        let answer = call(&agent, request, body);
        assert!(
            answer.status == status && answer.body.contains(expected),
            "{request}: {}",
            answer.body
        );
    }
    let alone = Agent::start("b", &["--consul-api", "0", "--retry-join", &free()[0].to_string()]);
    assert_eq!(call(&alone, "GET /v1/catalog/services", "").status, 503);
    assert_eq!(call(&alone, register, r#"{"name": "a"}"#).status, 200);
}

#[test]
fn tokens_have_the_same_scopes_as_on_the_other_port() {
    let sentence = run_refused(&["agent", "--consul-api", "0.0.0.0"], 2);
    assert!(
        sentence.contains("--http-token-file, or use --consul-api 127.0.0.1:8500"),
        "{sentence}"
    );
    let file = tempfile::NamedTempFile::new().unwrap();
    write_secret(file.path(), "read r123456789abcdef\nwrite w123456789abcdef");
    let agent = Agent::start(
        "a",
        &["--consul-api", "0", "--http-token-file", file.path().to_str().unwrap()],
    );
    for (request, status) in [
        ("GET /v1/catalog/services", 403),
        ("GET /v1/kv/a", 403),
        ("GET /v1/catalog/services?token=r123456789abcdef", 200),
        ("GET /v1/catalog/services\nAuthorization: Bearer r123456789abcdef", 200),
        ("PUT /v1/agent/service/deregister/a\nX-Consul-Token: r123456789abcdef", 403),
        ("PUT /v1/agent/service/deregister/a\nX-Consul-Token: w123456789abcdef", 200),
    ] {
        assert_eq!(call(&agent, request, "").status, status, "{request}");
    }
}

#[test]
fn a_second_registration_keeps_the_checks_and_all_agents_keep_the_capitals() {
    let [a, b] = cluster([&["--consul-api", "0"]; 2]);
    let put =
        |path: &str, body| assert_eq!(call(&a, &format!("PUT /v1/agent/{path}"), body).status, 200);
    let service = r#"{"Name": "Shop", "Port": 1}"#;
    put("service/register", service);
    put("check/register", r#"{"Name": "beat", "ServiceID": "Shop", "TTL": "1h"}"#);
    put("service/register", service);
    until(&a, "shop", "a/Shop=critical");
    put("service/register?replace-existing-checks", service);
    until(&b, "shop", "a/Shop=passing");
    assert_eq!(call(&b, "GET /v1/catalog/services", "").body, "{\"Shop\":[]}\n");
    assert!(call(&b, "GET /v1/health/service/SHOP", "").body.contains(r#""Service":"Shop""#));
}

#[test]
fn a_report_outlasts_a_restart() {
    let state = tempfile::tempdir().unwrap();
    let flags = ["--consul-api", "0", "--state", state.path().to_str().unwrap()];
    let mut agent = Agent::start("a", &flags);
    call(&agent, "PUT /v1/agent/service/register", r#"{"Name": "job", "Check": {"TTL": "48h"}}"#);
    for (verb, status) in [("pass", "passing"), ("warn", "warning"), ("fail", "critical")] {
        call(&agent, &format!("PUT /v1/agent/check/{verb}/service:job"), "");
        let saved = || std::fs::read_to_string(state.path().join("a.checks")).unwrap_or_default();
        crate::process::wait("it is saved", || saved().contains(status));
        agent.kill();
        agent = Agent::start("a", &flags);
        until(&agent, "job", &format!("a/job={status}"));
    }
}

#[test]
fn a_check_follows_redirects_unless_it_disables_them_also_after_a_restart() {
    let (state, port) = (tempfile::tempdir().unwrap(), super::checks::server());
    let flags = ["--consul-api", "0", "--state", state.path().to_str().unwrap()];
    let mut agent = Agent::start("a", &flags);
    for disables in [false, true] {
        let check =
            format!(r#""HTTP": "http://127.0.0.1:{port}/302", "DisableRedirects": {disables}"#);
        let service = format!(r#"{{"Name": "web", "ID": "{disables}", "Check": {{{check}}}}}"#);
        assert_eq!(call(&agent, "PUT /v1/agent/service/register", &service).status, 200);
    }
    agent.kill();
    let agent = Agent::start("a", &flags);
    agent.wait_for_log("follow no redirects");
    until(&agent, "web", "a/false=passing a/true=critical");
}

#[test]
fn a_second_registration_renews_only_the_time_to_live_that_it_names() {
    let state = tempfile::tempdir().unwrap();
    let a = Agent::start("a", &["--consul-api", "0", "--state", state.path().to_str().unwrap()]);
    let register = |id: &str| {
        let service = format!(r#"{{"Name": "job", "Check": {{"CheckID": "{id}", "TTL": "1h"}}}}"#);
        assert_eq!(call(&a, "PUT /v1/agent/service/register", &service).status, 200);
    };
    let since = |id: &str| {
        let file = std::fs::read(state.path().join("a.checks")).unwrap_or_default();
        serde_json::from_slice::<Value>(&file).unwrap_or_default()[id]["at"].take()
    };
    register("kept");
    register("named");
    crate::process::wait("both are saved", || !since("named").is_null());
    let [kept, named] = ["kept", "named"].map(since);
    register("named");
    crate::process::wait("it is renewed", || since("named") != named);
    assert_eq!(since("kept"), kept);
}

/// Returns `ID/NAME/NOTES=STATUS` for each check below `/v1/health`.
fn health(agent: &Agent, path: &str) -> String {
    let all: Vec<Value> =
        serde_json::from_str(&call(agent, &format!("GET /v1/health/{path}"), "").body).unwrap();
    let text =
        |it: &Value| format!("{}/{}/{}={}", it["CheckID"], it["Name"], it["Notes"], it["Status"]);
    Vec::from_iter(all.iter().map(text)).join(" ").replace('"', "")
}

#[test]
fn the_checks_and_the_maintenance_of_a_node_count_for_its_services_also_after_a_restart() {
    let state = tempfile::tempdir().unwrap();
    let flags =
        ["--consul-api=0", "--service=web:1,check=none", "--state", state.path().to_str().unwrap()];
    let [mut a, b] = cluster([&flags, &flags[..1]]);
    let put = |agent: &Agent, path: &str, body| {
        assert_eq!(call(agent, &format!("PUT /v1/agent/{path}"), body).status, 200, "{path}");
    };
    put(&a, "check/register", r#"{"ID": "d", "Name": "disk", "Notes": "sda", "TTL": "1h"}"#);
    until(&b, "web", "a/web=critical");
    assert!(b.ask(&["why", "web"]).contains("ttl check d of the node: critical"));
    put(&a, "check/warn/d", "");
    put(&a, "maintenance?enable=true&reason=kernel", "");
    until(&b, "web", "a/web=draining");
    let expected = "serfHealth/Serf Health Status/=passing \
                    _node_maintenance/Node Maintenance Mode/kernel=critical d/disk/sda=warning \
                    service:web/Service 'web' check/=passing";
    assert_eq!(health(&b, "node/a"), expected);
    crate::process::wait("the report is saved", || {
        std::fs::read_to_string(state.path().join("a.checks"))
            .is_ok_and(|it| it.contains("warning"))
    });
    a.kill();

    let a = Agent::start("a", &flags);
    assert!(a.ask(&["services", "resume", "web"]).contains("consul maint -disable"));
    assert!(call(&a, "GET /v1/agent/checks", "").body.contains(r#""Notes":"kernel""#));
    put(&a, "maintenance?enable=false", "");
    assert!(a.ask(&["services", "own"]).contains("is warning"));
    put(&a, "check/deregister/d", "");
    assert!(a.ask(&["services", "own"]).contains("is passing"));
    a.ask(&["services", "drain", "web"]);
    put(&a, "service/maintenance/web?enable=true&reason=ticket", "");
    assert!(call(&a, "GET /v1/agent/checks", "").body.contains(r#""Notes":"ticket""#));
}

#[test]
fn a_status_changes_even_if_the_tags_have_no_room_for_its_checks() {
    let agent = Agent::start("a", &["--consul-api=0", "--service=web:1,check=none"]);
    let fits = |length| {
        let tag = format!("x={}", "x".repeat(length));
        crate::process::run(&["tags", "--set", &tag, "--http", &agent.http]).status.success()
    };
    assert!((400..512).rev().step_by(2).any(fits));
    for name in 0..6 {
        let check = format!(r#"{{"Name": "{name}", "TTL": "1h", "Status": "passing"}}"#);
        assert_eq!(call(&agent, "PUT /v1/agent/check/register", &check).status, 200);
    }
    assert_eq!(call(&agent, "PUT /v1/agent/maintenance?enable=true", "").status, 200);
    assert!(agent.ask(&["info"]).contains("but not those of single checks"));
    assert!(health(&agent, "checks/web").ends_with("=critical"));
}

#[test]
fn a_host_name_is_checked_and_reaches_all_clients_except_those_that_expect_an_ip() {
    let (state, port) = (tempfile::tempdir().unwrap(), super::checks::server());
    let flags = ["--consul-api", "0", "--state", state.path().to_str().unwrap()];
    let mut agent = Agent::start("a", &flags);
    agent.ask(&["services", "add", &format!("web:{port},address=localhost,http=/200")]);
    agent.kill();
    let input = state.path().join("input");
    let handler = format!("--on=service:web=cat > {}", input.display());
    let agent = Agent::start("a", &[&flags[..], &[&handler]].concat());
    until(&agent, "web", "a/web=passing");
    let endpoint = format!("localhost:{port}");
    crate::process::wait("the handler has run", || {
        std::fs::read_to_string(&input).is_ok_and(|text| text.starts_with(&endpoint))
    });
    assert!(agent.ask(&["why", "web"]).contains(&format!("GET http://{endpoint}/200")));
    assert_eq!(agent.ask(&["services", "web", "--format={ip}:{port}"]).trim(), endpoint);
    assert!(
        call(&agent, "GET /v1/health/service/web", "").body.contains(r#""Address":"localhost""#)
    );
    for (path, has_it) in [
        ("targets", true),
        ("services/web?hosts", true),
        ("services/web", false),
        ("services/web/why", false),
        ("services/web/owners?key=k", false),
    ] {
        let answer = get(&agent, &format!("/v1/{path}"));
        assert_eq!(answer.contains(&format!("\"{endpoint}\"")), has_it, "{path}: {answer}");
    }
}

#[test]
fn a_filter_of_a_megabyte_is_refused_and_one_that_blocks_wakes_for_metadata() {
    let agent = Agent::start("a", &["--consul-api", "0"]);
    let mut stream = TcpStream::connect(agent.ready["consul_api"].as_str().unwrap()).unwrap();
    // The agent may close the connection before it has read all.
    let _ = write!(stream, "GET /v1/catalog/nodes?filter={} HTTP/1.1\r\n\r\n", "a".repeat(1 << 20));
    let mut start = [0; 12];
    stream.read_exact(&mut start).unwrap();
    assert_eq!(&start, b"HTTP/1.1 431");
    let register = |body| call(&agent, "PUT /v1/agent/service/register", body);
    register(r#"{"Name": "web"}"#);
    let path = "GET /v1/catalog/services?filter=ServiceMeta.v==2";
    let none = call(&agent, path, "");
    assert_eq!(none.body, "{}\n");
    let waiting = send(&agent, &format!("{path}&index={}", none.index), "");
    register(r#"{"Name": "web", "Meta": {"v": "2"}}"#);
    assert_eq!(receive(waiting).body, "{\"web\":[]}\n");
}
