//! Finds out whether the inputs of a step have changed.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::Result;

use super::steps::Step;
use crate::shell::output;

/// The inputs of every step.
const TOOLING: [&str; 3] = ["Cargo.toml", "Cargo.lock", ".cargo"];
/// The beginnings of the environment variables that change builds or tests.
const VARIABLES: [&str; 4] = ["MINGLE_", "KILLS", "RUSTFLAGS", "CARGO_PROFILE_"];
/// The modules of xtask that only the command of the same name uses. So a fix in one of them does not
/// repeat hours of other steps.
pub(super) const COMMANDS: [&str; 13] = [
    "alerts",
    "api",
    "bench",
    "book",
    "ci",
    "clients",
    "downstream",
    "features",
    "mutate",
    "otel",
    "package",
    "separate",
    "windows",
];

/// Returns a line with the hash and the name of each input: the compiler, the command, the
/// environment, and the files as they are in the working tree.
pub(super) fn list(root: &Path, step: &Step) -> Result<String> {
    let line = |content: Option<Vec<u8>>, mode: Option<u32>, name: &str| {
        let mut hasher = DefaultHasher::new();
        (content, mode).hash(&mut hasher);
        format!("{:x} {name}\n", hasher.finish())
    };
    let compiler = output(Command::new("rustc").arg("-vV"))?;
    let mut lines = line(Some(compiler.into()), None, "the compiler");
    lines += &line(Some(step.command.into()), None, "the command");
    for (name, value) in env::vars_os() {
        let name = name.to_string_lossy();
        if VARIABLES.iter().any(|start| name.starts_with(start)) {
            lines += &line(Some(value.into_encoded_bytes()), None, &format!("${name}"));
        }
    }
    let git = || {
        let mut git = Command::new("git");
        git.args(["ls-files", "-z", "--cached", "--others", "--exclude-standard", "--"]);
        git.current_dir(root);
        git
    };
    let mut names = output(git().args(TOOLING).args(step.inputs.concat()))?;
    if step.command.contains("cargo xtask") {
        let unused = COMMANDS.iter().filter(|it| !step.command.contains(&format!("xtask {it}")));
        names +=
            &output(git().arg("xtask").args(unused.map(|it| format!(":!xtask/src/{it}[./]*"))))?;
    }
    // Git's order changes when a file is committed.
    for name in BTreeSet::from_iter(names.split_terminator('\0')) {
        let path = root.join(name);
        lines += &line(fs::read(&path).ok(), path.metadata().ok().map(|file| file.mode()), name);
    }
    Ok(lines)
}

/// Describes the difference between two lists, if there is one. A file that still exists, but no
/// longer counts as an input, is not a difference.
pub(super) fn change(root: &Path, before: &str, now: &str) -> Option<String> {
    fn name(line: &str) -> Option<&str> {
        line.split_once(' ').map(|(_, name)| name)
    }
    let [before, now] = [before, now].map(|list| BTreeSet::from_iter(list.lines()));
    let inputs: BTreeSet<_> = now.iter().copied().filter_map(name).collect();
    let names = before.symmetric_difference(&now).copied().filter_map(name);
    let names: BTreeSet<_> =
        names.filter(|name| inputs.contains(name) || !root.join(name).exists()).collect();
    names.first().map(|first| match names.len() - 1 {
        0 => format!("{first} has changed"),
        others => format!("{first} and {others} more have changed"),
    })
}
