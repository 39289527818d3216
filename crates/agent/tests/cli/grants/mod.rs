//! Two applications share an agent: `shop` has a limited token, and must not notice `bank`.

mod audit;
mod endpoints;
mod serf;

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::process::Output;

use serde_json::Value;
use tempfile::TempDir;

use crate::process::{Agent, DEADLINE, mingle, sentence, write_secret};

const ADMIN: &str = "aaaaaaaaaaaaaaaa";
const SHOP: &str = "ssssssssssssssss";
const PROMETHEUS: &str = "pppppppppppppppp";
const LIMITS: &str =
    "kv=default/shop/ read-kv=default/all/ service=shop read-service=db lock=shop/ event=shop-";

struct Host {
    agent: Agent,
    folder: TempDir,
}

/// A response that is read line by line, because it may be a stream.
struct Reply {
    status: u16,
    rest: BufReader<TcpStream>,
}

impl Reply {
    /// Returns the text up to the end, or up to a line with this part.
    fn until(&mut self, part: &str) -> String {
        let mut text = String::new();
        while self.rest.read_line(&mut text).unwrap() > 0 && !text.contains(part) {}
        text
    }

    /// Returns the whole response, or a stream until it is idle.
    fn text(mut self) -> String {
        self.until("event: still")
    }

    fn json(self) -> Value {
        serde_json::from_str(self.text().split_once("\r\n\r\n").unwrap().1).unwrap()
    }
}

