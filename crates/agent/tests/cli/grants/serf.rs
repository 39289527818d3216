//! Limited tokens on Serf's RPC.

use std::net::TcpStream;

use serde::Deserialize as _;
use serde_json::{Value, json};

use super::{Host, PROMETHEUS, SHOP};
use crate::serf::rpc::{connect, handshake, request};

/// Authenticates, and sends one command with the number 3.
fn send(host: &Host, token: &str, command: &str, body: &Value) -> TcpStream {
    let auth = request("auth", 2, &json!({ "AuthKey": token }));
    connect(&host.agent, &[handshake(), auth, request(command, 3, body)].concat())
}

/// Returns the error of that command.
fn error(stream: &TcpStream) -> String {
    let mut decoder = rmp_serde::Deserializer::new(stream);
    let headers = std::iter::repeat_with(|| Value::deserialize(&mut decoder).unwrap());
    headers.take(3).last().unwrap()["Error"].as_str().unwrap().to_owned()
}

#[test]
fn every_command_applies_the_scope_and_the_prefixes() {
    let host = Host::start(&["--audit-log"]);
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/../agent-daemon/src/serf_rpc/session.rs");
    let source = std::fs::read_to_string(source).unwrap();
    let table =
        source.split_once("fn described").unwrap().1.split_once("_ => return None").unwrap();
    let commands = Vec::from_iter(table.0.split('"').skip(1).step_by(2));
    assert!(commands.len() > 15, "{commands:?}");
    for command in commands {
        let has_body = !["members", "stats", "leave", "list-keys"].contains(&command);
        let body =
            if has_body { json!({ "Name": "bank", "Type": "user:bank" }) } else { Value::Null };
        let is_open =
            ["members", "members-filtered", "stats", "get-coordinate", "stop"].contains(&command);
        for token in [SHOP, PROMETHEUS] {
            let error = error(&send(&host, token, command, &body));
            assert_eq!(error.is_empty(), is_open, "{command}: {error}");
        }
    }
    let line = host.agent.wait_for_log(r#"api="serf" operation="event""#);
    assert!(line.contains(r#"token="shop""#) && line.contains(r#"resource="bank""#), "{line}");
}

#[test]
fn a_stream_has_only_the_events_of_its_token() {
    #[derive(serde::Deserialize)]
    struct Record {
        #[serde(rename = "Name")]
        name: Option<String>,
    }
    let host = Host::start(&[]);
    let stream = send(&host, SHOP, "stream", &json!({ "Type": "*" }));
    assert_eq!(error(&stream), "");
    host.fine("tokens", "event bank-new");
    assert_eq!(error(&send(&host, SHOP, "event", &json!({ "Name": "shop-new" }))), "");
    let mut decoder = rmp_serde::Deserializer::new(&stream);
    let mut records = std::iter::repeat_with(|| Record::deserialize(&mut decoder).unwrap());
    assert_eq!(records.find_map(|record| record.name).unwrap(), "shop-new");
}
