//! The operations of the clients in a soak test.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::ops::Range;
use std::thread;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::jobs::{self, Afterwards};
use super::stage::{PATIENCE, RUNNER, Stage};
use super::{serf, services};
use crate::interrupt;
use crate::peers::{Key, MingleAgent};
use crate::view::View as _;

/// One kind of operation. It leaves nothing behind that the agents have to keep.
pub(super) struct Operation {
    pub(super) name: &'static str,
    pub(super) run: Run,
    /// The number of clients that work at once.
    clients: usize,
    /// The number of operations that the agents remember by design.
    pub(super) remembered: usize,
    /// `true` if the agents remember each operation for minutes.
    pub(super) lingers: bool,
    /// Runs beside the operation while a heap is watched, to make the agents tidy up.
    pub(super) beside: Option<Run>,
}

/// Carries out the operation with this number, and checks its result.
type Run = fn(&Stage, &MingleAgent, usize) -> Result<()>;

impl Operation {
    const fn new(name: &'static str, run: Run) -> Self {
        Self { name, run, clients: 4, remembered: 0, lingers: false, beside: None }
    }
}

pub(super) const OPERATIONS: [Operation; 12] = [
    Operation::new("read", |_, agent, number| read(agent, number)),
    Operation::new("tag", |_, agent, number| tag(agent, number)),
    Operation::new("join", |stage, agent, _| join(stage, agent)),
    Operation::new("setting", |_, agent, number| setting(agent, number)),
    Operation {
        lingers: true,
        ..Operation::new("event", |_, agent, number| event(agent, "note", number))
    },
    Operation::new("query", |_, agent, _| query(agent)),
    Operation::new("handler", |_, agent, number| handler(agent, number)),
    Operation::new("service", |_, agent, number| services::run(agent, number)),
    Operation::new("serf", |_, agent, number| serf::run(agent, number)),
    Operation::new("write", |_, agent, number| write(agent, number)),
    // A council saves the commands of all waiting clients at once, and remembers 8,192 ended leases.
    Operation { clients: 20, remembered: 8_200, ..Operation::new("lock", lock) },
    // Only a few of these clients ask the council, so its log would take minutes to fill.
    Operation {
        beside: Some(lock),
        ..Operation::new("vanish", |_, agent, number| stall(agent, number).map(drop))
    },
];

/// Jobs that nobody removes. Only the long form has the time to fill the council's table of them.
pub(super) const JOB: Operation = Operation {
    clients: 20,
    remembered: 4_100,
    ..Operation::new("job", |_, agent, number| jobs::run(agent, number, Afterwards::Keep))
};

/// The number of operations in which a voter shortens its log at least once.
pub(super) const WATCHED: usize = 300;

/// The agents that the clients use: a voter, and another agent.
pub(super) const ASKED: [usize; 2] = [0, 3];

/// Carries out the operations with these numbers.
pub(super) fn repeat(stage: &Stage, operation: &Operation, numbers: Range<usize>) -> Result<()> {
    repeat_with(stage, operation, numbers, |result| result)
}

/// Passes the result of each operation to `judge`. A client stops when that returns an error.
pub(super) fn repeat_with(
    stage: &Stage,
    operation: &Operation,
    numbers: Range<usize>,
    judge: impl Fn(Result<()>) -> Result<()> + Sync,
) -> Result<()> {
    let clients = operation.clients;
    let share = numbers.len() / clients;
    let client = |client: usize| {
        let agent = &stage.agents[ASKED[client % 2]];
        numbers.clone().skip(client * share).take(share).try_for_each(|number| {
            interrupt::ensure_not_interrupted()?;
            judge((operation.run)(stage, agent, number))
        })
    };
    thread::scope(|scope| {
        let clients: Vec<_> = (0..clients).map(|n| scope.spawn(move || client(n))).collect();
        // One client's failure can cause those of others, so the error has them all.
        let ends = clients.into_iter().map(|client| client.join().expect("clients do not panic"));
        let errors = Vec::from_iter(ends.filter_map(|end| Some(format!("{:#}", end.err()?))));
        ensure!(errors.is_empty(), "{}", errors.join("\n"));
        Ok(())
    })
}

/// Causes more events than an agent's histories keep, so that those no longer grow.
pub(super) fn fill_histories(agents: &[MingleAgent]) -> Result<()> {
    let fill = |agent| (0..1_100).try_for_each(|number| tag(agent, number));
    agents.iter().try_for_each(fill)
}

fn read(agent: &MingleAgent, number: usize) -> Result<()> {
    const PATHS: [&str; 9] = [
        "/v1/members",
        "/v1/members/a/why",
        "/v1/self",
        "/v1/kv/default",
        "/v1/council",
        "/v1/services/agent/owners?key=a&count=2",
        "/metrics",
        "/healthz",
        "/",
    ];
    agent.text(PATHS[number % PATHS.len()]).map(drop)
}

fn tag(agent: &MingleAgent, number: usize) -> Result<()> {
    agent.set_tag("number", &format!("{number:09}"))
}

