use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

use super::patch::{Patch, Search};
use crate::shell::{cargo, output, root, target_folder};

/// A copy of the sources for the mutations, and the last simulator. Both are kept between runs,
/// so that only changed code is compiled again.
#[derive(Debug)]
pub(super) struct Scratch {
    folder: PathBuf,
    /// Keeps another run from changing the copy, such as one that has outlived a release check.
    _lock: File,
}

/// The result of a run of the swarm.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Swarm {
    Clean,
    Found {
        checker: String,
        what: String,
        /// The seed that failed. Seeds are numbered from 1, so this is also the
        /// number of seeds that ran.
        seed: u64,
    },
}

impl Scratch {
    /// Copies all files that Git tracks, as they are in the working tree.
    pub(super) fn make() -> Result<Self> {
        let folder = target_folder().join("mutate");
        fs::create_dir_all(&folder)?;
        let lock = File::create(folder.join("lock"))?;
        lock.lock()?;
        let scratch = Self { folder, _lock: lock };
        let mut git = Command::new("git");
        let listed = output(git.args(["ls-files", "-z"]).current_dir(root()))?;
        let wanted: BTreeSet<&str> =
            listed.split('\0').filter(|file| root().join(file).is_file()).collect();
        for &file in &wanted {
            copy_if_changed(&root().join(file), &scratch.tree().join(file))?;
        }
        remove_others(&scratch.tree(), "", &wanted)?;
        Ok(scratch)
    }

    fn tree(&self) -> PathBuf {
        self.folder.join("tree")
    }

    /// Applies a mutation to the copy.
    pub(super) fn apply(&self, patch: &Patch) -> Result<()> {
        patch.apply(&self.tree())
    }

    /// Reverts a mutation.
    pub(super) fn restore(&self, patch: &Patch) -> Result<()> {
        patch.revert(&self.tree())
    }

    /// Compiles the simulator with settings for short compile times. Debug assertions are off,
    /// because the checkers must detect the mutations, not the assertions of the protocol.
    pub(super) fn build(&self) -> Result<()> {
        let target = self.folder.join("target");
        let mut build = cargo(["build", "--quiet", "--locked", "--release", "-p", "mingle-sim"]);
        // In a shared directory, each mutation would wait for the long builds of other checks.
        build.current_dir(self.tree()).env("CARGO_TARGET_DIR", &target);
        // With small units, a mutation optimises little more than its own module again.
        build.env("CARGO_INCREMENTAL", "1").env("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "256");
        for package in ["mingle-proto", "mingle-wire"] {
            build.arg(format!("--config=profile.release.package.{package}.codegen-units=256"));
        }
        if output(&mut build).is_ok() {
            return Ok(());
        }
        // A killed compiler can corrupt its incremental cache, so that no later build links.
        eprintln!("the build failed; compiling again without the cache ...");
        if target.exists() {
            fs::remove_dir_all(&target)?;
        }
        output(&mut build).map(drop)
    }

    /// Runs random worlds from seed 1 until a seed fails, or until the time limit.
    pub(super) fn swarm(&self, search: Search, seeds: u64) -> Result<Swarm> {
        let limit = seeds.saturating_mul(SECONDS_PER_SEED).max(60);
        let (arguments, factor) = search.arguments();
        let seeds = seeds.saturating_mul(factor);
        let said = self.folder.join("swarm.json");
        let errors = self.folder.join("swarm.log");
        let mut swarm = limited(limit);
        swarm.arg(self.folder.join("target/release/mingle-sim"));
        swarm.args(arguments).args(["--from", "1", "--json", "--seeds"]);
        swarm.arg(seeds.to_string()).current_dir(&self.folder);
        swarm.stdin(Stdio::null()).stdout(File::create(&said)?).stderr(File::create(&errors)?);
        let status = swarm.status().context("can't start the simulator")?;
        if status.signal() == Some(SIGXCPU) {
            let what = format!("the swarm did not finish within {limit} s of CPU time");
            return Ok(Swarm::Found { checker: "timeout".to_owned(), what, seed: seeds });
        }
        let (said, errors) = (fs::read_to_string(&said)?, fs::read_to_string(&errors)?);
        match status.code() {
            Some(0) => Ok(Swarm::Clean),
            Some(1) => found(&said),
            _ => panicked(&errors, seeds)
                .with_context(|| format!("the simulator ended with {status}:\n{errors}")),
        }
    }
}

/// Several times the CPU time of a seed. A mutation may keep the simulation from ending.
const SECONDS_PER_SEED: u64 = 4;
const SIGXCPU: i32 = 24;

/// Returns a command that runs its arguments with limited CPU time. With a limit on the elapsed time,
/// a busy machine would make any mutation count as detected.
fn limited(seconds: u64) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("ulimit -c 0; ulimit -St {seconds}; exec \"$@\""), "sh"]);
    shell
}

