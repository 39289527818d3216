//! Checks that this machine can run chaos cases, and cleans up after runs that were killed.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;

use super::namespace::{NAMESPACES, Namespace, TOOL_TIMEOUT, ip};
use crate::peers::run_to_end;

/// Returns what this machine lacks for chaos cases, each with a remedy. Empty if nothing is
/// missing.
pub(crate) fn unmet_needs() -> Vec<String> {
    let tools = TOOLS.iter().filter(|(tool, _)| !is_installed(tool)).map(|(tool, package)| {
        format!("`{tool}` is not in PATH; install it with `apt-get install {package}`")
    });
    let root = (!geteuid().is_root()).then(|| {
        "network namespaces, nftables and mounts need root; run this command as root".to_owned()
    });
    tools.chain(root).collect()
}

/// Required programs, and the Debian packages that contain them.
const TOOLS: [(&str, &str); 5] = [
    ("ip", "iproute2"),
    ("nft", "nftables"),
    ("mount", "mount"),
    ("unshare", "util-linux"),
    ("dnsmasq", "dnsmasq-base"),
];

fn is_installed(program: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).any(|folder| folder.join(program).is_file())
}

/// Returns the prefix for the names of all namespaces and mounts that this process creates.
pub(super) fn prefix() -> String {
    format!("{PREFIX}{}", std::process::id())
}

const PREFIX: &str = "mingle-chaos-";

/// Removes the namespaces and mounts of earlier runs that were killed before they could clean up.
///
/// # Errors
///
/// Fails if a namespace or mount cannot be removed.
pub(crate) fn sweep() -> Result<()> {
    let entries = fs::read_dir(NAMESPACES).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    for name in names.filter(|name| is_orphaned(name)) {
        eprintln!("removing {name}, left over from an earlier run");
        for pid in ip(&["netns", "pids", &name])?.lines().filter_map(|line| line.parse().ok()) {
            let _ = Pid::from_raw(pid).map(|pid| kill_process(pid, Signal::KILL));
        }
        ip(&["netns", "del", &name])?;
    }
    let mounts = fs::read_to_string("/proc/mounts").unwrap_or_default();
    for line in mounts.lines() {
        let mut words = line.split(' ');
        let (source, target) = (words.next().unwrap_or(""), words.next().unwrap_or(""));
        if is_orphaned(source) {
            eprintln!("unmounting {target}, left over from an earlier run");
            unmount(Path::new(target))?;
        }
    }
    Ok(())
}

/// Runs `work` in a new network namespace, which its threads and processes inherit.
///
/// # Errors
///
/// Fails if the namespace cannot be created, and returns the errors of `work`.
pub(crate) fn isolated<T: Send>(name: &str, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    Namespace::create(&format!("{}-{name}", prefix()))?.run(work)
}

/// Checks whether the process that created this has ended. If another process has reused its id,
/// the cleanup only happens later.
fn is_orphaned(name: &str) -> bool {
    let pid = name.strip_prefix(PREFIX).and_then(|rest| rest.split('-').next());
    pid.is_some_and(|pid| !Path::new("/proc").join(pid).exists())
}

/// A small file system in memory. It is unmounted when this value is dropped.
#[derive(Debug)]
pub(super) struct SmallDisk {
    folder: TempDir,
}

impl SmallDisk {
    /// Mounts a file system of this size.
    pub(super) fn mount(bytes: u64) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix(PREFIX).tempdir()?;
        let options = format!("size={bytes},mode=0755");
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &options, &prefix()]).arg(folder.path());
        run_to_end(&mut mount, TOOL_TIMEOUT)?;
        Ok(Self { folder })
    }

    /// Returns the mount point.
    pub(super) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Fills the disk.
    pub(super) fn fill(&self) -> Result<()> {
        let mut filler =
            fs::File::create(self.filler()).context("creating the file that fills the disk")?;
        // Write until the disk is full.
        while std::io::Write::write(&mut filler, &[0; 512]).is_ok_and(|written| written > 0) {}
        Ok(())
    }

    /// Frees the space again.
    pub(super) fn clear(&self) -> Result<()> {
        fs::remove_file(self.filler()).context("removing the file that fills the disk")
    }

    fn filler(&self) -> PathBuf {
        self.folder().join("filler")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        if let Err(error) = unmount(self.folder()) {
            eprintln!("{error:#}");
        }
    }
}

/// Unmounts lazily, because an agent that is about to be killed may still have a file open.
fn unmount(folder: &Path) -> Result<()> {
    run_to_end(Command::new("umount").arg("--lazy").arg(folder), TOOL_TIMEOUT).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_ended_processes_are_orphaned() {
        assert!(!is_orphaned(&format!("{}-1-hub", prefix())));
        assert!(is_orphaned("mingle-chaos-999999999-1-hub"));
        assert!(!is_orphaned("tmpfs"));
    }
}
