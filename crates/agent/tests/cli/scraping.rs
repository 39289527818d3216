//! The second address, for metrics.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::process::{Agent, wait, write_secret};

fn get(agent: &Agent, path: &str) -> (u16, String) {
    let port = agent.ready["metrics"].as_str().unwrap().rsplit_once(':').unwrap().1;
    let (mut stream, mut text) =
        (TcpStream::connect(format!("127.0.0.1:{port}")).unwrap(), String::new());
    write!(stream, "GET {path} HTTP/1.0\r\nHost: web-1.example.org\r\n\r\n").unwrap();
    stream.read_to_string(&mut text).unwrap();
    (text[9..12].parse().unwrap(), text.split_once("\r\n\r\n").unwrap().1.to_owned())
}

#[test]
fn it_serves_metrics_without_a_token_and_nothing_of_the_api() {
    let file = tempfile::NamedTempFile::new().unwrap();
    write_secret(file.path(), "0123456789abcdef");
    let token = file.path().to_str().unwrap();
    let agent = Agent::start("a", &["--metrics", "0", "--http-token-file", token]);
    assert!(get(&agent, "/metrics").1.contains("mingle_build_info"));
    assert_eq!([get(&agent, "/healthz").0, get(&agent, "/readyz").0], [200; 2]);
    for path in ["/", "/v1/members", "/v1/kv/default", "/v1/targets", "/v1/targets?service=a"] {
        assert_eq!(get(&agent, path).0, 404, "{path}");
    }
    assert!(agent.request("GET /metrics HTTP/1.1\r\nHost: localhost", "").contains(" 401 "));
}

#[test]
fn the_targets_are_the_agents_with_that_address_until_they_leave() {
    let a = Agent::start("a", &["--metrics", "0"]);
    let join = ["--join", &a.gossip(), "--metrics", "0.0.0.0:0"];
    let [mut dead, left] = ["dead", "left"].map(|name| Agent::start(name, &join));
    let _without = Agent::start("without", &join[..2]);
    let group = |agent: &Agent| {
        let address = agent.ready["metrics"].as_str().unwrap().replace("0.0.0.0", "127.0.0.1");
        let name = &agent.ready["name"];
        json!({"targets": [address], "labels": {"instance": name, "__meta_mingle_member": name}})
    };
    let listed = || serde_json::from_str::<Value>(&get(&a, "/v1/targets?agents").1).unwrap();
    wait("all are listed", || listed() == json!([group(&a), group(&dead), group(&left)]));
    assert!(!a.ask(&["members"]).contains("metrics"));
    left.ask(&["leave"]);
    dead.kill();
    a.wait_for_state("dead", "dead");
    a.wait_for_state("left", "left");
    assert_eq!(listed(), json!([group(&a), group(&dead)]));
    let text = a.request("GET /v1/targets?agents HTTP/1.1\r\nHost: localhost", "");
    assert_eq!(
        serde_json::from_str::<Value>(text.split_once("\r\n\r\n").unwrap().1).unwrap(),
        listed()
    );
}
