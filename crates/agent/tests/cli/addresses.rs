//! Addresses, names and settings in the forms that people write. The agent accepts each form or
//! refuses it with a remedy, before it resolves, binds or dials anything.

use std::process::Output;

use crate::process::{
    Agent, mingle, run, run_fine, run_refused, sentence, set_mode, wait, write_secret,
};

fn write(folder: &tempfile::TempDir, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = folder.path().join(name);
    std::fs::write(&path, content).unwrap();
    path.to_str().unwrap().to_owned()
}

#[test]
fn every_flag_refuses_an_invalid_address_with_a_remedy() {
    let table = [
        ("fd77::2:7946", "write [fd77::2]:7946"),
        ("10.77.0.0/28", "is a network, not an address"),
        ("010.077.000.001", "write 10.77.0.1"),
        ("10.77.0.1 10.77.0.2", "has several addresses"),
        ("${SEED}", "has a variable that nothing has replaced"),
        ("7946", "is a port without a host"),
        ("http://10.77.0.1:7946", "is a URL"),
    ];
    for (text, expected) in table {
        for flag in ["--join", "--retry-join", "--advertise", "--bind"] {
            let told = run_refused(&["agent", flag, text], 2);
            assert!(told.starts_with(&format!("{flag} {text:?} ")), "{told}");
            assert!(told.contains(expected), "{flag}: {told}");
        }
    }
    for (text, expected) in [("fe80::1", "link-local"), ("ff02::1", "multicast")] {
        for flag in ["--join", "--retry-join", "--advertise", "--bind"] {
            let told = run_refused(&["agent", flag, text], 2);
            assert!(told.contains(expected), "{flag}: {told}");
        }
    }
    let other_port = ["agent", "--bind", "[::1]:8000", "--join", "fd77::2:8000"];
    assert!(run_refused(&other_port, 2).contains("write [fd77::2]:8000"));
    for text in ["127.0.0.0/8", "::1:7374", "7374"] {
        assert!(run_refused(&["members", "--http", text], 2).starts_with("--http "), "{text}");
    }
}

#[test]
fn a_request_to_join_an_invalid_address_dials_nothing() {
    let a = Agent::start("a", &[]);
    let output = run(&["join", "10.77.0.0/28", "fe80::1", "--http", &a.http]);
    assert_eq!(output.status.code(), Some(2));
    let told = String::from_utf8(output.stdout).unwrap();
    assert!(told.contains("is a network") && told.contains("is a link-local address"), "{told}");
}

#[test]
fn every_invalid_address_in_a_file_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let text =
        "retry_join = [\"10.77.0.0/28\", \"10.77.0.1\", \"${SEED}\"]\nname = \"${HOSTNAME}\"\n";
    let output = run(&["config", "check", &write(&folder, "seeds.toml", text)]);
    let told = String::from_utf8(output.stderr).unwrap();
    assert_eq!((output.status.code(), told.lines().count()), (Some(2), 3), "{told}");
    for expected in ["\"10.77.0.0/28\" is a network", "\"${SEED}\" has", "\"${HOSTNAME}\" has"] {
        assert!(told.contains(expected), "{told}");
    }
}

#[test]
fn brackets_may_enclose_an_ipv4_address() {
    let a = Agent::start("a", &["--bind", "[127.0.0.1]:0"]);
    let gossip = a.gossip().replace("127.0.0.1", "[127.0.0.1]");
    let _b = Agent::start("b", &["--join", &gossip]);
    a.wait_for_state("b", "alive");
}

#[test]
fn a_setting_below_the_tags_is_refused_or_reported() {
    let folder = tempfile::tempdir().unwrap();
    let key = "O9YIfWp5NNdgXB3KnW206w==";
    let text = format!("[tags]\nrole = \"web\"\nencrypt = \"{key}\"\nlabel = \"prod\"\n");
    let file = write(&folder, "key.toml", text);
    for args in [&["config", "check", &file][..], &["agent", "--config", &file]] {
        let told = run_refused(args, 2);
        assert!(
            told.contains("encrypt is inside [tags]") && told.contains("move it above"),
            "{told}"
        );
        assert!(!told.contains(key), "{told}");
    }
    let file = write(&folder, "label.toml", "[tags]\nlabel = \"prod\"\n");
    let output = run(&["config", "check", &file]);
    let told = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(0), "{told}");
    assert!(told.contains("label is inside [tags], so it is a tag"), "{told}");
    let a = Agent::start("a", &["--config", &file]);
    a.wait_for_log("label is inside [tags], so it is a tag");
}

#[test]
fn settings_of_serf_and_consul_get_a_hint_to_the_equivalent() {
    let folder = tempfile::tempdir().unwrap();
    let text = "skip_leave_on_interrupt = true\nstart_join = [\"10.77.0.1\"]\n";
    let output = run(&["config", "check", &write(&folder, "serf.toml", text)]);
    let told = String::from_utf8(output.stderr).unwrap();
    assert!(told.contains("write leave_on_interrupt = false"), "{told}");
    assert!(told.contains("write join = [\"10.77.0.1\"]"), "{told}");
}

#[test]
fn values_are_not_case_sensitive() {
    let folder = tempfile::tempdir().unwrap();
    let file = write(&folder, "case.toml", "log_level = \"INFO\"\nprofile = \"LAN\"\n");
    run_fine(&["config", "check", &file]);
    let output = mingle(&["config", "print", "--log-level", "WARN", "--compress=True"])
        .env("MINGLE_PROFILE", "Wan")
        .env("MINGLE_LEAVE_ON_TERMINATE", "False")
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}

