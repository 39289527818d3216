//! Finds out whether the inputs of a step have changed.

use std::collections::BTreeSet;
use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::steps::{Step, TOOLING};
use crate::shell::output;

/// Returns a line with the hash and the name of each input: the compiler, and the files as they are
/// in the working tree.
pub(super) fn list(root: &Path, step: &Step) -> Result<String> {
    let line = |content: Option<Vec<u8>>, mode: Option<u32>, name: &str| {
        let mut hasher = DefaultHasher::new();
        (content, mode).hash(&mut hasher);
        format!("{:x} {name}\n", hasher.finish())
    };
    let compiler = output(Command::new("rustc").arg("-vV"))?;
    let mut lines = line(Some(compiler.into()), None, "the compiler");
    let mut git = Command::new("git");
    git.args(["ls-files", "-z", "--cached", "--others", "--exclude-standard", "--"]);
    git.args(TOOLING).args(step.inputs.concat()).current_dir(root);
    for name in output(&mut git)?.split_terminator('\0') {
        let path = root.join(name);
        lines += &line(fs::read(&path).ok(), path.metadata().ok().map(|file| file.mode()), name);
    }
    Ok(lines)
}

/// Describes the difference between two lists, if there is one.
pub(super) fn change(before: &str, now: &str) -> Option<String> {
    let (before, now): (BTreeSet<_>, _) = (before.lines().collect(), now.lines().collect());
    let lines = before.symmetric_difference(&now).filter_map(|line| line.split_once(' '));
    let names: BTreeSet<_> = lines.map(|(_, name)| name).collect();
    names.first().map(|first| match names.len() - 1 {
        0 => format!("{first} has changed"),
        others => format!("{first} and {others} more have changed"),
    })
}
