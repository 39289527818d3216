//! Settings from files, variables and flags.

use crate::process::{Agent, mingle, run_fine, run_refused, sentence, write_secret};

fn write(folder: &tempfile::TempDir, name: &str, text: &str) -> String {
    let path = folder.path().join(name);
    std::fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}

#[test]
fn an_agent_uses_the_settings_of_a_file() {
    let folder = tempfile::tempdir().unwrap();
    let file = write(&folder, "mingle.toml", "label = \"blue\"\n[tags]\nrole = \"web\"\n");
    assert_eq!(
        run_fine(&["config", "check", &file]),
        "the settings are valid; environment variables were not checked\n"
    );
    let agent = Agent::start("a", &["--config", &file]);
    assert_eq!(agent.ask(&["tags"]), "role=web\n");
    assert!(agent.ask(&["info"]).contains("label       blue\n"));
}

#[test]
fn config_print_shows_the_source_of_each_value() {
    let folder = tempfile::tempdir().unwrap();
    let keys = write(&folder, "keys.json", "[]");
    let text = format!("name = \"file\"\nprofile = \"wan\"\nkeyring_file = {keys:?}\n");
    let file = write(&folder, "mingle.toml", &text);
    let mut print = mingle(&["config", "print", "--config", &file, "--name", "flag"]);
    let key = "AAAAAAAAAAAAAAAAAAAAAA==";
    let output = print.env("MINGLE_LABEL", "green").env("MINGLE_ENCRYPT", key).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let from = |setting: &str| {
        let line = text.lines().find(|line| line.split(' ').next() == Some(setting));
        line.unwrap().split_whitespace().skip(1).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(from("name"), "flag command line");
    assert_eq!(from("label"), "green MINGLE_LABEL");
    assert_eq!(from("profile"), format!("wan {file}"));
    assert_eq!(from("compress"), "false default");
    assert!(!text.contains(key) && from("encrypt").ends_with("MINGLE_ENCRYPT"), "{text}");
}

#[test]
fn every_other_source_overrides_the_file_of_defaults() {
    let folder = tempfile::tempdir().unwrap();
    let text = "name = \"old\"\nlabel = \"old\"\nzone = \"old\"\nprofile = \"wan\"\n";
    let defaults = write(&folder, "defaults.toml", text);
    let file = write(&folder, "mingle.toml", "zone = \"file\"\n");
    let mut print = mingle(&["config", "print", "--config", &file, "--name", "flag"]);
    print.env("MINGLE_DEFAULTS", defaults).env("MINGLE_LABEL", "variable");
    let output = print.output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let value = |setting: &str| {
        let line = text.lines().find(|line| line.split(' ').next() == Some(setting));
        line.unwrap().split_whitespace().nth(1).unwrap()
    };
    assert_eq!(
        ["name", "label", "zone", "profile"].map(value),
        ["flag", "variable", "file", "wan"]
    );
    assert_eq!(String::from_utf8(output.stderr).unwrap(), "");
}

#[test]
fn all_mistakes_in_a_file_are_reported_and_the_agent_does_not_start() {
    let folder = tempfile::tempdir().unwrap();
    let file = write(&folder, "mingle.toml", "nmae = \"a\"\nlog_level = \"loud\"\n");
    for args in [&["config", "check", &file][..], &["agent", "--config", &file]] {
        let output = mingle(args).output().unwrap();
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{args:?}: {stderr}");
        for mistake in ["nmae: there is no such setting; did you mean name?", "log_level: \"loud\""]
        {
            assert!(stderr.lines().any(|line| line.contains(mistake)), "{args:?}: {stderr}");
        }
    }
}

#[test]
fn a_misspelled_variable_is_reported() {
    // The agent ends at once, because it cannot join.
    for (args, code) in [(&["config", "print"][..], 0), (&["agent", "--join", "127.0.0.1:1"], 1)] {
        let places = [("MINGLE_BIND", "127.0.0.1:0"), ("MINGLE_HTTP", "127.0.0.1:0")];
        let output = mingle(args).env("MINGLE_PROFLE", "wan").envs(places).output().unwrap();
        assert_eq!(output.status.code(), Some(code));
        let told = String::from_utf8(output.stderr).unwrap();
        let expected = "the variable MINGLE_PROFLE is not a setting; did you mean MINGLE_PROFILE?";
        assert!(told.contains(expected), "{args:?}: {told}");
    }
}

#[test]
fn config_check_ignores_wrong_variables() {
    let folder = tempfile::tempdir().unwrap();
    let file = write(&folder, "mingle.toml", "label = \"blue\"\nlog_level = \"loud\"\n");
    let args = ["config", "check", &file];
    let output = mingle(&args).env("MINGLE_PROFILE", "moon").output().unwrap();
    let told = sentence(&args, &output, 2);
    assert!(told.contains("log_level: \"loud\"") && !told.contains("label"), "{told}");
}

#[test]
fn config_check_can_include_the_variables() {
    let folder = tempfile::tempdir().unwrap();
    // These settings are only allowed together with a token, which the variable gives.
    let text = "http = \"0.0.0.0:7374\"\nhttp_insecure = true\n";
    let file = write(&folder, "mingle.toml", text);
    let token = folder.path().join("token");
    write_secret(&token, "0123456789abcdef");
    let args = ["config", "check", "--variables", &file];
    let output = mingle(&args).env("MINGLE_HTTP_TOKEN_FILE", &token).output().unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap(), "the settings are valid\n");
    let told = sentence(&args, &mingle(&args).output().unwrap(), 2);
    assert!(told.contains("--http-token-file"), "{told}");
    let output = mingle(&args).env("MINGLE_PROFILE", "moon").output().unwrap();
    assert!(sentence(&args, &output, 2).starts_with("the variable MINGLE_PROFILE"));
}

