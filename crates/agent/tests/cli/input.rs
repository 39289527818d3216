//! Invalid input is refused with one sentence and the right exit code, and the agent does not
//! start.

use std::net::{TcpListener, UdpSocket};
use std::process::{Command, Output};

use crate::process::{
    Agent, free, mingle, run, run_fine, run_refused, set_mode, wait, write_secret,
};

/// Checks that the agent refuses these arguments with exit code 2, because they can never work. The
/// error must contain `expected`.
fn refused(args: &[&str], expected: &str) {
    refused_with(2, args, expected);
}

/// Checks the same with exit code 1, because the arguments may work later.
fn refused_now(args: &[&str], expected: &str) {
    refused_with(1, args, expected);
}

fn refused_with(code: i32, args: &[&str], expected: &str) {
    let [bind, http] = free();
    let (bind_text, http_text) = (bind.to_string(), http.to_string());
    let mut all = vec!["agent"];
    all.extend(args);
    for (flag, address) in [("--bind", &bind_text), ("--http", &http_text)] {
        if !args.contains(&flag) {
            all.extend([flag, address]);
        }
    }
    let sentence = run_refused(&all, code);
    assert!(sentence.contains(expected), "{args:?}: {sentence}");
    for address in [bind, http] {
        TcpListener::bind(address).expect("the agent still listens");
    }
    UdpSocket::bind(bind).expect("the agent still has its socket");
}

#[test]
fn names_are_bounded_and_printable() {
    refused(&["--name", &"n".repeat(1000)], "has 1000 bytes; use at most 255");
    refused(&["--name", "a\u{1b}[2J"], "use printable characters");
    refused(&["--name", ""], "is empty");
}

#[test]
fn invalid_keys_are_refused_but_not_printed() {
    let fifteen = "AAAAAAAAAAAAAAAAAAAA";
    refused(&["--encrypt", fifteen], "has 15 bytes instead of 16, 24 or 32");
    refused(&["--encrypt", "no key"], "mingle keygen");
    assert!(!run_refused(&["agent", "--encrypt", fifteen], 2).contains(fifteen));
}

const KEY: &str = "q2ph7Vv0/9x1cQ+9n3N3mJb0cQGm1o2tB1l5e8Jw0yQ=";

#[track_caller]
fn expect_unrepeated(output: &Output, what: &str) {
    let told = [&output.stdout[..], &output.stderr].concat();
    let told = String::from_utf8_lossy(&told);
    assert_ne!(output.status.code(), Some(0), "{what}: {told}");
    assert!(!told.contains(&KEY[..20]), "{what}: {told}");
}

#[test]
fn a_key_in_the_wrong_place_is_not_printed() {
    let table: [&[&str]; 18] = [
        &[KEY],
        &["agent", KEY],
        &["agent", "--bind", KEY],
        &["agent", "--advertise", KEY],
        &["agent", "--http", KEY],
        &["agent", "--join", KEY],
        &["agent", "--profile", KEY],
        &["agent", "--record-size", KEY],
        &["agent", "--probe-interval", KEY],
        &["agent", "--keyring-file", KEY],
        &["agent", "--http-token-file", KEY],
        &["agent", "--config", KEY],
        &["config", "check", KEY],
        &["keygen", KEY],
        &["keys", KEY],
        &["man", KEY],
        &["members", "--state", KEY],
        &["members", "--http", KEY],
    ];
    for args in table {
        expect_unrepeated(&run(args), &format!("{args:?}"));
    }
    let variable = mingle(&["agent"]).env("MINGLE_BIND", KEY).output().unwrap();
    expect_unrepeated(&variable, "MINGLE_BIND");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), format!("bind = \"{KEY}\"\n")).unwrap();
    expect_unrepeated(&run(&["config", "check", file.path().to_str().unwrap()]), "bind in a file");
    let agent = Agent::start("a", &[]);
    for command in ["why", "join", "force-leave"] {
        expect_unrepeated(&run(&[command, KEY, "--http", &agent.http]), command);
    }
    expect_unrepeated(&run(&["join", "--json", KEY, "--http", &agent.http]), "join --json");
}

#[test]
fn invalid_keyring_files_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("keys.json");
    let path = file.to_str().unwrap();
    refused(&["--keyring-file", path], "can't be read: there is no such file");
    run_fine(&["keygen", "--keyring-file", path]);
    let again = run_refused(&["keygen", "--keyring-file", path], 2);
    assert!(again.contains("already exists"), "{again}");
    set_mode(&file, 0o644);
    refused(&["--keyring-file", path], "is world-readable");
    write_secret(&file, "[\"AAAAAAAAAAAAAAAAAAAAAA==\", \"AAAA\"]");
    refused(&["--keyring-file", path], "entry 2 that has 3 bytes");
    write_secret(&file, "{}");
    refused(&["--keyring-file", path], "JSON array");
}

