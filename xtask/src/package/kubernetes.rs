//! Tests the manifests with the control plane of Kubernetes, kube-proxy and CoreDNS.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, Result};

use super::{container, fresh};
use crate::interop::interop;
use crate::shell::{output, root, run as shell};
use crate::{agent, tools};

const PACKAGES: [&str; 4] =
    ["kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "etcd=3.4.16", "coredns=1.8.4"];

/// Runs `kubernetes/cluster.py` in namespaces of its own.
///
/// # Errors
///
/// Fails if a program cannot be installed, or if a test fails.
pub(super) fn check() -> Result<()> {
    tools::require(&[("nft", "nftables"), ("dig", "bind9-dnsutils"), ("openssl", "openssl")])?;
    let (images, logs) = (fresh("images")?, fresh("kubernetes")?);
    fs::rename(container::image()?, images.join(env!("CARGO_PKG_VERSION")))?;
    let released = add_last_release(&images)?;
    let mut test = Command::new("unshare");
    test.args(["--net", "--pid", "--fork", "--mount-proc", "--kill-child", "python3"]);
    test.arg(root().join("xtask/src/package/kubernetes/cluster.py"));
    test.args([root(), &released].map(|source| source.join("deploy/kubernetes")));
    test.args([&images, &logs]);
    test.env("PATH", format!("{}:{}", env::var("PATH")?, programs()?.display()));
    shell(&mut test).with_context(|| format!("the logs are in {}", logs.display()))
}

/// Makes an image of the last release, named like its tag. Returns the folder of its source.
fn add_last_release(images: &Path) -> Result<PathBuf> {
    agent::for_tests(&[])?;
    let paths = output(interop().arg("last-release").env_remove("MINGLE_COMMIT"))?;
    let (agent, source) = paths.trim().split_once('\n').context("a path is missing")?;
    let version = output(Command::new(agent).arg("--version"))?;
    let image = images.join(version.split_whitespace().nth(1).context("it has no version")?);
    let copy = r#"install -D "$0" "$1/usr/bin/mingle"
        ldd "$0" | grep --only-matching '/[^ ]*' | xargs cp --parents --target-directory "$1""#;
    shell(Command::new("sh").args(["-ec", copy, agent]).arg(image))?;
    Ok(source.into())
}

/// Returns the folder of `kubectl` and the servers.
pub(super) fn programs() -> Result<PathBuf> {
    Ok(tools::conda("kubernetes", &PACKAGES)?.join("bin"))
}
