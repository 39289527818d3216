//! Runs programs in a root folder of their own, like a simple container.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::folder;

/// A root folder for programs. Their network has only a loopback and an interface that is not
/// connected. The network and all mounts disappear with the program.
#[derive(Debug, Clone)]
pub(super) struct Room {
    root: PathBuf,
    /// The numeric IDs of the user and the group, as `user:group`.
    user: String,
    /// The only writable folder, or an empty string if nothing is writable. `None` makes everything
    /// writable.
    writable: Option<String>,
}

impl Room {
    /// Creates a room whose programs run as root and can write everywhere.
    pub(super) fn new(root: &Path) -> Self {
        let (root, user) = (root.to_owned(), "0:0".to_owned());
        Self { root, user, writable: None }
    }

    /// Creates a room whose programs run as this user and can only write to one folder. An empty
    /// `writable` makes everything read-only.
    pub(super) fn locked(root: &Path, user: &str, writable: &str) -> Self {
        let (user, writable) = (user.to_owned(), Some(writable.to_owned()));
        Self { user, writable, ..Self::new(root) }
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    /// Creates a command for a program in this room. The started process becomes the program
    /// itself, so that signals reach it.
    pub(super) fn command<'a>(&self, words: impl IntoIterator<Item = &'a str>) -> Command {
        let mut command = Command::new("unshare");
        command.args(["--mount", "--net", "--", "bash"]).arg(script());
        command.arg(&self.root).arg(&self.user);
        match &self.writable {
            Some(writable) => command.args(["locked", writable]),
            None => command.args(["open", ""]),
        };
        set_environment(&mut command);
        command.args(words);
        command
    }

    /// Creates a command for a second program that shares the network and the
    /// mounts of a running one.
    pub(super) fn beside<'a>(
        &self,
        process: u32,
        words: impl IntoIterator<Item = &'a str>,
    ) -> Command {
        let (user, group) = self.user.split_once(':').unwrap_or((&self.user, &self.user));
        let mut command = Command::new("nsenter");
        command.args(["--target", &process.to_string(), "--mount", "--net", "--root", "--wd"]);
        command.args(["--setuid", user, "--setgid", group, "--"]);
        set_environment(&mut command);
        command.args(words);
        command
    }
}

/// Sets the environment variables. None of our own are passed on.
fn set_environment(command: &mut Command) {
    command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
}

/// Creates a command for a program of this machine in the network namespace of a process.
pub(super) fn in_network_of<'a>(process: u32, words: impl IntoIterator<Item = &'a str>) -> Command {
    let mut command = Command::new("nsenter");
    command.args(["--target", &process.to_string(), "--net", "--"]).args(words);
    command
}

/// Writes the script that enters a room. This must run before the first program is started.
pub(super) fn prepare() -> Result<()> {
    Ok(fs::write(script(), ENTER)?)
}

fn script() -> PathBuf {
    folder().join("enter.sh")
}

/// Sets up the network and the mounts, and then replaces itself with the
/// program in the root folder.
const ENTER: &str = r#"set -e
root=$1 user=$2 kind=$3 writable=$4
shift 4
ip link set lo up
ip link add name eth0 type veth peer name nowhere
ip address add 10.66.77.1/24 dev eth0
ip link set eth0 up
ip link set nowhere up
ip route add default dev eth0
if [ "$kind" = locked ]; then
    mount --bind "$root" "$root"
    if [ -n "$writable" ]; then mount --bind "$root$writable" "$root$writable"; fi
    mount -o remount,bind,ro "$root"
fi
exec chroot --userspec="$user" --groups= "$root" "$@"
"#;
