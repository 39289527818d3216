//! The keys of all members.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use tempfile::TempDir;

use crate::process::{Agent, cluster, free, run, run_fine, run_refused, wait, write_secret};

struct Rings {
    _folder: TempDir,
    key: String,
    files: [String; 3],
}

impl Rings {
    fn new() -> Self {
        let (folder, key) = (tempfile::tempdir().unwrap(), run_fine(&["keygen"]).trim().to_owned());
        let files =
            ["a", "b", "c"].map(|name| folder.path().join(name).to_str().unwrap().to_owned());
        files.iter().for_each(|file| write_secret(file.as_ref(), &format!("[{key:?}]")));
        Self { _folder: folder, key, files }
    }

    fn start(&self) -> [Agent; 3] {
        let [a, b, c] = self.files.each_ref().map(|file| ["--keyring-file", file]);
        cluster([&a, &b, &c])
    }

    fn saved(&self) -> [Vec<String>; 3] {
        self.files
            .each_ref()
            .map(|file| serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap())
    }
}

fn failed(agent: &Agent, args: &[&str]) -> String {
    let output = run(&[args, &["--http", &agent.http]].concat());
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn a_rotation_completes_an_interrupted_one_and_stops_for_a_dead_member() {
    let rings = Rings::new();
    let [a, b, mut c] = rings.start();
    let halfway = run_fine(&["keygen"]);
    a.ask(&["keys", "install", halfway.trim(), "--everywhere"]);
    b.ask(&["keys", "use", halfway.trim()]);
    let steps = a.ask(&["keys", "rotate"]);
    let verbs = Vec::from_iter(steps.lines().filter_map(|line| line.split(' ').next()));
    assert_eq!(verbs[..4], ["installed", "switched", "removed", "removed"], "{steps}");
    let [new, of_b, of_c] = rings.saved();
    assert!(new.len() == 1 && new[0] != rings.key && new == of_b && new == of_c);
    assert!(!steps.contains(&new[0]));

    c.kill();
    a.wait_for_state("c", "dead");
    assert!(failed(&a, &["keys", "rotate"]).starts_with("c: it counts as dead"));
    assert_eq!(rings.saved()[0], new);
    assert!(a.ask(&["keys", "rotate", "--compromised"]).contains("c: locked out"));
    assert!(rings.saved()[1] != new && b.ask(&["event", "any"]).starts_with("2 of 3"));
}

#[test]
fn an_excluded_member_that_runs_gets_neither_the_new_key_nor_later_writes() {
    let rings = Rings::new();
    let [a, b, c] = rings.start();
    let has = |agent: &Agent, key| run(&["kv", "get", key, "--http", &agent.http]).status.success();
    a.ask(&["kv", "put", "before", "1"]);
    wait("c has the first write", || has(&c, "before"));
    let warned = a.ask(&["keys", "rotate", "--compromised"]);
    assert!(warned.contains("sent the new key to 3 members: a, b, c\n"), "{warned}");
    assert!(warned.contains("rotate again with --exclude"), "{warned}");
    let [_, _, old] = rings.saved();

    let steps = a.ask(&["keys", "rotate", "--exclude", "c"]);
    assert!(steps.contains("to 2 members: a, b\nexcluded and locked out: c\n"), "{steps}");
    assert!(steps.contains("only an unattended machine") && steps.contains("TLS"), "{steps}");
    a.ask(&["kv", "put", "after", "2"]);
    c.ask(&["kv", "put", "forged", "3"]);
    // c may still be listed as alive, and its sessions began under a key that it has.
    let again = a.ask(&["keys", "rotate", "--compromised"]);
    assert!(again.contains("to 2 members: a, b\n"), "{again}");
    wait("b has the second write", || has(&b, "after"));
    a.wait_for_state("c", "dead");
    assert!(!has(&c, "after") && !has(&a, "forged") && !has(&b, "forged"));
    let [new, of_b, of_c] = rings.saved();
    assert!(new.len() == 1 && new != old && new == of_b && of_c == old);
}

#[test]
fn an_excluded_member_does_not_stop_a_rotation_in_any_state() {
    let rings = Rings::new();
    let [a, mut b, c, mut d] = cluster([
        &["--keyring-file", &rings.files[0]],
        &["--keyring-file", &rings.files[1]],
        &["--keyring-file", &rings.files[2]],
        &["--encrypt", &rings.key],
    ]);
    b.kill();
    a.wait_for_state("b", "dead");
    d.ask(&["leave"]);
    d.exit_code();
    a.wait_for_state("d", "left");
    c.pause();
    let exclude = ["--exclude", "b", "--exclude", "c", "--exclude", "d"];
    let steps = a.ask(&[&["keys", "rotate", "--json"], &exclude[..]].concat());
    let result: serde_json::Value = serde_json::from_str(steps.lines().last().unwrap()).unwrap();
    let lists = ["recipients", "missing", "left"].map(|field| result[field].to_string());
    assert_eq!(lists, [r#"["a"]"#, "[]", "[]"]);
}

#[test]
fn a_rotation_changes_nothing_if_it_cannot_exclude_a_name() {
    let rings = Rings::new();
    let [a, _b, _c] = rings.start();
    for (name, why) in [("C", "C: no member has this name"), ("a", "a: it runs the rotation")] {
        let output =
            failed(&a, &["keys", "rotate", "--compromised", "--exclude", "b", "--exclude", name]);
        assert!(output.starts_with(why) && output.contains("no key has changed"), "{output}");
    }
    assert_eq!(rings.saved(), [[&*rings.key]; 3]);
}

#[test]
fn a_rotation_changes_nothing_if_a_member_could_not_save_the_key() {
    let rings = Rings::new();
    let [a, _b] = cluster([&["--keyring-file", &rings.files[0]], &["--encrypt", &rings.key]]);
    assert!(failed(&a, &["keys", "rotate"]).starts_with("b: a restart would undo"));
    assert_eq!(rings.saved()[0], [&*rings.key]);
    let plain = Agent::start("plain", &[]);
    assert!(
        run_refused(&["keys", "rotate", "--http", &plain.http], 1).contains("encryption is off")
    );
}

#[test]
fn a_failed_rotation_takes_its_key_back_and_a_later_one_removes_many() {
    let rings = Rings::new();
    let [a, _b, _c] = rings.start();
    let file = std::fs::read_to_string(&rings.files[2]).unwrap();
    write_secret(rings.files[2].as_ref(), &format!("[{:?}]", run_fine(&["keygen"]).trim()));
    assert!(failed(&a, &["keys", "rotate"]).contains("has other keys than the agent"));
    write_secret(rings.files[2].as_ref(), &file);
    assert_eq!(rings.saved(), [[&*rings.key]; 3]);
    for _ in 0..30 {
        a.ask(&["keys", "install", run_fine(&["keygen"]).trim()]);
    }
    a.ask(&["keys", "rotate"]);
    assert_eq!(rings.saved().map(|keys| keys.len()), [1; 3]);
}

#[test]
fn a_rotation_stops_when_its_client_has_gone() {
    let rings = Rings::new();
    let [a, _b, c] = rings.start();
    c.pause();
    let mut client = TcpStream::connect(&a.http).unwrap();
    let body = r#"{"compromised": true}"#;
    let head = "POST /v1/cluster/keys/rotate HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json";
    write!(client, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    client.read_exact(&mut [0]).unwrap();
    drop(client);
    a.wait_for_log("the client disconnected");
    assert_eq!(rings.saved(), [[&*rings.key]; 3]);
}

#[test]
fn a_member_that_was_locked_out_comes_back_with_a_copy_of_a_keyring_file() {
    let rings = Rings::new();
    let [a, _b, c] = rings.start();
    c.pause();
    a.wait_for_state("c", "dead");
    a.ask(&["keys", "rotate", "--compromised"]);
    c.signal("-CONT");
    std::fs::copy(&rings.files[0], &rings.files[2]).unwrap();
    c.ask(&["reload"]);
    a.wait_for_state("c", "alive");
}

#[test]
fn a_change_that_would_cut_members_off_is_refused_everywhere_and_warned_about_in_a_script() {
    let rings = Rings::new();
    let [a, _b, _c] = rings.start();
    let new = run_fine(&["keygen"]).trim().to_owned();
    a.ask(&["keys", "install", &new]);
    assert!(a.ask(&["keys", "list", "--everywhere"]).contains("on 1 of 3 members, encrypts on 0"));
    assert!(
        failed(&a, &["keys", "use", &new, "--everywhere"])
            .contains("\"b\", \"c\" may lack this key")
    );
    assert!(
        failed(&a, &["keys", "remove", &rings.key, "--everywhere"]).contains("may still encrypt")
    );
    assert_eq!(rings.saved().map(|keys| keys[0] == rings.key), [true; 3]);
    let output = run(&["keys", "use", &new, "--http", &a.http]);
    assert!(
        output.status.success() && format!("{output:?}").contains("can lock members out"),
        "{output:?}"
    );
}

#[test]
fn queries_about_keys_need_the_scope_admin() {
    let (folder, token) = (tempfile::tempdir().unwrap(), "w".repeat(16));
    let file = folder.path().join("tokens");
    write_secret(&file, &format!("write {token}\n"));
    let agent = Agent::start("a", &["--http-token-file", file.to_str().unwrap()]);
    let head = format!(
        "POST /v1/queries HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nAuthorization: Bearer {token}"
    );
    for (name, status) in [("load", "200"), ("_serf_list-keys", "403")] {
        assert_eq!(&agent.request(&head, &format!("{{\"name\": {name:?}}}"))[9..12], status);
    }
}

/// The commands that speak for all members.
const FOR_ALL: [&[&str]; 5] = [
    &["keys", "rotate"],
    &["keys", "list", "--everywhere"],
    &["event", "--all", "e"],
    &["query", "--all", "q"],
    &["reachability"],
];

fn assert_missing(agent: &Agent, text: &str) {
    for command in FOR_ALL {
        let output = failed(agent, command);
        assert!(output.contains(text), "{command:?}: {output}");
    }
}

#[test]
fn a_dead_member_outlasts_restarts_without_state_until_it_is_removed() {
    let rings = Rings::new();
    let [mut a, mut b, mut c] = rings.start();
    c.kill();
    b.wait_for_state("c", "dead");
    let restart = |agent: &mut Agent, name, file, seed: &Agent| {
        agent.ask(&["leave"]);
        agent.exit_code();
        *agent = Agent::start(name, &["--keyring-file", file, "--join", &seed.gossip()]);
        assert_missing(agent, "c: ");
    };
    restart(&mut a, "a", &rings.files[0], &b);
    restart(&mut b, "b", &rings.files[1], &a);
    a.ask(&["force-leave", "c"]);
    assert!(b.ask(&["keys", "rotate"]).contains("on 2 members"));
}

#[test]
fn an_agent_that_is_alone_does_not_speak_for_its_cluster() {
    let (rings, state) = (Rings::new(), tempfile::tempdir().unwrap());
    let flags = ["--keyring-file", &rings.files[0], "--state", state.path().to_str().unwrap()];
    let mut a =
        Agent::start("a", &[&flags[..], &["--retry-join", &free()[0].to_string()]].concat());
    assert_missing(&a, "has not joined");
    assert!(failed(&a, &["council", "init", "a"]).contains("has not joined"));
    Agent::start("b", &["--keyring-file", &rings.files[1], "--join", &a.gossip()]).kill();
    a.wait_for_state("b", "dead");
    let restart = |a: &mut Agent| {
        a.signal("-TERM");
        a.exit_code();
        *a = Agent::start("a", &flags);
    };
    restart(&mut a);
    assert_missing(&a, "b: ");
    assert!(failed(&a, &["why", "b"]).contains("belongs to the cluster"));
    assert!(failed(&a, &["council", "init", "a"]).contains(r#"may already have a council: ["b"]"#));
    assert_eq!(rings.saved()[0], [&*rings.key]);
    a.ask(&["force-leave", "b"]);
    restart(&mut a);
    a.ask(&["keys", "rotate"]);
}

#[test]
fn a_dead_ephemeral_member_needs_no_force_leave() {
    let rings = Rings::new();
    let [a, mut b] = cluster([
        &["--keyring-file", &rings.files[0]],
        &["--keyring-file", &rings.files[1], "--ephemeral", "1h"],
    ]);
    b.kill();
    a.wait_for_state("b", "dead");
    for args in [&["keys", "rotate"][..], &["reachability"]] {
        let output = failed(&a, args);
        assert!(output.contains("grace period") && !output.contains("force-leave"), "{output}");
    }
}

#[test]
fn an_expired_member_blocks_nothing_and_says_why_it_is_locked_out() {
    let (rings, state) = (Rings::new(), tempfile::tempdir().unwrap());
    let [a, _b, c] = cluster([
        &["--keyring-file", &rings.files[0], "--state", state.path().to_str().unwrap()],
        &["--keyring-file", &rings.files[1]],
        &["--keyring-file", &rings.files[2], "--ephemeral", "1s"],
    ]);
    assert!(a.ask(&["members", "--name", "c", "--json"]).contains(r#""grace_period_ms": 1000"#));
    assert!(failed(&a, &["council", "init", "c"]).contains("\"c\" is ephemeral"));
    c.signal("-STOP");
    wait("c has expired on all agents", || {
        !String::from_utf8(run(&["doctor", "--http", &a.http]).stdout)
            .unwrap()
            .contains("member_dead")
            && a.state_of("c").is_none()
    });
    assert!(a.ask(&["why", "c"]).contains("was ephemeral"));
    a.ask(&["event", "--all", "e"]);
    a.ask(&["reachability"]);
    a.ask(&["council", "init", "a"]);
    assert!(a.ask(&["keys", "rotate"]).contains("skipped 1 expired ephemeral member (c)"));

    c.signal("-CONT");
    wait("c says why", || c.ask(&["info"]).contains("missed a key rotation"));
    assert!(!a.ask(&["info"]).contains("missed a key rotation"));
    std::fs::copy(&rings.files[0], &rings.files[2]).unwrap();
    c.ask(&["reload"]);
    a.wait_for_state("c", "alive");
    wait("c is content", || !c.ask(&["info"]).contains("missed a key rotation"));
}

#[test]
fn a_reload_keeps_the_working_keys_if_all_files_are_stale() {
    let rings = Rings::new();
    let [a, _b, c] = rings.start();
    a.ask(&["keys", "rotate"]);
    let [current, ..] = rings.saved();
    rings.files.iter().for_each(|file| write_secret(file.as_ref(), &format!("[{:?}]", rings.key)));
    let error = failed(&c, &["reload"]);
    assert!(error.contains("are outdated") && error.contains("from a, b;"), "{error}");
    assert!(c.ask(&["event", "hello"]).contains('3'));

    // The manual's way to get the keys back when no copy is left.
    std::fs::remove_file(&rings.files[2]).unwrap();
    c.ask(&["keys", "use", &c.ask(&["keys", "list"])[..8]]);
    assert_eq!(rings.saved()[2], current);
    assert_eq!(c.ask(&["reload"]), "nothing has changed\n");
}

#[test]
fn a_stolen_key_is_replaced_by_reloads_once_all_members_have_the_file() {
    let rings = Rings::new();
    let agents = rings.start();
    let new = format!("[{:?}]", run_fine(&["keygen"]).trim());
    rings.files[..2].iter().for_each(|file| write_secret(file.as_ref(), &new));
    let error = failed(&agents[0], &["reload"]);
    assert!(error.contains("from c;") && error.contains("on all members"), "{error}");
    write_secret(rings.files[2].as_ref(), &new);
    for agent in &agents {
        assert!(agent.ask(&["reload"]).starts_with("keys: "));
    }
    for agent in &agents {
        ["a", "b", "c"].iter().for_each(|name| agent.wait_for_state(name, "alive"));
    }
}

#[test]
fn a_member_that_has_locked_itself_out_can_reload_its_former_key() {
    let rings = Rings::new();
    let [a, _b, c] = rings.start();
    let new = run_fine(&["keygen"]);
    for (step, key) in [("install", new.trim()), ("use", new.trim()), ("remove", &rings.key)] {
        c.ask(&["keys", step, key]);
    }
    a.wait_for_state("c", "dead");
    std::fs::copy(&rings.files[0], &rings.files[2]).unwrap();
    c.ask(&["reload"]);
    a.wait_for_state("c", "alive");
}
