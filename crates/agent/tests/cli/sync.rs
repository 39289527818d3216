//! An agent that has not synced a store never presents its copy as the store's contents.

use std::fs;
use std::process::Stdio;

use crate::process::{
    Agent, DEADLINE, Running, cluster, free, lines, mingle, run, run_refused, wait,
};

const HEADER: &str = "\r\nmingle-sync: receiving\r\n";

fn send(agent: &Agent, request: &str) -> String {
    agent.request(&format!("{request} HTTP/1.1\r\nHost: localhost"), "")
}

fn status(agent: &Agent, path: &str) -> u16 {
    send(agent, &format!("GET {path}")).split(' ').nth(1).unwrap().parse().unwrap()
}

/// Starts a command, and waits for its first warning.
fn warned(agent: &Agent, words: &[&str]) -> (Running, String) {
    let mut running =
        Running::start(mingle(words).args(["--http", &agent.http]).stderr(Stdio::piped()));
    let warning = lines(running.0.stderr.take().unwrap()).recv_timeout(DEADLINE).unwrap();
    (running, warning)
}

/// Starts an agent whose first sync lasts until the keys under `blob/` are removed, because they do not fit.
fn receiving(hub: &Agent, flags: &[&str]) -> Agent {
    for key in 0..17 {
        let head = format!("PUT /v1/kv/default/blob/{key} HTTP/1.1\r\nHost: localhost");
        hub.request(&head, &"v".repeat(1 << 20));
    }
    let agent =
        Agent::start("b", &[flags, &["--store-size=1MiB", "--join", &hub.gossip()]].concat());
    agent.wait_for_log("is behind in store.default");
    agent
}

#[test]
fn reads_say_that_the_first_sync_is_unfinished() {
    let hub = Agent::start("a", &[]);
    hub.ask(&["kv", "put", "port", "80"]);
    let new = receiving(&hub, &[]);
    new.ask(&["kv", "put", "own", "1"]);
    let reads = [
        "GET /v1/kv/default",
        "GET /v1/kv/default/own",
        "GET /v1/kv/default/port",
        "HEAD /v1/watch/kv/default",
    ];
    assert_eq!(reads.map(|read| send(&new, read).contains(HEADER)), [true; 4]);
    assert_eq!(status(&new, "/v1/kv/default/port"), 404);
    let error = run_refused(&["kv", "get", "port", "--http", &new.http], 3);
    assert!(error.contains("can't tell yet"), "{error}");
    for line in ["kv get own", "kv list", "kv list --format={key}", "kv watch"] {
        let (_, warning) = warned(&new, &Vec::from_iter(line.split(' ')));
        assert!(warning.contains("missing or stale: first sync"), "{line}: {warning}");
    }
    assert!(run_refused(&["kv", "export", "-", "--http", &new.http], 1).contains("not synced"));
    assert!(new.ask(&["info"]).contains("default: first sync in progress"));
    let syncing = "mingle_replica_syncing{replica=\"store.default\"} 1";
    assert!(send(&new, "GET /metrics").contains(syncing));

    hub.ask(&["kv", "rm", "--prefix", "blob/"]);
    wait("the sync ends", || status(&new, "/readyz?synced") == 200);
    assert_eq!(reads.map(|read| send(&new, read).contains(HEADER)), [false; 4]);
    let output = run(&["kv", "get", "port", "--http", &new.http]);
    assert_eq!((&*output.stdout, &*output.stderr), (&b"80"[..], &b""[..]));
    run_refused(&["kv", "get", "other", "--http", &new.http], 1);
    assert!(!send(&new, "GET /metrics").contains(syncing));
}

#[test]
fn a_mirror_does_not_go_back_to_the_copy_on_an_agents_disk() {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [state, files] = directories.each_ref().map(|it| it.path().to_str().unwrap());
    let port = || fs::read_to_string(format!("{files}/port")).unwrap();
    let [hub, mut b] = cluster([&[], &["--state", state]]);
    hub.ask(&["kv", "put", "web/port", "1", "--held-by=2"]);
    b.kill();
    hub.ask(&["kv", "put", "web/port", "2"]);
    hub.ask(&["kv", "mirror", "web", files, "--once"]);
    let b = receiving(&hub, &["--state", state, "--bind", &b.gossip()]);
    let (_mirror, warning) = warned(&b, &["kv", "mirror", "web", files]);
    assert!(warning.contains("not synced"), "{warning}");
    assert_eq!([b.ask(&["kv", "get", "web/port"]), port()], ["1", "2"]);
    hub.ask(&["kv", "put", "web/port", "3"]);
    hub.ask(&["kv", "rm", "--prefix", "blob/"]);
    wait("the mirror continues", || port() == "3");
}

#[test]
fn an_empty_agent_exports_nothing_while_its_peer_is_silent_or_dead() {
    let mut hub = Agent::start("a", &[]);
    // A node without a store tells the newcomer about the hub.
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let program = mingle::Cluster::builder("shop").bind("127.0.0.1:0").seeds([hub.gossip()]);
    let program = runtime.block_on(program.config(mingle::Config::wan()).start()).unwrap();
    wait("the program has joined", || program.member("a").is_some());
    hub.ask(&["kv", "put", "port", "80"]);
    hub.pause();
    let new =
        Agent::start("b", &["--pause-tolerance=20s", "--join", &program.local_addr().to_string()]);
    let export = || run_refused(&["kv", "export", "-", "--http", &new.http], 1);
    assert_eq!(["/readyz", "/readyz?synced"].map(|path| status(&new, path)), [200, 503]);
    assert!(export().contains("not synced"));
    hub.kill();
    new.wait_for_state("a", "dead");
    wait("the agent stops searching", || status(&new, "/readyz?synced") == 200);
    assert!(export().contains("a member is dead"));
    new.ask(&["force-leave", "a"]);
    new.ask(&["kv", "export", "-"]);
}

#[test]
fn a_lone_agent_is_synced_and_a_partitioned_one_serves_its_saved_entries() {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [state, files] = directories.each_ref().map(|it| it.path().to_str().unwrap());
    let mut a = Agent::start("a", &["--state", state]);
    let paths = ["/readyz?synced=true", "/readyz?verbose", "/readyz?synced=maybe"];
    assert_eq!(paths.map(|path| status(&a, path)), [200, 200, 400]);
    assert_eq!(status(&a, "/v1/kv/default?undecided&synced=maybe"), 400);
    a.ask(&["kv", "put", "port", "80"]);
    a.kill();
    let a = Agent::start("a", &["--state", state, "--retry-join", &free()[0].to_string()]);
    assert_eq!(a.ask(&["kv", "get", "port"]), "80");
    a.ask(&["kv", "mirror", "", files, "--once"]);
    assert_eq!(fs::read_to_string(format!("{files}/port")).unwrap(), "80");
}
