//! The released versions of mingle, compiled from this repository's history.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::Peers;
use super::install::{installing, remove};
use super::process::run_to_end;

/// A released version. Every later version must be able to join its clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Release {
    /// 0.1.0, with membership and broadcasts.
    V0_1,
    /// 0.2.0, which also has events, stores and locks.
    V0_2,
    /// 0.3.0, which also has services, jobs and key rotations.
    V0_3,
    /// 0.4.0, which also has the census, calendars and host names.
    V0_4,
    /// 0.5.0, which also has ephemeral members, departure notices and per-member state.
    V0_5,
}

impl Release {
    const ALL: [Self; 5] = [Self::V0_1, Self::V0_2, Self::V0_3, Self::V0_4, Self::V0_5];

    pub(super) fn commit(self) -> &'static str {
        match self {
            Self::V0_1 => "99f560c0c1adf8509189c4d541d53bc51ea7c668",
            Self::V0_2 => "205985bf78b51cdaba673d1bee380061bfe973ee",
            Self::V0_3 => "c63f2fa2263697e34aadb40ea0e6487a1ffa5e55",
            Self::V0_4 => "9f1ece09f41c043e1a23256210f7f193676aff0d",
            Self::V0_5 => "aea198c2529a4643dc982960a703e14d430293bc",
        }
    }
}

/// Compiles each released agent, and a program with a node of each released library. Later calls find
/// them up to date.
///
/// # Errors
///
/// Fails if the repository's history does not contain a release, or if it does not compile.
pub(crate) fn install_released(peers: &Peers) -> Result<()> {
    installing(peers, |_| Release::ALL.into_iter().try_for_each(|release| compile(peers, release)))
}

/// Compiles only the last release, and returns the paths of its agent and its source.
///
/// # Errors
///
/// Fails like [`install_released`].
pub(crate) fn last_release(peers: &Peers) -> Result<(PathBuf, PathBuf)> {
    let [.., last] = Release::ALL;
    installing(peers, |_| compile(peers, last))?;
    Ok((peers.released_agent(last), peers.released_folder(last).join("source")))
}

fn compile(peers: &Peers, release: Release) -> Result<()> {
    let (folder, commit) = (peers.released_folder(release), release.commit());
    let source = folder.join("source");
    if !source.is_dir() {
        unpack(commit, &folder, &source)?;
    }
    // Later releases contain this program.
    if release == Release::V0_1 {
        fs::write(source.join("interop/src/bin/peer.rs"), PEER)?;
    }
    eprintln!("compiling mingle of commit {commit:.7}; this takes minutes the first time");
    let mut build = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    build.args(["build", "--locked", "--release", "--bin", "mingle", "--bin", "peer"]);
    build.args(["-p", "mingle-agent", "-p", "mingle-interop"]).current_dir(source);
    build.env("CARGO_TARGET_DIR", folder.join("target"));
    // Nothing is measured here, and optimising takes most of a build's time.
    build.env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0").env("CARGO_PROFILE_RELEASE_DEBUG", "0");
    for package in WITH_OWN_PROFILE {
        build.arg(format!("--config=profile.release.package.{package}.opt-level=0"));
    }
    run_to_end(&mut build, COMPILE_TIMEOUT).map(drop)
}

/// Unpacks the released source. `source` only exists once it is complete.
fn unpack(commit: &str, folder: &Path, source: &Path) -> Result<()> {
    let partial = folder.join("source.partial");
    remove(&partial)?;
    fs::create_dir_all(partial.join("interop/src/bin"))?;
    let archive = folder.join("source.tar");
    let mut git = Command::new("git");
    git.args(["archive", "--format=tar", "--output"]).arg(&archive).arg(commit);
    git.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
    run_to_end(&mut git, UNPACK_TIMEOUT).with_context(|| {
        format!("the history lacks the released commit {commit}; in a shallow clone run `git fetch --unshallow`")
    })?;
    let mut tar = Command::new("tar");
    tar.arg("--extract").arg("--file").arg(&archive).arg("--directory").arg(&partial);
    run_to_end(&mut tar, UNPACK_TIMEOUT)?;
    fs::remove_file(archive)?;
    Ok(fs::rename(partial, source)?)
}

const PEER: &str = include_str!("../../released/peer.rs");
const WITH_OWN_PROFILE: [&str; 3] = ["mingle-agent", "mingle-council", "openraft"];
const UNPACK_TIMEOUT: Duration = Duration::from_secs(60);
const COMPILE_TIMEOUT: Duration = Duration::from_secs(30 * 60);
