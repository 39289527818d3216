//! Tests the image with Podman, and the manifests with Kubernetes. The tests themselves are the
//! scripts in `engines`.

use std::path::{self, Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, Result};
use clap::Args;

use super::{folder, fresh, manifests, static_binary};
use crate::interop::interop;
use crate::shell::{output, root, run as shell};
use crate::{agent, notices, tools};

/// Binaries that need not be compiled.
#[derive(Debug, Args)]
pub(super) struct Binaries {
    /// Put this binary into the image, instead of the static one. Only for the parts container,
    /// kubernetes and kubernetes-upgrade.
    #[arg(long, value_name = "FILE", requires = "only")]
    pub(super) agent: Option<PathBuf>,
    /// Upgrade from this source directory and binary, instead of compiling the last release.
    #[arg(long, value_names = ["SOURCE", "FILE"], action = clap::ArgAction::Set)]
    released: Vec<PathBuf>,
}

/// The programs that the hosts need, and the Debian packages that contain them.
const PODMAN: [(&str, &str); 9] = [
    ("/usr/lib/podman/aardvark-dns", "aardvark-dns"),
    ("/usr/lib/podman/netavark", "netavark"),
    ("catatonit", "catatonit"),
    ("ip", "iproute2"),
    ("iptables", "iptables"),
    ("podman", "podman"),
    ("python3", "python3"),
    ("runc", "runc"),
    ("strip", "binutils"),
];
/// The further programs that the nodes of Kubernetes need.
const NODES: [(&str, &str); 6] = [
    ("/usr/lib/cni/bridge", "containernetworking-plugins"),
    ("/usr/share/doc/busybox-static/copyright", "busybox-static"),
    ("containerd", "containerd"),
    ("dig", "bind9-dnsutils"),
    ("nft", "nftables"),
    ("openssl", "openssl"),
];
/// The packages from conda-forge.
const KUBERNETES: [&str; 5] = [
    "kubernetes-server=1.34.3",
    "kubernetes-node=1.34.3",
    "kubernetes-client=1.34.3",
    "etcd=3.4.16",
    "coredns=1.8.4",
];

/// Follows the manual's page about containers with Podman.
pub(super) fn check_containers(binaries: &Binaries) -> Result<()> {
    run_script("containers", &manifests::tools()?, binaries, &[])
}

/// Installs the manifests, and takes the voters through failures.
pub(super) fn check_failures(binaries: &Binaries) -> Result<()> {
    tools::require(&NODES)?;
    run_script("failures", &kubernetes()?, binaries, &[])
}

/// Upgrades from the last release under load, and rolls back.
pub(super) fn check_upgrade(binaries: &Binaries) -> Result<()> {
    tools::require(&NODES)?;
    let released = match &binaries.released[..] {
        [source, agent] => [path::absolute(source)?, path::absolute(agent)?],
        _ => last_release()?,
    };
    run_script("upgrade", &kubernetes()?, binaries, &released)
}

/// Returns the folder of `kubectl` and the servers.
pub(super) fn kubernetes() -> Result<PathBuf> {
    Ok(tools::conda("kubernetes", &KUBERNETES)?.join("bin"))
}

/// Runs a script with the programs in a folder. The script isolates itself from this machine.
fn run_script(name: &str, programs: &Path, binaries: &Binaries, more: &[PathBuf]) -> Result<()> {
    tools::require(&PODMAN)?;
    let logs = fresh(name)?;
    let (notices, agent) = match &binaries.agent {
        Some(agent) => (empty_notices()?, path::absolute(agent)?),
        None => (folder(), static_binary::built(static_binary::TARGET)?),
    };
    let mut script = Command::new("python3");
    script.arg("-B").arg(root().join(format!("xtask/src/package/engines/{name}.py")));
    script.args([&logs, root(), &notices, &agent]).args(more);
    script.env("PATH", format!("{}:{}", programs.display(), env::var("PATH")?));
    shell(&mut script).with_context(|| format!("the logs are in {}", logs.display()))
}

/// Returns a folder with empty licence notices, for an image that is never released.
fn empty_notices() -> Result<PathBuf> {
    let folder = fresh("empty-notices")?;
    for file in notices::FILES {
        fs::write(folder.join(file), "")?;
    }
    Ok(folder)
}

/// Compiles the last release, and returns the paths of its source and its agent.
fn last_release() -> Result<[PathBuf; 2]> {
    agent::for_tests(&[])?;
    let paths = output(interop().arg("last-release").env_remove("MINGLE_COMMIT"))?;
    let (agent, source) = paths.trim().split_once('\n').context("a path is missing")?;
    Ok([source.into(), agent.into()])
}