#[test]
fn config_print_shows_the_default_of_reap_time() {
    let table = run_fine(&["config", "print", "--profile", "wan"]);
    let row = table.lines().find(|row| row.starts_with("reap_time ")).unwrap();
    assert_eq!(row.split_whitespace().collect::<Vec<_>>(), ["reap_time", "1day", "default"]);
}

fn with_variable(name: &str, value: &str, args: &[&str]) -> Output {
    mingle(args).env(name, value).output().unwrap()
}

#[test]
fn an_empty_variable_is_ignored_and_a_wrong_one_is_named() {
    let help = run_fine(&["agent", "--help"]) + &run_fine(&["members", "--help"]);
    let names = help.split("[env: ").skip(1).filter_map(|rest| rest.split(['=', ']']).next());
    let names: std::collections::BTreeSet<_> = names.collect();
    assert!(names.len() > 25 && names.contains("MINGLE_HTTP_CA"), "{names:?}");
    for name in names {
        let args =
            if name == "MINGLE_HTTP_CA" { ["members"].as_slice() } else { &["config", "print"] };
        let output = with_variable(name, "", args);
        let told = String::from_utf8(output.stderr).unwrap();
        assert!(!told.contains(name) && output.status.code() != Some(2), "{name}: {told}");
        let told = sentence(args, &with_variable(name, "\"prod\"", args), 2);
        assert!(told.starts_with(&format!("the variable {name} ")), "{told}");
    }
    for (name, value) in [("MINGLE_PROFILE", "moon"), ("MINGLE_BIND", "x"), ("MINGLE_HTTP", "x")] {
        let told = sentence(&["agent"], &with_variable(name, value, &["agent"]), 2);
        assert!(told.starts_with(&format!("the variable {name}: \"{value}\" ")), "{told}");
    }
    let told = sentence(&["members"], &with_variable("MINGLE_HTTP", "x:y", &["members"]), 2);
    assert!(told.starts_with("the variable MINGLE_HTTP: \"x:y\" "), "{told}");
    let told = sentence(&["members"], &with_variable("MINGLE_HTTP", "x", &["members"]), 2);
    assert!(told.contains("use https://x:7374 in --http or MINGLE_HTTP"), "{told}");
    let args = ["config", "print", "--json"];
    let output = with_variable("MINGLE_RETRY_JOIN", "10.0.0.1, 10.0.0.2,", &args);
    let told: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let seeds = told.as_array().unwrap().iter().find(|it| it["setting"] == "retry_join").unwrap();
    assert_eq!(
        (&seeds["value"], &seeds["from"]),
        (&"10.0.0.1 10.0.0.2".into(), &"MINGLE_RETRY_JOIN".into())
    );
}

#[test]
fn files_may_begin_with_a_byte_order_mark_but_must_be_utf_8() {
    let folder = tempfile::tempdir().unwrap();
    let utf_16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    let settings = write(&folder, "mark.toml", "\u{feff}label = \"blue\"\r\n");
    run_fine(&["config", "check", &settings]);
    let settings = write(&folder, "wide.toml", utf_16("\u{feff}label = \"blue\""));
    assert!(run_refused(&["config", "check", &settings], 2).contains("is UTF-16, not UTF-8"));

    let keys = folder.path().join("keys.json");
    write_secret(&keys, "\u{feff}[\"O9YIfWp5NNdgXB3KnW206w==\"]\r\n");
    let path = keys.to_str().unwrap();
    let token = folder.path().join("token");
    write_secret(&token, "\u{feff}0123456789abcdef\r\n");
    let args = ["--keyring-file", path, "--http-token-file", token.to_str().unwrap()];
    let a = Agent::start("a", &args);
    assert_eq!(a.ready["encrypted"], true);
    let head = "GET /v1/self HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer 0123456789abcdef";
    assert!(a.request(head, "").starts_with("HTTP/1.1 200 "));
    std::fs::write(&keys, utf_16("[\"O9YIfWp5NNdgXB3KnW206w==\"]")).unwrap();
    let told = run_refused(&["agent", "--keyring-file", path], 2);
    assert!(told.contains("keys.json is UTF-16, not UTF-8"), "{told}");
}

#[cfg(unix)]
#[test]
fn a_world_readable_secret_is_refused_with_the_setting_for_containers() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("keys.json");
    write_secret(&file, "[\"O9YIfWp5NNdgXB3KnW206w==\"]");
    set_mode(&file, 0o444);
    let told = run_refused(&["agent", "--keyring-file", file.to_str().unwrap()], 2);
    assert!(told.contains("in Kubernetes with defaultMode: 0440"), "{told}");
}

/// The packets of `b` come from 127.0.0.1, and nothing listens at the address that it advertises.
#[cfg(target_os = "linux")]
#[test]
fn a_member_behind_nat_is_reported_with_a_remedy() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--advertise", "127.0.0.99", "--join", &a.gossip()]);
    let port = b.gossip().rsplit_once(':').unwrap().1.to_owned();
    let expected =
        format!("its packets come from 127.0.0.1: start it with --advertise 127.0.0.1:{port}");
    let fix = format!("Start the agent with --advertise 127.0.0.1:{port}");
    wait("info warns", || a.ask(&["info"]).contains(&fix));
    a.wait_for_log(&expected);
    assert!(a.ask(&["why", "b"]).contains(&expected));
    assert!(!b.ask(&["info"]).contains("packets come from"));
}
