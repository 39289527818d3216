//! Ciphers and passphrases.

use tempfile::TempDir;

use crate::process::{Agent, mingle, run, run_fine, run_refused, write_secret};

const XCHACHA: &str = "xchacha20-poly1305";

fn secret(folder: &TempDir, name: &str, text: &str) -> String {
    let path = folder.path().join(name);
    write_secret(&path, text);
    path.to_str().unwrap().to_owned()
}

fn refused_start(args: &[&str]) -> String {
    run_refused(&[&["agent", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"], args].concat(), 2)
}

#[test]
fn agents_join_only_if_they_accept_each_others_cipher() {
    let key = run_fine(&["keygen"]);
    let start = |name, ciphers, more: &[&str]| {
        Agent::start(name, &[&["--encrypt", key.trim(), "--cipher", ciphers], more].concat())
    };
    let mut a = start("a", "XChaCha20-Poly1305,aes-gcm", &[]);
    let b = start("b", XCHACHA, &["--join", &a.gossip()]);
    a.wait_for_state("b", "alive");
    let keys = a.ask(&["keys", "list"]);
    assert!(keys.ends_with("encrypts with xchacha20-poly1305\nalso accepts aes-gcm\n"), "{keys}");

    let c = start("c", "aes-gcm", &[]);
    let output = run(&["join", &b.gossip(), "--http", &c.http]);
    assert!(format!("{output:?}").contains("compare the ciphers") && !output.status.success());
    b.wait_for_log("give all nodes the same --cipher");
    // All agents have one address here, so this refusal could be why a member has failed.
    a.kill();
    b.wait_for_state("a", "dead");
    assert!(b.ask(&["why", "a"]).contains("has rejected packets or streams from its address"));
}

#[test]
fn a_short_key_is_refused_at_the_start_and_while_the_agent_runs() {
    let [long, short] = ["32", "16"].map(|bytes| run_fine(&["keygen", "--bytes", bytes]));
    let reason = "has 16 bytes, but the cipher xchacha20-poly1305 needs 32";
    assert!(refused_start(&["--cipher", XCHACHA, "--encrypt", short.trim()]).contains(reason));
    assert!(refused_start(&["--cipher", XCHACHA]).contains("a cipher is set, but no key"));

    let (folder, text) = (tempfile::tempdir().unwrap(), format!("[{:?}]", long.trim()));
    let file = secret(&folder, "keys.json", &text);
    let agent = Agent::start("a", &["--cipher", XCHACHA, "--keyring-file", &file]);
    let refusal = run_refused(&["keys", "install", short.trim(), "--http", &agent.http], 2);
    assert!(refusal.contains(reason), "{refusal}");
    assert_eq!(std::fs::read_to_string(file).unwrap(), text);
}

#[test]
fn a_passphrase_gives_the_same_key_however_it_was_saved() {
    let folder = tempfile::tempdir().unwrap();
    for text in ["open sesame", "open sesame\n", "\u{feff}\r\n open sesame \r\n\r\n"] {
        let file = secret(&folder, "passphrase", text);
        let mut keygen = mingle(&["keygen", "--passphrase-file", &file]);
        let output = keygen.env("MINGLE_LABEL", "blue").output().unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains("short enough to guess"));
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            "D0OsvK6V05IR8cUlOlXaMJyjz/z/O6rmKZRYk/e62wo=\n",
            "{text:?}"
        );
    }
    let long = "hunter2".repeat(200);
    let wrong = [
        ("", "is empty"),
        (" \r\n", "is empty"),
        ("# ours\nhunter2\n", "begins like a comment"),
        ("[\n\"hunter2\"\n]\n", "or use --keyring-file"),
        ("\"hunter2\"\n", "has quotes"),
        (long.as_str(), "more than 1024 bytes"),
        ("a\nb\nc\nd\nhunter2\n", "more than 4 lines"),
    ];
    for (text, reason) in wrong {
        let refusal = refused_start(&["--passphrase-file", &secret(&folder, "wrong", text)]);
        assert!(refusal.contains(reason) && !refusal.contains("hunter2"), "{refusal}");
    }
    let no_path = ["--passphrase-file", "tundra pebble orbit lantern"];
    let shown = refused_start(&no_path)
        + &format!("{:?}", run(&[&["config", "print"], &no_path[..]].concat()));
    assert!(shown.contains("not a path") && !shown.contains("tundra"), "{shown}");
}

#[test]
fn a_passphrase_is_changed_by_reloads() {
    let folder = tempfile::tempdir().unwrap();
    let file = secret(&folder, "passphrase", "old words\n");
    let a = Agent::start("a", &["--passphrase-file", &file]);
    let b = Agent::start("b", &["--passphrase-file", &file, "--join", &a.gossip()]);
    let new = "tundra pebble orbit lantern quartz meadow\n";
    for text in [&format!("old words\n{new}"), &format!("{new}old words\n"), new] {
        secret(&folder, "passphrase", text);
        for agent in [&a, &b] {
            assert!(agent.ask(&["reload"]).starts_with("keys: "));
            assert!(a.ask(&["event", "hello"]).contains('2'));
        }
    }
    secret(&folder, "passphrase", "old words\n");
    assert!(run_refused(&["reload", "--http", &b.http], 1).contains("are outdated"));
    secret(&folder, "passphrase", new);
    let key = run_fine(&["keygen", "--passphrase-file", &file]);
    let _c = Agent::start("c", &["--encrypt", key.trim(), "--join", &b.gossip()]);
    let refusal = run_refused(&["keys", "install", key.trim(), "--http", &a.http], 1);
    assert!(refusal.contains("change that file"), "{refusal}");
}

#[test]
fn a_new_label_does_not_change_the_keys_before_the_restart() {
    let folder = tempfile::tempdir().unwrap();
    let file = secret(&folder, "passphrase", "some words\n");
    let config = secret(&folder, "mingle.toml", "label = \"blue\"\n");
    let agent = Agent::start("a", &["--passphrase-file", &file, "--config", &config]);
    secret(&folder, "mingle.toml", "label = \"green\"\n");
    assert_eq!(agent.ask(&["reload"]), "label: blue -> green, after a restart\n");
}
