//! Serf's RPC. `captures` has the bytes that a client has sent to a Serf agent (`tx`), and its responses (`rx`).

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::TcpStream;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::process::{Agent, DEADLINE, cluster, wait, write_secret};

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Object {
    seq: Option<u64>,
    error: Option<bytes::Bytes>,
    #[serde(rename = "ID")]
    id: Option<u64>,
    #[serde(flatten)]
    others: BTreeMap<String, IgnoredAny>,
}

fn objects(stream: impl Read) -> impl Iterator<Item = Object> {
    let mut decoder = rmp_serde::Deserializer::new(stream);
    std::iter::from_fn(move || Object::deserialize(&mut decoder).ok())
}

/// Returns for each request whether it has failed, and the fields of its bodies and records.
fn shapes(
    objects: impl IntoIterator<Item = Object>,
) -> BTreeMap<u64, (bool, BTreeSet<Vec<String>>)> {
    let (mut shapes, mut seq) = (BTreeMap::new(), 0);
    for object in objects {
        seq = object.seq.unwrap_or(seq);
        let (has_failed, bodies): &mut (_, BTreeSet<_>) = shapes.entry(seq).or_default();
        *has_failed |= object.error.is_some_and(|it| !it.is_empty());
        bodies.extend(object.seq.is_none().then(|| object.others.into_keys().collect()));
    }
    shapes
}

fn captured(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/tests/cli/serf/captures/{name}.bin", env!("CARGO_MANIFEST_DIR")))
        .unwrap()
}

pub(crate) fn connect(agent: &Agent, first: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(agent.ready["serf_rpc"].as_str().unwrap()).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    // The agent may close the connection first.
    let _ = stream.write_all(first);
    stream
}

fn find(bytes: &[u8], part: &[u8]) -> usize {
    bytes.windows(part.len()).position(|it| it == part).unwrap()
}

#[test]
fn the_requests_of_a_capture_succeed_and_fail_as_with_serf_and_get_the_same_fields() {
    let key = ["--encrypt", "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=", "--tag", "role=db"];
    let [a, b] =
        cluster([&[&key[..], &["--serf-rpc", "0", "--serf-rpc-auth", "sesame"]].concat(), &key]);
    let mut sent = ["auth.tx", "monitor.tx", "stream.tx", "keys.tx"].map(captured).concat();
    let seed = find(&sent, b"127.0.0.1:17947");
    sent[seed..][..15].copy_from_slice(b.gossip().as_bytes());
    let (before, after) = sent.split_at(find(&sent, b"\x82\xa7Command\xa7respond"));
    let mut stream = connect(&a, before);
    let mut responses = objects(stream.try_clone().unwrap());
    let mut got = Vec::new();
    let mut read_until = |is_last: fn(&Object) -> bool| loop {
        got.push(responses.next().unwrap());
        if let Some(last) = got.last().filter(|it| is_last(it)) {
            return last.id;
        }
    };
    read_until(|it| it.seq == Some(16));
    let auth = request("auth", 2, &json!({ "AuthKey": "sesame" }));
    let query = request("query", 3, &json!({ "Name": "load", "RequestAck": true }));
    let asking = connect(&a, &[handshake(), auth, query].concat());
    let id = read_until(|it| it.id.is_some()).unwrap();
    // The agent chooses the number of a query.
    let (at, stop) = (find(after, b"\xa2ID\x01") + 3, find(after, b"\x82\xa7Command\xa4stop"));
    stream
        .write_all(&[&after[..at], &[0xcf], &id.to_be_bytes(), &after[at + 1..stop]].concat())
        .unwrap();
    read_until(|it| it.others.contains_key("Members"));
    stream.write_all(&after[stop..]).unwrap();
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    got.extend(responses);
    let (mut got, mut expected) = (
        shapes(got),
        shapes(objects(
            &["auth.rx", "monitor.rx", "stream.rx", "keys.rx"].map(captured).concat()[..],
        )),
    );
    // Serf begins a monitor with old lines, and mingle has only those that come until it is stopped.
    for shapes in [&mut got, &mut expected] {
        shapes.get_mut(&12).unwrap().1.remove(&vec!["Log".to_owned()]);
    }
    assert_eq!(got, expected);
    // Three responses, and with a header each: two acknowledgements, the answer and the end.
    let records =
        Vec::from_iter(objects(asking).take(11).filter(|it| it.others.contains_key("Type")));
    assert_eq!(records.len(), 4);
}

pub(crate) fn request(command: &str, seq: u64, body: &serde_json::Value) -> Vec<u8> {
    let objects = [&json!({ "Command": command, "Seq": seq }), body];
    objects
        .iter()
        .filter(|it| !it.is_null())
        .flat_map(|it| rmp_serde::to_vec(it).unwrap())
        .collect()
}

pub(crate) fn handshake() -> Vec<u8> {
    request("handshake", 1, &json!({ "Version": 1 }))
}

#[test]
fn a_token_has_its_scope_until_a_reload_removes_it() {
    let (folder, [reader, admin]) =
        (tempfile::tempdir().unwrap(), ["r", "a"].map(|it| it.repeat(16)));
    let file = folder.path().join("tokens");
    write_secret(&file, &format!("read {reader}\nadmin {admin}\n"));
    let agent =
        Agent::start("a", &["--serf-rpc", "0", "--http-token-file", file.to_str().unwrap()]);
    let (none, event) = (&json!(null), &json!({ "Name": "deploy" }));
    let auth = &json!({ "AuthKey": reader });
    let all = [
        ("members", none),
        ("auth", auth),
        ("event", event),
        ("list-keys", none),
        ("members", none),
    ];
    let all = (2..).zip(all).flat_map(|(seq, (command, body))| request(command, seq, body));
    let mut responses =
        objects(connect(&agent, &Vec::from_iter(handshake().into_iter().chain(all))));
    let failed = shapes(responses.by_ref().take(7)).into_values().map(|(has_failed, _)| has_failed);
    assert_eq!(Vec::from_iter(failed), [false, true, false, true, true, false]);
    write_secret(&file, &admin);
    agent.signal("-HUP");
    agent.wait_for_log("http_token");
    let start = std::time::Instant::now();
    assert!(responses.next().is_none() && start.elapsed() < DEADLINE);
}

#[test]
fn a_malformed_or_endless_message_closes_only_its_connection() {
    let agent = Agent::start("a", &["--serf-rpc", "0"]);
    let endless = [
        &handshake(),
        &request("event", 2, &json!(null)),
        &b"\x81\xa7Payload\xc6\xff\xff\xff\xff"[..],
        &vec![0; 1 << 20],
    ]
    .concat();
    let nested = [&b"\x81\xa1x"[..], &vec![0x91; 100_000]].concat();
    let all =
        [endless, nested, b"POST / HTTP/1.1\r\n\r\n".to_vec(), request("members", 1, &json!(null))];
    for bytes in &all {
        let closed = connect(&agent, bytes).read_to_end(&mut Vec::new());
        assert!(
            closed.is_ok()
                || closed.is_err_and(|it| it.kind() == std::io::ErrorKind::ConnectionReset)
        );
    }
    let metrics = || agent.request("GET /metrics HTTP/1.1\r\nHost: localhost", "");
    wait("the counter", || metrics().contains("mingle_serf_rpc_connections_dropped_total 4"));
    assert_eq!(
        objects(connect(&agent, &handshake())).next().unwrap().error,
        Some(bytes::Bytes::new())
    );
}
