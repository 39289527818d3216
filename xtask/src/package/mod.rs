//! `cargo xtask package`: builds everything that is released, and tests it in
//! its target environment.

mod agent;
mod arm64;
mod debian;
mod engines;
mod manifests;
mod power_cuts;
mod room;
mod static_binary;
mod wheels;
mod windows;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use clap::{Args, ValueEnum};

use crate::shell::{cargo, commit, output, root, run as shell, target_folder};
use crate::{notices, systems, tools};

/// Options of `cargo xtask package`.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Run only these parts.
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    only: Vec<Part>,
    #[command(flatten)]
    binaries: engines::Binaries,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// The crates for crates.io: package each one and compile it from its
    /// archive. Nothing is uploaded.
    Registry,
    /// The Kubernetes manifests and the text of the Containerfile.
    Manifests,
    /// The static binary, in an otherwise empty root folder.
    Static,
    /// The container image and the Compose file, with Podman.
    Container,
    /// The Kubernetes manifests on three nodes, with crashes and lost volumes.
    Kubernetes,
    /// An upgrade from the last release on such nodes, a failed rollout and a rollback, under load.
    KubernetesUpgrade,
    /// The static binary in a virtual machine that is killed twenty times.
    PowerCuts,
    /// The Debian package with its systemd unit, installed, run and purged in a fresh Debian.
    Debian,
    /// The wheels of the agent and of the Python client, installed into a new environment.
    Wheels,
    /// The static binary, the Debian package and the wheel for arm64, under emulation.
    Arm64,
    /// The archive for Windows, under Wine.
    Windows,
}

/// The required programs, and the Debian packages that contain them.
const TOOLS: [(&str, &str); 13] = [
    ("bash", "bash"),
    ("curl", "curl"),
    ("ip", "iproute2"),
    ("lintian", "lintian"),
    ("mmdebstrap", "mmdebstrap"),
    ("nsenter", "util-linux"),
    ("readelf", "binutils"),
    ("dpkg-shlibdeps", "dpkg-dev"),
    ("strip", "binutils"),
    ("python3", "python3"),
    ("systemd-nspawn", "systemd-container"),
    ("tar", "tar"),
    ("x86_64-linux-musl-gcc", "musl-tools"),
];

/// Builds and tests all parts, or the selected ones. The results are in `target/package`.
///
/// # Errors
///
/// Returns the error of the first part that fails, or the first missing tool.
pub(crate) fn run(options: &Options) -> Result<()> {
    let user = output(Command::new("id").arg("-u"))?;
    ensure!(user.trim() == "0", "this needs chroot; run it as root");
    fs::create_dir_all(folder())?;
    room::prepare()?;
    let is_wanted = |part: &&Part| options.only.is_empty() || options.only.contains(part);
    let parts: Vec<_> = Part::value_variants().iter().filter(is_wanted).collect();
    if options.binaries.agent.is_some() {
        let in_engines = [Part::Container, Part::Kubernetes, Part::KubernetesUpgrade];
        let other = parts.iter().find(|part| !in_engines.contains(part));
        ensure!(other.is_none(), "--agent works only for container and the Kubernetes parts");
    } else {
        tools::require(&TOOLS)?;
        if parts.iter().any(|part| !matches!(part, Part::Registry | Part::Manifests)) {
            notices::write(&folder())?;
        }
    }
    for part in parts {
        println!("== {part:?}");
        let began = Instant::now();
        part.run(&options.binaries).with_context(|| format!("{part:?}"))?;
        println!("== {part:?} passed after {:.1} s", began.elapsed().as_secs_f64());
    }
    Ok(())
}

impl Part {
    fn run(self, binaries: &engines::Binaries) -> Result<()> {
        match self {
            Self::Registry => {
                let publish = ["publish", "--workspace", "--dry-run", "--allow-dirty"];
                // In the usual directory, this would replace the agent that other checks run.
                shell(cargo(publish).arg("--target-dir").arg(target_folder().join("registry")))
            }
            Self::Manifests => manifests::check(),
            Self::Static => static_binary::check(),
            Self::Container => engines::check_containers(binaries),
            Self::Kubernetes => engines::check_failures(binaries),
            Self::KubernetesUpgrade => engines::check_upgrade(binaries),
            Self::PowerCuts => power_cuts::check(),
            Self::Debian => debian::check(),
            Self::Wheels => wheels::check(),
            Self::Arm64 => arm64::check(),
            Self::Windows => windows::check(),
        }
    }
}

/// Returns the folder for all results.
fn folder() -> PathBuf {
    target_folder().join("package")
}

/// Returns the path of the Containerfile.
fn container_file() -> PathBuf {
    root().join("deploy/container/Containerfile")
}

/// The Cargo arguments for released binaries.
const BUILD: [&str; 7] =
    ["rustc", "--locked", "--profile", "dist", "-p", "mingle-agent", "--bin=mingle"];
/// The last arguments, which save memory. Each start reads all relocations, so they are packed, which
/// needs glibc 2.36 or musl 1.2.4.
const LINK: [&str; 2] = ["--", "-Clink-arg=-Wl,-z,pack-relative-relocs"];

/// Compiles the agent for a target, or for this machine by default.
fn build(target: Option<&str>) -> Result<PathBuf> {
    let mut build = cargo(BUILD);
    build.env("MINGLE_COMMIT", commit()?);
    if let Some(target) = target {
        systems::aim(&mut build, target)?;
    }
    shell(build.args(LINK))?;
    Ok(target_folder().join(target.unwrap_or_default()).join("dist/mingle"))
}

/// Creates an empty folder with this name, and removes an earlier one.
fn fresh(name: &str) -> Result<PathBuf> {
    let folder = folder().join(name);
    if folder.exists() {
        fs::remove_dir_all(&folder).with_context(|| format!("emptying {}", folder.display()))?;
    }
    fs::create_dir_all(&folder)?;
    Ok(folder)
}

/// Returns the size of a file in MB.
fn megabytes(path: &Path) -> Result<String> {
    let bytes = fs::metadata(path).with_context(|| format!("reading {}", path.display()))?.len();
    Ok(format!("{}.{} MB", bytes / 1_000_000, bytes / 100_000 % 10))
}
