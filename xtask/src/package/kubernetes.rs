//! Tests the manifests with the control plane of Kubernetes, kube-proxy and CoreDNS.

use std::env;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result};

use super::{container, fresh};
use crate::shell::{root, run as shell};
use crate::tools;

const PACKAGES: [&str; 4] =
    ["kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "etcd=3.4.16", "coredns=1.8.4"];
/// The commit of mingle 0.3.0, whose manifests today's must be able to replace.
const RELEASED: &str = "c63f2fa2";

/// Runs `kubernetes/cluster.py` in namespaces of its own.
///
/// # Errors
///
/// Fails if a program cannot be installed, or if a test fails.
pub(super) fn check() -> Result<()> {
    tools::require(&[("nft", "nftables"), ("dig", "bind9-dnsutils"), ("openssl", "openssl")])?;
    let (image, logs, released) = (container::image()?, fresh("kubernetes")?, fresh("released")?);
    let mut extract = Command::new("sh");
    extract.args(["-c", r#"git archive "$0":deploy/kubernetes | tar --extract --directory "$1""#]);
    shell(extract.arg(RELEASED).arg(&released).current_dir(root()))?;
    let mut test = Command::new("unshare");
    test.args(["--net", "--pid", "--fork", "--mount-proc", "--kill-child", "python3"]);
    test.arg(root().join("xtask/src/package/kubernetes/cluster.py"));
    test.args([&root().join("deploy/kubernetes"), &released, &image, &logs]);
    test.env("PATH", format!("{}:{}", env::var("PATH")?, programs()?.display()));
    shell(&mut test).with_context(|| format!("the logs are in {}", logs.display()))
}

/// Returns the folder of `kubectl` and the servers.
pub(super) fn programs() -> Result<PathBuf> {
    Ok(tools::conda("kubernetes", &PACKAGES)?.join("bin"))
}
