//! Each guard against each front end.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};

use self::FrontEnd::{Consul, Dns, Http, Rpc};
use crate::process::{Agent, Running, cluster, free, mingle, run, run_fine, wait};

#[derive(Clone, Copy, Debug)]
enum FrontEnd {
    Http,
    Consul,
    Rpc,
    Dns,
}

const ALL: [FrontEnd; 4] = [Http, Consul, Rpc, Dns];
const PORTS: [&str; 3] = ["--consul-api=0", "--serf-rpc=0", "--dns=0"];

impl FrontEnd {
    fn send(self, agent: &Agent, bytes: &[u8]) -> TcpStream {
        let port = ["http", "consul_api", "serf_rpc", "dns"][self as usize];
        let mut stream = TcpStream::connect(agent.ready[port].as_str().unwrap()).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(180))).unwrap();
        // The agent may close the connection first.
        let _ = stream.write_all(bytes);
        stream
    }

    /// Returns a request for members that match this text, after which the agent closes the connection.
    fn ask(self, text: &str) -> Vec<u8> {
        match self {
            Http => http(&format!("GET /v1/members?name={text}"), "", ""),
            Consul => http(&format!("GET /v1/catalog/nodes?dc={text}"), "", ""),
            Rpc => rpc("members-filtered", &json!({ "Name": text })),
            Dns => {
                b"\0\x21\0\x01\0\0\0\x01\0\0\0\0\0\0\x03dc1\x04node\x06mingle\0\0\x01\0\x01\xff\xff"
                    .to_vec()
            }
        }
    }

    /// Returns a request whose body has about this length.
    fn upload(self, headers: &str, length: usize) -> Vec<u8> {
        let body = " ".repeat(length);
        match self {
            Http => http("POST /v1/offers", headers, &body),
            Consul => http("PUT /v1/agent/service/register", headers, &body),
            Rpc => rpc("event", &json!({ "Name": body })),
            Dns => {
                [&u16::try_from(length).unwrap_or(u16::MAX).to_be_bytes(), body.as_bytes()].concat()
            }
        }
    }
}

fn http(line: &str, headers: &str, body: &str) -> Vec<u8> {
    let usual = "Host: localhost\r\nConnection: close\r\nContent-Type: application/json";
    format!("{line} HTTP/1.1\r\n{usual}\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len())
        .into()
}

fn rpc(command: &str, body: &Value) -> Vec<u8> {
    let header = |command| json!({ "Command": command, "Seq": 1 });
    let objects =
        [&header("handshake"), &json!({ "Version": 1 }), &header(command), body, &header("end")];
    objects.map(|object| rmp_serde::to_vec(object).unwrap()).concat()
}

/// Reads until the agent closes the connection.
fn rest(mut stream: TcpStream) -> String {
    let mut bytes = Vec::new();
    if let Err(error) = stream.read_to_end(&mut bytes) {
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[test]
fn a_request_that_stalls_is_ended() {
    let agent = Agent::start("a", &PORTS);
    let stalled = ALL.map(|front| {
        let request = front.upload("", 1000);
        front.send(&agent, &request[..request.len() - 500])
    });
    for (stream, expected) in
        stalled.into_iter().zip(["longer than 60s", "longer than 60s", "incomplete", ""])
    {
        assert!(rest(stream).contains(expected), "{expected}");
    }
}

#[test]
fn requests_that_are_too_long_or_ambiguous_are_refused_without_their_secrets() {
    let agent = Agent::start("a", &PORTS);
    let answer = |front: FrontEnd, bytes: Vec<u8>| rest(front.send(&agent, &bytes));
    for (front, expected) in ALL.into_iter().zip([" 413 ", " 413 ", "shorten it", ""]) {
        assert!(answer(front, front.upload("", 600 << 10)).contains(expected), "{front:?}");
    }
    for front in [Http, Rpc] {
        assert!(answer(front, front.ask(&"a".repeat(9000))).contains("at most 8192"), "{front:?}");
    }
    for front in [Http, Consul] {
        for (header, expected) in
            [("Content-Range: bytes 0-1/9\r\n", "in parts"), ("Host: b\r\n", "repeated")]
        {
            let refusal = answer(front, front.upload(header, 2));
            assert!(refusal.contains(expected) && refusal.contains("nosniff"), "{refusal}");
        }
    }
    for front in [Http, Consul, Rpc] {
        assert!(
            answer(front, front.ask("(Zm9vYmFyMTIzNDU2Nzg5MEFCQ0RFRkdI")).contains("(a key)"),
            "{front:?}"
        );
    }
}

#[test]
fn idle_connections_keep_no_client_out() {
    let agent = Agent::start("dc1", &PORTS);
    for front in ALL {
        let _idle: Vec<_> = (0..260).map(|_| front.send(&agent, b"")).collect();
        assert!(rest(front.send(&agent, &front.ask("dc1"))).contains("dc1"), "{front:?}");
    }
}

#[test]
fn a_long_answer_is_made_while_its_client_reads() {
    let services: Vec<_> = (0..60)
        .map(|n| format!("--service=web:1,id={n},check=none,tag={}", "t".repeat(999)))
        .collect();
    let agent =
        Agent::start("a", &services.iter().map(String::as_str).chain(PORTS).collect::<Vec<_>>());
    for (front, path) in [
        (Http, "services/web"),
        (Consul, "health/service/web"),
        (Consul, "catalog/service/web"),
        (Consul, "health/state/any"),
    ] {
        let answer = rest(front.send(&agent, &http(&format!("GET /v1/{path}"), "", "")));
        assert!(answer.contains("transfer-encoding: chunked"), "{path}");
    }
}

#[test]
fn a_port_that_gets_around_the_socket_causes_a_warning() {
    let folder = tempfile::tempdir().unwrap();
    let socket = format!("unix:{}/http", folder.path().display());
    let agent = Agent::start("a", &[&PORTS[..], &["--http", &socket]].concat());
    agent.wait_for_log("does not protect --serf-rpc");
    agent.wait_for_log("does not protect --consul-api");
}

#[test]
fn secrets_reach_neither_commands_nor_printed_settings() {
    let header =
        r#"{"name": "a", "port": 1, "checks": [{"http": "/", "headers": {"key": "sesame"}}]}"#;
    for service in [
        "a:1,http=http://u:sesame@127.0.0.1:1/",
        "a:1,http=/?sesame",
        "a:1,command=x -psesame",
        header,
    ] {
        assert!(
            !run_fine(&["config", "print", "--service", service]).contains("sesame"),
            "{service}"
        );
    }
    assert!(!format!("{:?}", run(&["agent", "--service", "a:x,http=/?sesame"])).contains("sesame"));
    let [gossip, http] = free().map(|address| address.to_string());
    let mut agent =
        mingle(&["agent", "--bind", &gossip, "--http", &http, "--serf-rpc=0", "--on=query=env"]);
    agent.envs([("MINGLE_SERF_RPC_AUTH", "sesame"), ("MINGLE_SERVICE", header)]);
    let agent = Running::start(agent.stderr(std::process::Stdio::null()));
    agent.line();
    assert!(!run_fine(&["query", "any", "--http", &http]).contains("sesame"));
}

#[test]
fn control_characters_of_members_reach_handlers_escaped() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let handler = format!("--on=member-join=cat >> {}", file.path().display());
    let _agents = cluster([&[&handler], &["--tag", "role=\r\x1b[2J"]]);
    wait("the handler runs", || {
        std::fs::read_to_string(&file).unwrap().contains(r"role=\r\u{1b}[2J")
    });
}