#[test]
fn named_pipes_are_refused_instead_of_read() {
    let folder = tempfile::tempdir().unwrap();
    let pipe = folder.path().join("a.state");
    let path = pipe.to_str().unwrap();
    assert!(Command::new("mkfifo").args(["-m", "600", path]).status().unwrap().success());
    for flag in ["--config", "--keyring-file", "--http-token-file"] {
        refused(&[flag, path], "can't be read: it is not a regular file");
    }
    let certificate = ["--http-tls-cert", path, "--http-tls-key", path];
    refused(&certificate, "can't be read: it is not a regular file");
    refused(&["--name", "a", "--state", folder.path().to_str().unwrap()], "is not a regular file");
}

#[test]
fn invalid_timing_is_refused_with_a_valid_range() {
    let above = ["--probe-interval", "100ms", "--probe-timeout", "200ms"];
    refused(&above, "probe_timeout 200ms is above probe_interval 100ms; set it below");
    refused(&["--probe-interval", "100ms"], "probe_timeout 500ms is above probe_interval 100ms");
    refused(&["--gossip-interval", "0s"], "gossip_interval");
    refused(&["--suspicion-mult", "0"], "suspicion_mult is 0; set it between 1 and 100");
}

#[test]
fn labels_and_tags_are_bounded() {
    refused(&["--label", &"l".repeat(300)], "has 300 bytes; use at most 255");
    refused(&["--tag", &format!("t={}", "x".repeat(600))], "at most 512 fit");
    refused(&["--tag", "role"], "--tag role=web");
    refused(&["--tag", "a=1", "--tag", "a=2"], "given twice");
    refused(&["--meta", "00"], "--delegate none");
    refused(&["--delegate", "none", "--tag", "a=1"], "--meta");
    refused(&["--delegate", "none", "--meta", "0"], "two digits");
    refused(&["--delegate", "none", "--meta", &"00".repeat(513)], "at most 512 fit");
}

#[test]
fn an_address_in_use_is_refused_with_a_free_one() {
    let a = Agent::start("a", &[]);
    refused_now(
        &["--bind", &a.gossip()],
        "choose another port, for example with --bind 127.0.0.1:",
    );
    refused_now(&["--http", &a.http], "choose another port, for example with --http 127.0.0.1:");
}

#[test]
fn addresses_that_cannot_be_bound_or_advertised_are_refused() {
    refused(&["--bind", "localhost:7946"], "has a host name where an IP is needed");
    refused_now(&["--bind", "192.0.2.1:7946"], "bind an address of this machine");
    refused(&["--advertise", "example.org"], "10.0.0.1:7946");
    refused(&["--advertise", "0.0.0.0:7946"], "give a specific IP");
    refused(&["--http", "0.0.0.0:8080"], "use --http 127.0.0.1:8080");
    refused(&["--http", "example.org:80"], "write an IP and a port");
    run_refused(&["members", "--http", "10.0.0.1:7374"], 2);
}

#[test]
fn an_agent_does_not_start_if_no_join_address_resolves() {
    let a = Agent::start("a", &[]);
    let gossip = a.gossip();
    refused_now(&["--name", "b", "--join", "nosuch.invalid"], "nosuch.invalid");
    refused(
        &["--name", "b", "--join", &gossip, "--join", "host:port:x"],
        "\"host:port:x\" has no IP",
    );
    refused(&["--name", "b", "--retry-join", ""], "--retry-join \"\" is empty");
    assert_eq!(a.state_of("b"), None);
    // One address that answers is enough.
    let c = Agent::start("c", &["--join", "nosuch.invalid", "--join", &gossip]);
    assert!(c.wait_for_log("can't join some addresses").contains("nosuch.invalid"));
    a.wait_for_state("c", "alive");
}

#[cfg(unix)]
#[test]
fn a_name_in_use_is_reported_and_stays_with_its_owner() {
    let a = Agent::start("a", &[]);
    let gossip = a.gossip();
    refused_now(
        &["--name", "a", "--log-level", "error", "--join", &gossip],
        "is named \"a\" too; give one of the two",
    );
    let b = Agent::start("b", &["--join", &gossip]);
    let mut other = Agent::start("b", &["--join", &gossip]);
    wait("both are warned", || {
        let is_warned = |agent: &Agent| agent.ask(&["info"]).contains("has the same name, so");
        is_warned(&b) && is_warned(&other)
    });
    wait("a third agent warns of both", || {
        let info = a.ask(&["info"]);
        info.contains("Two nodes claimed the same name") && info.contains("\"b\" (127.0.0.1:")
    });
    let is_ready =
        |agent: &Agent| run(&["info", "--ready", "--http", &agent.http]).status.success();
    assert!(is_ready(&b) && !is_ready(&other));
    other.signal("-TERM");
    assert!(other.wait_for_log("no graceful leave was").contains("other members know"));
    assert_eq!(other.exit_code(), Some(0));
    assert!(!a.ask(&["why", "b"]).contains("left: "));
    assert_eq!(a.state_of("b").as_deref(), Some("alive"));
}

