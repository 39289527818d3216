//! The output of `mingle doctor`, and its archive. The tests in `namespaces` plant the faults.

use std::io::Read as _;

use serde_json::Value;

use crate::process::{Agent, cluster, run, run_refused, wait, write_secret};

fn is_well(agent: &Agent) -> bool {
    run(&["doctor", "--http", &agent.http]).status.success()
}

#[test]
fn the_exit_code_is_zero_only_while_no_member_is_missing() {
    let [a, _b, mut c] = cluster([&[], &[], &[]]);
    wait("all is well", || is_well(&a));
    assert_eq!(a.ask(&["doctor"]), "examined 3 of 3 members, and found no problem\n");
    assert_eq!(a.ask(&["doctor", "--local"]), "examined 1 of 1 member, and found no problem\n");
    c.kill();
    assert!(!is_well(&a), "it is missing before it counts as dead");
    a.wait_for_state("c", "dead");
    let output = run(&["doctor", "--json", "--http", &a.http]);
    assert_eq!(output.status.code(), Some(1));
    let view: Value = serde_json::from_slice(&output.stdout).unwrap();
    let findings = view["findings"].as_array().unwrap();
    let dead: Vec<_> = findings.iter().filter(|it| it["kind"] == "member_dead").collect();
    assert_eq!(dead.len(), 1, "{view}");
    assert_eq!(dead[0]["members"], serde_json::json!(["c"]));
    assert_eq!(dead[0]["subject"], serde_json::json!({"type": "member", "names": ["c"]}));
    assert_eq!(dead[0]["cause"], "c is dead, and did not leave gracefully.");
    assert_eq!(view["unexamined"][0]["name"], "c");
    assert!(!a.ask(&["info"]).contains("healthy"));
    a.ask(&["force-leave", "c"]);
    wait("all is well again", || is_well(&a));
}

/// Waits until the agent has a finding of this kind.
fn finding(agent: &Agent, kind: &str) -> Value {
    let mut found = None;
    wait(kind, || {
        let view: Value = serde_json::from_str(&agent.ask(&["info", "--json"])).unwrap();
        found = view["findings"].as_array().unwrap().iter().find(|it| it["kind"] == kind).cloned();
        found.is_some()
    });
    found.unwrap()
}

#[cfg(target_os = "linux")]
#[test]
fn a_voter_whose_file_was_replaced_can_be_repaired_as_advised() {
    let directories = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let state = directories.each_ref().map(|it| ["--state", it.path().to_str().unwrap()]);
    let [a, _b, mut c] = cluster([&state[0], &state[1], &state[2]]);
    a.ask(&["council", "init", "a", "b", "c"]);
    wait("all is well", || is_well(&a));
    let [file, copy] = ["council.redb", "copy"].map(|name| directories[2].path().join(name));
    std::fs::copy(&file, &copy).unwrap();
    std::fs::rename(&copy, &file).unwrap();
    let text = finding(&c, "restart_unsafe")["text"].to_string();
    assert!(text.contains("was replaced") && text.contains("mingle council add c"), "{text}");

    std::fs::rename(&file, &copy).unwrap();
    c.kill();
    let _c = Agent::start("c", &[&state[2][..], &["--bind", &c.gossip()]].concat());
    wait("c votes", || run(&["council", "add", "c", "--http", &a.http]).status.success());
    wait("all is well again", || is_well(&a));
}

#[test]
fn a_rejected_stranger_is_not_blamed_on_the_members_of_its_host() {
    const KEY: &str = "--encrypt=AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
    let strangers: [(&[&str], _); 2] =
        [(&[], "give the peer its key."), (&[KEY, "--cipher=xchacha20-poly1305"], "--cipher,")];
    for (flags, advice) in strangers {
        let [a, _b, c] = cluster([&[KEY], &[KEY], &[KEY]]);
        c.ask(&["leave"]);
        a.wait_for_state("c", "left");
        let _stranger = Agent::start("x", &[flags, &["--retry-join", &a.gossip()]].concat());
        let found = finding(&a, "peer_refused");
        assert_eq!(found["members"], serde_json::json!(["a"]));
        assert_eq!(found["fix_on"], serde_json::json!([]));
        let text = found["text"].as_str().unwrap();
        assert!(text.starts_with("The agent rejected"), "{text}");
        assert!(text.contains(advice) && !text.contains("Builder"), "{text}");
    }
}