#[test]
fn invalid_values_in_a_file_are_reported_even_if_a_variable_overrides_them() {
    let folder = tempfile::tempdir().unwrap();
    let long = "l".repeat(300);
    let text =
        format!("name = \"\"\nlabel = \"{long}\"\nbind = \"nonsense\"\njoin = [\"a:b:c\"]\n");
    let file = write(&folder, "wrong.toml", &text);
    let args = ["config", "check", &file];
    let output = mingle(&args).env("MINGLE_BIND", "127.0.0.1:1").output().unwrap();
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{stderr}");
    for key in ["name: ", "label: ", "bind: ", "join: "] {
        assert!(stderr.lines().any(|line| line.contains(key)), "{key:?}: {stderr}");
    }
    let tags = format!("[tags]\nrole = \"{}\"\n", "x".repeat(600));
    let file = write(&folder, "tags.toml", &tags);
    assert!(run_refused(&["config", "check", &file], 2).contains("at most 512 fit"));
    let file = write(&folder, "fine.toml", "label = \"blue\"\n");
    let output =
        mingle(&["config", "check", &file]).env("MINGLE_BIND", "nonsense").output().unwrap();
    assert_eq!(output.status.code(), Some(0));
    let told = run_fine(&["config", "print", "--json", "--config", &file]);
    let told: serde_json::Value = serde_json::from_str(&told).unwrap();
    let of = |name: &str| told.as_array().unwrap().iter().find(|one| one["setting"] == name);
    assert_eq!(of("label").unwrap()["value"], "blue");
    assert_eq!(of("bind").unwrap()["value"], "127.0.0.1:7946");
}

#[test]
fn config_init_writes_a_valid_file_and_replaces_none() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("new.toml");
    let path = path.to_str().unwrap();
    run_fine(&["config", "init", path]);
    run_fine(&["config", "check", path]);
    assert_eq!(std::fs::read_to_string(path).unwrap(), run_fine(&["config", "init"]));
    assert!(run_refused(&["config", "init", path], 2).contains("already exists"));
}

#[cfg(unix)]
#[test]
fn an_agent_can_end_without_leaving() {
    let a = Agent::start("a", &[]);
    let mut b = Agent::start("b", &["--join", &a.gossip(), "--leave-on-terminate=false"]);
    a.wait_for_state("b", "alive");
    b.signal("-TERM");
    assert_eq!(b.exit_code(), Some(0));
    a.wait_for_state("b", "dead");
}
