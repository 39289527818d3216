//! Tests of the command line.

#![cfg(target_os = "linux")]

use std::fs;
use std::process::Command;

#[test]
fn an_unknown_pressure_case_is_refused_with_a_list_of_all_cases() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_xtask"));
    let output = command.args(["bench", "pressure", "nothing"]).output().unwrap();
    assert!(!output.status.success());
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(text.contains("there is no case \"nothing\"; choose from expressions, "), "{text}");
}

#[test]
fn builds_are_removed_only_until_the_rest_fits() {
    let target = tempfile::tempdir().unwrap();
    let folders =
        ["swarm", "debug/incremental", "debug/deps", "passed"].map(|it| target.path().join(it));
    for folder in &folders {
        fs::create_dir_all(folder).unwrap();
        fs::write(folder.join("file"), vec![1; 2 << 20]).unwrap();
    }
    for (removed, limit) in ["9", "7", "5", "0"].into_iter().enumerate() {
        let mut prune = Command::new("../.ci/prune");
        assert!(prune.arg(target.path()).arg(limit).status().unwrap().success());
        for (position, folder) in folders.iter().enumerate() {
            assert_eq!(folder.exists(), position >= removed, "{folder:?} with {limit} MB");
        }
    }
}
