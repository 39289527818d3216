//! Commands that keep running while their token is replaced.

use std::process::Command;

use tempfile::TempDir;

use crate::process::{Agent, Running, mingle, sentence, wait, write_secret};

const ADMIN: &str = "admin aaaaaaaaaaaaaaaa";
const OLD: &str = "write oooooooooooooooo";
const NEW: &str = "write nnnnnnnnnnnnnnnn";

/// An agent that is the only voter, with the token files `accepted` for itself and `own` for its clients.
struct Machine {
    agent: Agent,
    folder: TempDir,
}

impl Machine {
    fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (accepted, state) = (folder.path().join("accepted"), folder.path().join("state"));
        write_secret(&accepted, &format!("{ADMIN}\n{OLD}"));
        write_secret(&folder.path().join("own"), OLD);
        let [accepted, state] = [&accepted, &state].map(|path| path.to_str().unwrap());
        let agent = Agent::start("a", &["--http-token-file", accepted, "--state", state]);
        let machine = Self { agent, folder };
        machine.administer("council init a");
        machine
    }

    fn command(&self, token_file: &str, words: &str) -> Command {
        let mut command = mingle(&words.split(' ').collect::<Vec<_>>());
        command.current_dir(self.folder.path());
        command.env("MINGLE_HTTP", &self.agent.http).env("MINGLE_HTTP_TOKEN_FILE", token_file);
        command
    }

    fn administer(&self, words: &str) -> String {
        let output = self.command("accepted", words).output().unwrap();
        assert!(output.status.success(), "{words}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn accept(&self, tokens: &[&str]) {
        write_secret(&self.folder.path().join("accepted"), &tokens.join("\n"));
        self.administer("reload");
    }

    /// Takes the steps in `docs/operating/tokens.md`.
    fn rotate(&self) {
        self.accept(&[ADMIN, OLD, NEW]);
        write_secret(&self.folder.path().join("own"), NEW);
        self.accept(&[ADMIN, NEW]);
    }
}

#[test]
fn the_holder_of_a_lock_and_its_waiter_continue_with_the_new_token() {
    let machine = Machine::start();
    let lock = |script: &str| {
        Running::start(machine.command("own", "lock job --ttl 3s -- sh -c").arg(script))
    };
    // The holder outlasts its TTL after the rotation, which takes renewals.
    let mut holder = lock("echo held; until test -e rotated; do sleep 0.1; done; sleep 4");
    holder.line();
    let mut waiter = lock("true");
    wait("the second waits", || machine.administer("council status").ends_with("  a\n"));
    machine.rotate();
    std::fs::write(machine.folder.path().join("rotated"), "").unwrap();
    assert_eq!([holder.end(), waiter.end()], [Some(0); 2]);
}

#[test]
fn a_mirror_and_a_reconnecting_watch_continue_with_the_new_token() {
    let machine = Machine::start();
    let mirrored = |key: &str| {
        machine.administer(&format!("kv put app/{key} 1"));
        wait("the file appears", || machine.folder.path().join("copy").join(key).exists());
    };
    let _mirror = Running::start(&mut machine.command("own", "kv mirror app copy"));
    let watch = Running::start(&mut machine.command("own", "members --watch --reconnect --json"));
    watch.line();
    mirrored("before");
    machine.rotate();
    mirrored("after");
    while !watch.line().contains("gap") {}
}

#[test]
fn a_client_that_is_still_sending_a_large_value_learns_that_its_token_is_rejected() {
    let machine = Machine::start();
    machine.accept(&[ADMIN]);
    let value = machine.folder.path().join("value");
    std::fs::write(&value, vec![0; 1 << 20]).unwrap();
    for _ in 0..10 {
        let mut put = machine.command("own", "kv put key -");
        let output = put.stdin(std::fs::File::open(&value).unwrap()).output().unwrap();
        let error = sentence(&["kv put"], &output, 1);
        assert!(error.contains("the token is missing or wrong"), "{error}");
    }
}
