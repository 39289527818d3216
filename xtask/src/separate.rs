//! `cargo xtask separate`: checks the packages that have a workspace of their own.

use anyhow::{Context as _, Result};

use crate::shell::{cargo, run as shell, target_folder};
use crate::tools;

/// The benchmarks that use the public interface next to the clients of other systems.
const LINTED: [&str; 2] = ["bench/data", "bench/nats"];
/// The packages that need a nightly toolchain, or that contain only other systems.
const OTHERS: [&str; 2] = ["bench/peers/rust", "fuzz"];

/// What the client of etcd needs to compile. Debian packages the standard types separately.
const PROTOC: [(&str, &str); 2] = [
    ("protoc", "protobuf-compiler"),
    ("/usr/include/google/protobuf/descriptor.proto", "libprotobuf-dev"),
];

/// Checks all lock files, and runs rustfmt and Clippy on the benchmarks.
///
/// # Errors
///
/// Fails if a lock file is out of date, or at the first warning.
pub(crate) fn lint() -> Result<()> {
    let manifest = |package| format!("--manifest-path={package}/Cargo.toml");
    for package in LINTED.into_iter().chain(OTHERS) {
        let mut update =
            cargo(["update", "--quiet", "--workspace", "--locked", &manifest(package)]);
        shell(&mut update).with_context(|| format!("{package}/Cargo.lock is out of date"))?;
    }
    tools::install(&PROTOC);
    for package in LINTED {
        shell(&mut cargo(["fmt", "--check", &manifest(package)]))?;
        let mut clippy = cargo(["clippy", "--quiet", "--all-targets", &manifest(package)]);
        clippy.env("CARGO_TARGET_DIR", target_folder().join("separate"));
        shell(clippy.args(["--", "-D", "warnings"]))?;
    }
    Ok(())
}
