//! The command line, without any installed peer.

#![cfg(unix)]

use std::collections::BTreeSet;
use std::process::Command;

fn interop() -> Command {
    Command::new(env!("CARGO_BIN_EXE_mingle-interop"))
}

#[test]
fn every_listed_scenario_has_a_unique_name() {
    let output = interop().arg("list").output().unwrap();
    let list = String::from_utf8(output.stdout).unwrap();
    let names: Vec<_> = list.lines().filter_map(|line| line.split_whitespace().next()).collect();
    assert!(names.contains(&"everybody-plain") && names.contains(&"released-upgrade"), "{list}");
    assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len(), "{list}");
}

#[test]
fn the_error_for_a_missing_peer_says_how_to_install_it() {
    let folder = tempfile::tempdir().unwrap();
    let output = interop().arg("run").env("MINGLE_PEERS", folder.path()).output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(!output.status.success());
    assert!(
        error.contains("the peer serf 0.9.4 is missing") && error.contains("install"),
        "{error}"
    );
}