fn join(stage: &Stage, agent: &MingleAgent) -> Result<()> {
    let other = stage.agents.iter().find(|other| other.name() != agent.name());
    agent.join(other.context("the agent is alone")?.addr())
}

fn setting(agent: &MingleAgent, number: usize) -> Result<()> {
    // Each change of the primary key makes all open streams derive a new one.
    let key = Key::of_32_bytes(if number % 22 < 11 { 1 } else { 2 }).to_base64();
    match number % 11 {
        0 => agent.call("POST", "/v1/reload", &json!({})),
        1 => agent.call("POST", "/v1/keys", &json!({ "use": key })),
        2 => agent.call("POST", "/v1/keys", &json!({ "install": key })),
        3 => agent.text("/v1/cluster/keys"),
        _ => agent.text("/v1/keys"),
    }
    .map(drop)
}

fn event(agent: &MingleAgent, name: &str, number: usize) -> Result<()> {
    // Long events take another way than short ones.
    let payload = "x".repeat(if number.is_multiple_of(10) { 4000 } else { 10 });
    let answer = agent.call("POST", "/v1/events", &json!({ "name": name, "payload": payload }))?;
    ensure!(answer.contains(&format!("\"{RUNNER}\"")), "the event has the receipt {answer}");
    Ok(())
}

fn query(agent: &MingleAgent) -> Result<()> {
    let answers = agent.call("POST", "/v1/queries", &json!({ "name": "unheard" }))?;
    ensure!(answers.matches("event: answer").count() > 2, "too few members answered: {answers}");
    Ok(())
}

fn handler(agent: &MingleAgent, number: usize) -> Result<()> {
    if number.is_multiple_of(50) {
        return event(agent, "run", number);
    }
    let payload = format!("number {number}");
    let query = json!({ "name": "echo", "payload": payload, "nodes": ["b"] });
    let answers = agent.call("POST", "/v1/queries", &query)?;
    ensure!(answers.contains(&payload), "the handler did not answer: {answers}");
    Ok(())
}

fn write(agent: &MingleAgent, number: usize) -> Result<()> {
    let round = number / 4;
    let put = |key: String, length: usize| {
        agent.call("PUT", &format!("/v1/kv/default/{key}"), &json!("v".repeat(length)))
    };
    match number % 4 {
        // Long values travel on streams, and make the store compact its file every few minutes.
        0 => put(format!("replaced/{}?held_by=2", round % 5), 16_000),
        1 => put(format!("expiring/{round}?ttl=1s"), 200),
        2 if round.is_multiple_of(2) => put(format!("removed/{round}?held_by=2"), 200),
        2 => {
            let entries =
                [0, 1].map(|it| json!({ "key": format!("removed/{round}/{it}"), "value": "v" }));
            agent.call("POST", "/v1/kv/default?held_by=2", &json!({ "entries": entries }))
        }
        _ => agent.call("DELETE", "/v1/kv/default?prefix=removed/", &Value::Null),
    }
    .map(drop)
}

pub(super) fn lock(_: &Stage, agent: &MingleAgent, number: usize) -> Result<()> {
    if number.is_multiple_of(13) {
        return jobs::run(agent, number, Afterwards::Forget);
    }
    let kind = if number.is_multiple_of(2) { "locks" } else { "elections" };
    let lease = agent.call("POST", &format!("/v1/council/{kind}/job-{number}"), &json!({}))?;
    let lease: Value = serde_json::from_str(&lease)?;
    let path = format!("/v1/leases/{}", lease["ticket"].as_str().context("there is no ticket")?);
    agent.call("PUT", &path, &Value::Null)?;
    agent.call("DELETE", &path, &Value::Null).map(drop)
}

/// Opens a stream, and stops reading after its status. The agent gets no goodbye.
pub(super) fn stall(agent: &MingleAgent, number: usize) -> Result<TcpStream> {
    const STREAMS: [(&str, &str); 8] = [
        ("GET /v1/watch", ""),
        ("GET /v1/logs", ""),
        ("GET /v1/events?type=user&type=query:ignored", ""),
        ("GET /v1/watch/kv/default?loaded=true", ""),
        ("GET /v1/watch/services/agent", ""),
        ("GET /v1/council/locks/watched?watch=true", ""),
        ("POST /v1/council/locks/abandoned?wait=true&ttl=1s", "{}"),
        ("POST /v1/queries", r#"{"name": "ignored", "timeout_ms": 1000}"#),
    ];
    let (request, body) = STREAMS[number % STREAMS.len()];
    let mut stream = TcpStream::connect(agent.http())?;
    stream.set_read_timeout(Some(PATIENCE))?;
    let headers = "Host: localhost\r\nContent-Type: application/json\r\nContent-Length";
    stream.write_all(
        format!("{request} HTTP/1.1\r\n{headers}: {}\r\n\r\n{body}", body.len()).as_bytes(),
    )?;
    let mut status = [0; 12];
    stream.read_exact(&mut status)?;
    let status = String::from_utf8_lossy(&status);
    ensure!(status.ends_with("200"), "{} answers {request} with {status}", agent.name());
    Ok(stream)
}