#[test]
fn a_critical_node_check_of_a_member_without_services_is_known_everywhere() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let define = |check: &str| std::fs::write(&file, format!(r#"{{"check": {check}}}"#)).unwrap();
    define(r#"{"name": "disk", "ttl": "1h"}"#);
    let [a, b] = cluster([&[], &["--service-file", file.path().to_str().unwrap()]]);
    let found = finding(&a, "node_check_critical");
    assert_eq!(found["cause"], "A node check is critical on b: disk.");
    define(r#"{"name": "fan", "ttl": "1h", "status": "passing"}"#);
    b.ask(&["reload"]);
    wait("all is well", || is_well(&a));
}

/// Returns the findings of a full examination.
fn examine(agent: &Agent) -> Vec<Value> {
    let output = run(&["doctor", "--json", "--http", &agent.http]);
    let view: Value = serde_json::from_slice(&output.stdout).unwrap();
    view["findings"].as_array().unwrap().clone()
}

#[test]
fn the_use_of_a_key_is_added_up_over_agents_and_restarts_until_it_is_rotated() {
    const EIGHTH: u64 = 1 << 29;
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let start = |place: usize, flags: &[&str]| {
        let (name, state) = (["a", "b"][place], directories[place].path().to_str().unwrap());
        let keys = format!("{state}/keys.json");
        write_secret(keys.as_ref(), r#"["AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE="]"#);
        Agent::start(name, &[&["--keyring-file", &keys, "--state", state], flags].concat())
    };
    let key = mingle::Key::from_bytes(&[1; 32]).unwrap().fingerprint();
    let plant = |place: usize, probes: u64, other: u64| {
        let text =
            serde_json::json!({"keys": {format!("{key:08x}"): {"probes": probes, "other": other}}});
        let file = directories[place].path().join(["a.key-use", "b.key-use"][place]);
        std::fs::write(file, text.to_string()).unwrap();
    };
    let metrics = |agent: &Agent| agent.request("GET /metrics HTTP/1.1\r\nHost: localhost", "");

    plant(0, 4 * EIGHTH, 0);
    finding(&start(0, &[]), "key_wearing_out");
    let unlimited = start(0, &["--cipher=xchacha20-poly1305"]);
    assert!(is_well(&unlimited) && !metrics(&unlimited).contains("key_probe_messages"));
    drop(unlimited);

    plant(0, 2 * EIGHTH, EIGHTH);
    plant(1, EIGHTH, EIGHTH);
    let a = start(0, &[]);
    let b = start(1, &["--join", &a.gossip()]);
    a.wait_for_state("b", "alive");
    wait("the key is half used", || !is_well(&a));
    let [found] = &examine(&a)[..] else { panic!("there are other findings") };
    let text = found["text"].as_str().unwrap();
    for words in ["about 50 %", "mingle keys rotate", "xchacha20-poly1305"] {
        assert!(text.contains(words), "{text}");
    }
    a.ask(&["doctor", "--local"]);
    assert!(metrics(&b).contains(&format!("mingle_key_other_messages{{key=\"{key:08x}\"}} 5368")));
    a.ask(&["keys", "rotate"]);
    assert!(examine(&a).iter().all(|it| it["kind"] != "key_wearing_out"));
}

#[cfg(unix)]
#[test]
fn an_api_without_a_token_is_reported_if_another_agent_has_chosen_one() {
    const KEY: &str = "--encrypt=AQEBAQEBAQEBAQEBAQEBAQ==";
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    write_secret(path("token").as_ref(), "a-token-0123456789");
    let token = format!("--http-token-file={}", path("token"));
    let open = Agent::start("open", &[KEY]);
    let join = |name: &str, flags: &[&str]| {
        let socket = format!("unix:{}", path(name));
        let common = [KEY, "--join", &open.gossip(), "--http", &socket];
        let agent = Agent::start(name, &[&common, flags].concat());
        open.wait_for_state(name, "alive");
        agent
    };
    let _others = [
        join("socket", &[]),
        join("consul", &["--consul-api=127.0.0.1:0"]),
        join("rpc", &["--serf-rpc=127.0.0.1:0"]),
        join("rpc-key", &["--serf-rpc=127.0.0.1:0", "--serf-rpc-auth=secret"]),
    ];
    wait("all is well", || is_well(&open));

    let _secured = join("secured", &[&token, "--consul-api=127.0.0.1:0"]);
    let mut found = Vec::new();
    wait("only the open APIs are reported", || {
        found = examine(&open);
        !found.is_empty() && found.iter().all(|it| it["kind"] == "open_api")
    });
    let expected = [("consul", "(--consul-api)"), ("open", "(--http)"), ("rpc", "(--serf-rpc)")];
    assert_eq!(found.len(), expected.len(), "{found:?}");
    for (finding, (name, flag)) in found.iter().zip(expected) {
        assert_eq!(finding["fix_on"], serde_json::json!([name]));
        assert!(finding["cause"].as_str().unwrap().contains(flag), "{finding}");
    }
}

#[test]
fn a_program_that_is_no_agent_is_named_but_is_no_problem() {
    let a = Agent::start("a", &[]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let program = mingle::Cluster::builder("shop").bind("127.0.0.1:0").seeds([a.gossip()]);
    let _program = runtime.block_on(program.start()).unwrap();
    a.wait_for_state("shop", "alive");
    wait("all is well", || is_well(&a));
    let text = a.ask(&["doctor"]);
    assert!(text.starts_with("not examined: shop (it is not a mingle agent)\n"), "{text}");
}

#[cfg(unix)]
#[test]
fn a_bundle_has_all_agents_and_none_of_their_secrets() {
    const KEY: &str = "c2VjcmV0LWtleS0xMjM0NQ==";
    let folder = tempfile::tempdir().unwrap();
    let path = |name| folder.path().join(name).to_str().unwrap().to_owned();
    write_secret(path("token").as_ref(), "planted-token-0123456789");
    let a = Agent::start("a", &["--encrypt", KEY]);
    let flags = [
        &format!("--join={}", a.gossip()),
        &format!("--encrypt={KEY}"),
        &format!("--http-token-file={}", path("token")),
        "--tag=db=postgres://shop:planted-tag@db.example.org/shop",
        "--tag=cache=redis://cache.example.org/?password=planted-tag",
        "--serf-rpc=127.0.0.1:0",
        "--serf-rpc-auth=planted-rpc-key",
        "--on=user=PASSWORD=planted-variable echo planted-message >&2; false",
        "--service=web:1,http=http://user:planted-password@127.0.0.1:1/?key=planted-query",
        "--service=db:1,command=echo planted-output; false",
    ];
    let b = Agent::start("../b", &flags);
    a.wait_for_state("../b", "alive");
    a.ask(&["kv", "put", "planted-key", "planted-value"]);
    for _ in 0..3 {
        a.ask(&["event", "deploy", "planted-payload"]);
        b.wait_for_log("the handler has failed");
    }

    let output = run(&["doctor", "--bundle", &path("report.tar"), "--http", &a.http]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("of 2 of 2 members"), "{output:?}");
    let mut archive = tar::Archive::new(std::fs::File::open(path("report.tar")).unwrap());
    let (mut names, mut text) = (Vec::new(), String::new());
    for mut entry in archive.entries().unwrap().map(Result::unwrap) {
        names.push(entry.path().unwrap().to_str().unwrap().replace("mingle-report/", ""));
        entry.read_to_string(&mut text).unwrap();
    }
    let agents = ["agents/1-..%2Fb.json", "agents/2-a.json"];
    assert_eq!(names, [&["doctor.txt", "doctor.json", "members.json"][..], &agents].concat());
    for wanted in ["service_down", "http_token_file", "mingle_uptime_seconds", "\"joined\""] {
        assert!(text.contains(wanted), "{wanted}");
    }
    // The last one begins the base64 of each planted text.
    for secret in [&KEY[..20], "secret-key", "planted", "cGxhbnRl"] {
        assert_eq!(text.lines().find(|line| line.contains(secret)), None);
    }
    for (file, words) in [
        (path("no/report.tar"), "can't write"),
        (path("token"), "already exists"),
        (path("report.tar.gz"), "not compressed"),
    ] {
        let error = run_refused(&["doctor", "--bundle", &file, "--http", &a.http], 2);
        assert!(error.contains(words), "{error}");
    }
}