impl Host {
    /// Starts an agent with all front ends, on which `bank` has one of everything.
    fn start(flags: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let [tokens, state] = ["tokens", "state"].map(|name| folder.path().join(name));
        write_secret(&tokens, &Self::tokens(LIMITS));
        write_secret(&folder.path().join("shop"), SHOP);
        let [tokens, state] = [&tokens, &state].map(|path| path.to_str().unwrap());
        let own = ["--http-token-file", tokens, "--state", state, "--store", "bank"];
        let ports = ["--consul-api", "0", "--serf-rpc", "0"];
        let host = Self { agent: Agent::start("a", &[&own, &ports[..], flags].concat()), folder };
        host.fine("tokens", "council init a");
        host.fine("tokens", "lock bank/job --once-per day -- true");
        for (request, body) in [
            ("PUT /v1/kv/default/bank/key", "bank"),
            ("PUT /v1/kv/default/all/key", "1"),
            ("POST /v1/offers", r#"{"name": "bank", "port": 1, "checks": [{"ttl": "1h"}]}"#),
            // Its ID has the other application's prefix.
            ("POST /v1/offers", r#"{"name": "bank", "id": "shop-9", "port": 2, "checks": []}"#),
            ("POST /v1/offers", r#"{"name": "db", "port": 3, "checks": []}"#),
            ("POST /v1/council/locks/bank%2Fkey?ttl=1h", "{}"),
            ("POST /v1/events", r#"{"name": "bank", "payload": "bank"}"#),
        ] {
            assert_eq!(host.http(ADMIN, request, body).status, 200, "{request}");
        }
        let check = r#"{"Name": "bank-disk", "TTL": "1h", "Status": "passing"}"#;
        assert_eq!(host.consul(ADMIN, "PUT /v1/agent/check/register", check).status, 200);
        host
    }

    fn tokens(limits: &str) -> String {
        format!("admin {ADMIN} name=root\nwrite {SHOP} name=shop {limits}\nmetrics {PROMETHEUS}\n")
    }

    fn limit_shop(&self, limits: &str) {
        write_secret(&self.folder.path().join("tokens"), &Self::tokens(limits));
        self.fine("tokens", "reload");
    }

    fn run(&self, token_file: &str, words: &str) -> Output {
        let mut command = mingle(&Vec::from_iter(words.split(' ')));
        command.current_dir(self.folder.path()).env("MINGLE_HTTP", &self.agent.http);
        command.env("MINGLE_HTTP_TOKEN_FILE", token_file).output().unwrap()
    }

    fn fine(&self, token_file: &str, words: &str) -> String {
        let output = self.run(token_file, words);
        assert!(output.status.success(), "{words}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn send(&self, port: &str, token: &str, request: &str, body: &str) -> Reply {
        let mut stream = TcpStream::connect(self.agent.ready[port].as_str().unwrap()).unwrap();
        stream.set_read_timeout(Some(DEADLINE)).unwrap();
        // HTTP/1.0 has no chunks.
        let head = format!("Authorization: Bearer {token}\r\nContent-Length: {}", body.len());
        let json = "Host: localhost\r\nContent-Type: application/json";
        stream
            .write_all(format!("{request} HTTP/1.0\r\n{head}\r\n{json}\r\n\r\n{body}").as_bytes())
            .unwrap();
        let mut reply = Reply { status: 0, rest: BufReader::new(stream) };
        reply.status = reply.until("HTTP")[9..12].parse().unwrap();
        reply
    }

    fn http(&self, token: &str, request: &str, body: &str) -> Reply {
        self.send("http", token, request, body)
    }

    fn consul(&self, token: &str, request: &str, body: &str) -> Reply {
        self.send("consul_api", token, request, body)
    }
}

#[test]
fn the_commands_work_within_the_prefixes_and_name_them_otherwise() {
    let host = Host::start(&[]);
    for words in [
        "kv put shop/a 1",
        "kv get all/key",
        "kv rm --prefix shop/old/",
        "lock shop/a -- true",
        "lock shop/job --once-per day -- true",
        "services add shop-api:80,ttl=1h",
        "services drain shop-api",
        "services db",
        "why db",
        "event shop-deploy",
        "kv export --prefix shop/ backup",
        "kv import --prefix shop/ --delete backup",
        "members",
        "info",
        "info --ready",
    ] {
        host.fine("shop", words);
    }
    for (words, own) in [
        ("kv list", "all/key"),
        ("kv list", "shop/a"),
        ("services", "db"),
        ("council status", "shop/job"),
    ] {
        let text = host.fine("shop", words);
        assert!(text.contains(own) && !text.contains("bank"), "{words}: {text}");
    }
    for (words, limit) in [
        ("kv put all/key 2", "limited to kv=default/shop/*"),
        ("kv rm --prefix shop", "limited to kv=default/shop/*"),
        ("services add db:1", "limited to service=shop*"),
        ("event deploy", "limited to event=shop-*"),
        ("kv export", "would be incomplete"),
        ("doctor", "without prefixes"),
    ] {
        let error = sentence(&[words], &host.run("shop", words), 1);
        assert!(error.contains(limit), "{words}: {error}");
    }
}

#[test]
fn a_batch_with_one_foreign_key_writes_nothing() {
    let host = Host::start(&[]);
    let own = r#"{"key": "shop/a", "value": "1"}"#;
    for batch in [
        format!(r#"{{"entries": [{own}, {{"key": "all/key", "value": "2"}}]}}"#),
        format!(r#"{{"entries": [{own}], "remove": ["bank/key"]}}"#),
    ] {
        assert_eq!(host.http(SHOP, "POST /v1/kv/default", &batch).status, 403);
        assert_eq!(host.http(SHOP, "GET /v1/kv/default/shop/a", "").status, 404);
    }
    let batch = format!(r#"{{"entries": [{own}]}}"#);
    assert_eq!(host.http(SHOP, "POST /v1/kv/default", &batch).status, 200);
}

#[test]
fn an_application_cannot_take_the_ids_of_another_one() {
    let host = Host::start(&[]);
    for service in [
        r#"{"name": "shop", "id": "shop-9", "port": 1}"#,
        r#"{"name": "shop", "id": "bank-2", "port": 1}"#,
        r#"{"name": "shop", "port": 1, "checks": [{"id": "service:bank-2", "ttl": "1h"}]}"#,
    ] {
        assert_eq!(host.http(SHOP, "POST /v1/offers", service).status, 403, "{service}");
    }
    assert_eq!(host.http(SHOP, "DELETE /v1/offers/SHOP-9", "").status, 403);
    for (request, body, status) in [
        ("service/register", r#"{"Name": "Shop", "ID": "shop-1", "Check": {"TTL": "1h"}}"#, 200),
        ("check/pass/service:shop-1", "", 200),
        ("check/register", r#"{"Name": "shop-b", "ServiceID": "shop-1", "TTL": "1h"}"#, 200),
        ("check/register", r#"{"Name": "bank-b", "ServiceID": "shop-1", "TTL": "1h"}"#, 403),
        ("check/register", r#"{"Name": "shop-c", "ServiceID": "shop-9", "TTL": "1h"}"#, 403),
        // A check of the node counts for all services.
        ("check/register", r#"{"Name": "shop-d", "TTL": "1h"}"#, 403),
        ("check/fail/bank-disk", "", 403),
        ("check/deregister/bank-disk", "", 403),
        ("service/deregister/shop-1", "", 200),
    ] {
        let reply = host.consul(SHOP, &format!("PUT /v1/agent/{request}"), body);
        assert_eq!(reply.status, status, "{request} {body}");
    }
}

#[test]
fn streams_are_filtered_and_end_when_their_token_loses_a_prefix() {
    let host = Host::start(&[]);
    let mut streams = ["watch/kv/default", "watch/services", "events"]
        .map(|path| host.http(SHOP, &format!("GET /v1/{path}"), ""));
    host.limit_shop(&format!("{LIMITS} lock=more"));
    for name in ["bank", "shop"] {
        host.fine("tokens", &format!("kv put {name}/new 1"));
        host.fine("tokens", &format!("kv rm {name}/new"));
        host.fine("tokens", &format!("services add {name}-new:1"));
        host.fine("tokens", &format!("event {name}-new"));
    }
    for (stream, last) in streams.iter_mut().zip(["\"removed\"", "shop-new", "shop-new"]) {
        let text = stream.until(last);
        assert!(text.contains(last) && text.contains("shop") && !text.contains("bank"), "{text}");
    }
    host.limit_shop("lock=shop/");
    host.fine("tokens", "kv put shop/late 1");
    for mut stream in streams {
        assert!(!stream.until("late").contains("late"));
    }
}

#[test]
fn an_application_cannot_answer_the_query_of_another_one() {
    let host = Host::start(&[]);
    let mut queries = host.http(ADMIN, "GET /v1/events?type=query", "");
    let mut answers =
        host.http(ADMIN, "POST /v1/queries", r#"{"name": "bank", "timeout_ms": 60000}"#);
    let text = queries.until("\"bank\"");
    let query: Value = serde_json::from_str(text.rsplit_once("data: ").unwrap().1).unwrap();
    let answer = |payload| format!(r#"{{"id": {}, "payload": "{payload}"}}"#, query["id"]);
    assert_eq!(host.http(SHOP, "POST /v1/answers", &answer("forged")).status, 409);
    assert_eq!(host.http(ADMIN, "POST /v1/answers", &answer("real")).status, 200);
    assert!(answers.until("event: end").contains("real"));
}

#[test]
fn a_reload_names_the_mistakes_in_a_line() {
    let host = Host::start(&[]);
    for (limits, code, expected) in
        [("kv=shop/", 0, "the store \"shop\", which"), ("kvs=a/", 2, "line 2 has an unknown word")]
    {
        write_secret(&host.folder.path().join("tokens"), &Host::tokens(limits));
        let output = host.run("tokens", "reload");
        let text = String::from_utf8(output.stderr).unwrap();
        assert!(text.contains(expected) && !text.contains("keygen"), "{text}");
        assert_eq!(output.status.code(), Some(code));
    }
}
