//! Services: their checks, their commands, and the handlers that follow them.

mod checks;
mod consul;
mod dns;
mod metrics;
mod restart;
mod resume;
mod zones;

use std::fs;
use std::process::Stdio;

use serde_json::{Value, json};

use crate::process::{Agent, DEADLINE, free, lines, mingle, run, run_refused, wait};

fn json(agent: &Agent, args: &[&str]) -> Value {
    let output = run(&[args, &["--json", "--http", &agent.http]].concat());
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

/// Returns `MEMBER/ID=STATUS` for each instance of a service.
fn statuses(agent: &Agent, name: &str) -> String {
    let all = json(agent, &["services", name]);
    let text =
        |it: &Value| format!("{}/{}={}", it["member"], it["id"], it["status"]).replace('"', "");
    Vec::from_iter(all.as_array().into_iter().flatten().map(text)).join(" ")
}

fn until(agent: &Agent, name: &str, expected: &str) {
    wait(&format!("{name} is {expected}"), || statuses(agent, name) == expected);
}

fn refused(agent: &Agent, args: &[&str], code: i32) -> String {
    run_refused(&[args, &["--http", &agent.http]].concat(), code)
}

fn get(agent: &Agent, path: &str) -> String {
    agent.request(&format!("GET {path} HTTP/1.1\r\nHost: localhost"), "")
}

#[test]
fn services_from_requests_and_draining_survive_a_restart_and_a_reload() {
    let folder = tempfile::tempdir().unwrap();
    let (file, state) = (folder.path().join("mingle.toml"), folder.path().join("state"));
    let consul = folder.path().join("consul.d");
    fs::create_dir(&consul).unwrap();
    fs::write(&file, "\u{feff}[[service]]\r\nname = \"DB\"\r\nport = 5432\r\nchecks = []\r\n")
        .unwrap();
    let [file_flag, state_flag, consul_flag] =
        [&file, &state, &consul].map(|it| it.to_str().unwrap());
    let flags = ["--config", file_flag, "--state", state_flag, "--service-file", consul_flag];
    let mut agent = Agent::start("a", &flags);
    agent.ask(&["services", "add", "web:80,check=none,tag=v1"]);
    agent.ask(&["services", "add", "web:81,check=none,id=gone"]);
    agent.ask(&["services", "remove", "gone"]);
    assert!(agent.ask(&["services", "drain", "DB"]).contains("is draining"));
    assert!(refused(&agent, &["services", "remove", "DB"], 1).contains("agent's settings"));
    assert!(refused(&agent, &["services", "add", "x:1,command=true"], 2).contains("cannot make"));
    assert!(refused(&agent, &["services", "drain", "x"], 1).contains("mingle services own"));
    agent.kill();

    let agent = Agent::start("a", &flags);
    assert_eq!(
        [statuses(&agent, "web"), statuses(&agent, "db")],
        ["a/web=passing", "a/db=draining"]
    );
    fs::write(&file, "service = [\"cache:1,check=none\"]").unwrap();
    assert!(agent.ask(&["reload"]).contains("service"));
    fs::write(consul.join("mail.json"), r#"{"service": {"name": "mail"}}"#).unwrap();
    assert!(agent.ask(&["reload"]).contains("service_file"));
    let names = Vec::from_iter(
        json(&agent, &["services"]).as_array().unwrap().iter().map(|it| it["name"].clone()),
    );
    assert_eq!(names, ["cache", "mail", "web"]);

    // A removal would fail if the agent saved a file meanwhile.
    fs::rename(&state, folder.path().join("removed")).unwrap();
    fs::write(&state, "").unwrap();
    assert!(
        refused(&agent, &["services", "drain", "web"], 1).contains("a restart would undo them")
    );
    assert_eq!(statuses(&agent, "web"), "a/web=draining");
    assert!(agent.ask(&["info"]).contains("a.services"));
    let unsaved = |agent: &Agent| {
        let own = json(agent, &["services", "own"]);
        let unsaved = own.as_array().unwrap().iter().filter(|it| it["saved"] == false);
        Vec::from_iter(unsaved.map(|it| it["id"].clone()))
    };
    assert_eq!(unsaved(&agent), ["web"]);
    fs::remove_file(&state).unwrap();
    fs::create_dir(&state).unwrap();
    wait("the change is saved", || unsaved(&agent).is_empty());
    assert!(state.join("a.services").exists());

    fs::rename(&state, folder.path().join("removed again")).unwrap();
    refused(&agent, &["services", "remove", "web"], 1);
    refused(&agent, &["services", "drain", "mail"], 1);
    agent.signal("-TERM");
    let lost = agent.wait_for_log("the last changes of these services are lost");
    assert!(lost.contains("mail web"), "{lost}");
}

#[test]
fn commands_warn_of_what_they_replace_and_of_what_a_restart_undoes() {
    let agent = Agent::start("a", &["--service", "web:80,check=none,id=Web-A"]);
    let warnings = |args: &[&str]| {
        let output = run(&[&["services"], args, &["--http", &agent.http]].concat());
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    assert!(warnings(&["drain", "web-a"]).contains("no --state"));
    assert_eq!(warnings(&["resume", "Web-A"]), "");
    for _ in 0..2 {
        assert!(!warnings(&["add", "db:1"]).contains("replaces"));
    }
    assert!(warnings(&["add", "db:2"]).contains("this replaces db at 127.0.0.1:1"));
}

#[test]
fn a_damaged_file_of_services_stops_the_start() {
    let folder = tempfile::tempdir().unwrap();
    let command = json!({"name": "a", "port": 1, "checks": [{"command": "true"}]});
    for (content, expected) in [
        ("{".to_owned(), "can't be restored"),
        (json!({"version": 2, "services": [], "drained": []}).to_string(), "a newer version"),
        (json!({"version": 1, "services": [command], "drained": []}).to_string(), "run a command"),
    ] {
        fs::write(folder.path().join("a.services"), content).unwrap();
        let line = ["agent", "--name", "a", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"];
        let output = run(&[&line[..], &["--state", folder.path().to_str().unwrap()]].concat());
        assert_eq!(output.status.code(), Some(2));
        assert!(String::from_utf8_lossy(&output.stderr).contains(expected), "{output:?}");
    }
}

#[test]
fn a_handler_gets_the_healthy_instances_only_after_the_join_and_again_if_it_fails() {
    let (folder, [seed, _]) = (tempfile::tempdir().unwrap(), free());
    let (seed, at) = (seed.to_string(), folder.path().display());
    let handler =
        format!("service:WEB=cd {at}; (cat; echo $MINGLE_SERVICE_NAME) >> runs; ! rm fail");
    let other = format!("member-update=touch {at}/updated");
    let proxy = Agent::start("proxy", &["--retry-join", &seed, "--on", &handler, "--on", &other]);
    assert!(refused(&proxy, &["services"], 1).contains("has responded yet"));
    assert!(get(&proxy, "/v1/targets").starts_with("HTTP/1.1 503"));
    fs::write(folder.path().join("fail"), "").unwrap();
    let mut web = Agent::start(
        r"w\1",
        &["--bind", &seed, "--service", "web:80,check=none,weight=3,tag=a,meta.b-c=d"],
    );
    let line = "127.0.0.77:80\t3\tw\\\\1\tweb\ta\nweb\n";
    let runs = || fs::read_to_string(folder.path().join("runs")).unwrap_or_default();
    wait("it runs, fails and runs again", || runs().ends_with(&line.repeat(2)));
    let targets = get(&proxy, "/v1/targets?service=web");
    assert!(
        targets.contains(r#""127.0.0.77:80""#)
            && targets.contains(r#""__meta_mingle_meta_b_c": "d""#)
    );

    let before = runs();
    web.ask(&["services", "add", "db:1,check=none"]);
    until(&proxy, "db", r"w\\1/db=passing");
    web.kill();
    wait("it runs without instances", || runs() != before);
    assert_eq!(runs(), before + "web\n");
    assert!(proxy.ask(&["why", "web"]).contains("is critical: its member is dead"));
    assert!(!folder.path().join("updated").exists());
    assert!(!proxy.ask(&["members", "--json"]).contains("svc"));
}

#[test]
fn an_agent_that_is_cut_off_keeps_the_last_instances_and_says_so() {
    let here = Agent::start("a", &[]);
    let flags = ["--join", &here.gossip(), "--service", "web:80,check=none"];
    let others = ["b", "c"].map(|name| Agent::start(name, &flags));
    until(&here, "web", "b/web=passing c/web=passing");
    others.iter().for_each(Agent::pause);
    ["b", "c"].iter().for_each(|name| here.wait_for_state(name, "dead"));
    here.wait_for_log("this node is partitioned");
    assert_eq!(statuses(&here, "web"), "b/web=passing c/web=passing");
    assert!(here.ask(&["services", "web"]).contains("This agent is partitioned"));
    assert!(here.ask(&["info"]).contains("partitioned from 2 members"));
    here.ask(&["services", "add", "db:80,check=none"]);
    until(&here, "db", "a/db=passing");
    assert!(refused(&here, &["owner", "db", "key"], 1).contains("partitioned"));
    assert!(get(&here, "/metrics").contains("\nmingle_services_cut_off 1\n"));
    others[0].signal("-CONT");
    until(&here, "web", "b/web=passing c/web=critical");
}

#[test]
fn a_watch_prints_each_new_list_and_ends_with_the_agent() {
    let agent = Agent::start("a", &[]);
    let line = ["services", "web", "--healthy", "--watch", "--json", "--http", &agent.http];
    let mut watch = mingle(&line).stdout(Stdio::piped()).spawn().unwrap();
    let lines = lines(watch.stdout.take().unwrap());
    let next =
        || serde_json::from_str::<Vec<Value>>(&lines.recv_timeout(DEADLINE).unwrap()).unwrap();
    assert_eq!(next().len(), 0);
    for service in ["db:1,check=none", "web:1,ttl=1h,id=sick", "web:2,check=none"] {
        agent.ask(&["services", "add", service]);
    }
    assert_eq!(next()[0]["address"], "127.0.0.1:2");
    agent.ask(&["leave"]);
    assert!(watch.wait().unwrap().success());
}

#[test]
fn an_agent_that_only_remembers_members_lists_no_services_until_it_has_found_them() {
    let folder = tempfile::tempdir().unwrap();
    let state = ["--state", folder.path().to_str().unwrap()];
    let mut first = Agent::start("a", &state);
    let other = Agent::start("b", &["--join", &first.gossip(), "--service", "web:80,check=none"]);
    until(&first, "web", "b/web=passing");
    first.ask(&["leave"]);
    first.exit_code();
    other.pause();
    let again = Agent::start("a", &state);
    assert!(refused(&again, &["services"], 1).contains("still looking for other members"));
    other.signal("-CONT");
    until(&again, "web", "b/web=passing");
}