#[test]
fn wrong_usage_exits_with_2() {
    let key = "AAAAAAAAAAAAAAAAAAAAAA==";
    let table: [&[&str]; 7] = [
        &[],
        &["query", "load", "--node", ""],
        &["nothing"],
        &["agent", "--profile", "moon"],
        &["agent", "--encrypt", key, "--keyring-file", "keys.json"],
        &["join"],
        &["members", "--state", "asleep"],
    ];
    for args in table {
        let output = run(args);
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{args:?}: {stderr}");
        assert!(!stderr.contains("panicked"), "{args:?}: {stderr}");
        assert!(!stderr.contains(key), "{args:?}: {stderr}");
    }
}

#[test]
fn input_that_the_agent_refuses_exits_with_2() {
    let agent = Agent::start("a", &["--encrypt", KEY]);
    let (long, tag) = ("n".repeat(300), format!("t={}", "x".repeat(600)));
    let table: [&[&str]; 14] = [
        &["tags", "--delete", "role=web"],
        &["tags", "--delete", ""],
        &["keys", "install", "garbage"],
        &["keys", "use", "garbage"],
        &["keys", "remove", ""],
        &["tags", "--set", &tag],
        &["members", "--tag", "role"],
        &["members", "--name", "("],
        &["members", "--watch", "--name", "("],
        &["event", &long],
        &["event", "a\nb"],
        &["query", &long],
        &["query", "load", "--tag", "role=("],
        &["join", "host:port:x", ""],
    ];
    for args in table {
        run_refused(&[args, &["--http", &agent.http]].concat(), 2);
    }
    // These may succeed later.
    for command in ["use", "remove", "rm", "del", "delete"] {
        run_refused(&["keys", command, "0123ABCD", "--http", &agent.http], 1);
    }
    run_refused(&["join", "host:port:x", "127.0.0.1:1", "--http", &agent.http], 1);
    assert_eq!(agent.ask(&["keys", "ls"]).lines().count(), 1);
}

#[cfg(unix)]
#[test]
fn a_value_that_begins_with_a_dash_is_a_value() {
    let agent = Agent::start("-host", &["--tag", "-h=-x", "--on", "query=cat"]);
    let values = ["-host=db1", "-Xmx512m", "-----BEGIN CERTIFICATE-----", "--force", "-1", "-V"];
    for value in values {
        assert_eq!(
            agent.ask(&["query", "q", value, "--node", "-host"]),
            format!("-host: {value}\n")
        );
        assert_eq!(agent.ask(&["event", "e", value]), "1 member has the event\n");
        assert!(agent.ask(&["why", "-host"]).contains(&format!("\"e\" with {value:?}")), "{value}");
    }
    let quoted = run_fine(&["query", "--http", &agent.http, "--", "-q", "--help"]);
    assert_eq!(quoted, "-host: --help\n");
    agent.ask(&["tags", "--set", "-help=1", "--set", "-old=1"]);
    assert_eq!(agent.ask(&["tags", "--delete", "-old"]), "-h=-x\n-help=1\n");
    assert!(agent.ask(&["members", "--name", "-host", "--tag", "-h=-x"]).contains("-host"));
    assert!(run_refused(&["force-leave", "-host", "--http", &agent.http], 1).contains("is alive"));
}

#[test]
fn a_word_that_may_be_a_flag_never_passes_for_success() {
    let table: [(&[&str], &str); 9] = [
        (&["event", "deploy", "-h"], "write -- before it"),
        (&["query", "load", "--help"], "write -- before it"),
        (&["event", "deploy", "-hh"], "is not a flag"),
        (&["event", "-host"], "is not a flag"),
        (&["join", "-host"], "is not a flag"),
        (&["-Version"], "is not a flag"),
        (&["event", "deploy", "--al"], "did you mean --all?"),
        (&["query", "load", "-node=b"], "did you mean --node?"),
        (&["why", "--jsno"], "did you mean --json?"),
    ];
    for (args, expected) in table {
        let sentence = run_refused(args, 2);
        assert!(sentence.contains(expected), "{args:?}: {sentence}");
    }
    for args in [&["tags", "--set", "--json"][..], &["agent", "--name", "-h"]] {
        assert_eq!(run(args).status.code(), Some(2), "{args:?}");
    }
    for args in [&["event", "-h"][..], &["why", "--help"], &["help", "keys", "use"], &["-h"]] {
        assert!(run_fine(args).contains("Usage"), "{args:?}");
    }
}