fn found(said: &str) -> Result<Swarm> {
    let line = said.lines().last().unwrap_or_default();
    let value: Value = serde_json::from_str(line)
        .with_context(|| format!("the swarm's last line is not JSON: {line:?}"))?;
    let text = |field: &str| value[field].as_str().map(str::to_owned).unwrap_or_default();
    let seed = value["failed_seed"].as_u64().context("the swarm failed without a seed")?;
    let (checker, what) = (text("checker"), text("what"));
    ensure!(!checker.is_empty(), "the swarm failed without a checker");
    Ok(Swarm::Found { checker, what, seed })
}

/// Reads the message of a panic. A mutation that makes the protocol panic counts as detected.
fn panicked(errors: &str, seeds: u64) -> Result<Swarm> {
    let mut lines = errors.lines().skip_while(|line| !line.contains("panicked at"));
    if lines.next().is_none() {
        bail!("the simulator failed without a panic");
    }
    let what = lines.next().unwrap_or_default().to_owned();
    Ok(Swarm::Found { checker: "panic".to_owned(), what, seed: seeds })
}

/// Copies a file unless the copy is up to date. An unchanged copy keeps its modification time, so
/// that Cargo does not compile it again.
fn copy_if_changed(from: &Path, to: &Path) -> Result<()> {
    let bytes = fs::read(from).with_context(|| format!("reading {}", from.display()))?;
    if fs::read(to).is_ok_and(|copied| copied == bytes) {
        return Ok(());
    }
    if let Some(folder) = to.parent() {
        fs::create_dir_all(folder)?;
    }
    fs::write(to, bytes).with_context(|| format!("writing {}", to.display()))
}

fn remove_others(tree: &Path, folder: &str, wanted: &BTreeSet<&str>) -> Result<()> {
    for entry in fs::read_dir(tree.join(folder))? {
        let entry = entry?;
        let path = format!("{folder}{}", entry.file_name().to_string_lossy());
        if entry.file_type()?.is_dir() {
            remove_others(tree, &format!("{path}/"), wanted)?;
        } else if !wanted.contains(path.as_str()) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_of_the_swarm_is_parsed() {
        let said = r#"{"failed_seed":7,"seeds_run":7,"checker":"law","what":"n1: it fell"}"#;
        let expected =
            Swarm::Found { checker: "law".to_owned(), what: "n1: it fell".to_owned(), seed: 7 };
        assert_eq!(found(said).unwrap(), expected);
        assert!(found(r#"{"failed_seed":null}"#).is_err() && found("").is_err());
    }

    #[test]
    fn a_panic_counts_as_detected_and_another_failure_does_not() {
        let panic = "\nthread 'main' panicked at x.rs:1:1:\nthe ring is torn\nnote: run with\n";
        let Swarm::Found { checker, what, .. } = panicked(panic, 9).unwrap() else { panic!() };
        assert_eq!((checker.as_str(), what.as_str()), ("panic", "the ring is torn"));
        assert!(panicked("error: unexpected argument", 9).is_err());
    }

    #[test]
    fn the_copy_contains_exactly_the_wanted_files() {
        let folder = tempfile::tempdir().unwrap();
        let at = |path: &str| folder.path().join(path);
        fs::create_dir_all(at("from")).unwrap();
        fs::write(at("from/a"), "1").unwrap();
        copy_if_changed(&at("from/a"), &at("to/x/a")).unwrap();
        fs::write(at("to/x/b"), "2").unwrap();
        remove_others(&at("to"), "", &BTreeSet::from(["x/a"])).unwrap();
        assert!(at("to/x/a").is_file() && !at("to/x/b").exists());
    }

    #[test]
    fn a_process_that_exceeds_its_time_limit_is_killed() {
        let status = limited(1).args(["sh", "-c", "while :; do :; done"]).status().unwrap();
        assert_eq!(status.signal(), Some(SIGXCPU));
    }
}
