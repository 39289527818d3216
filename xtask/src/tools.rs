//! Installs the programs that some checks need.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};

use crate::shell::{cargo, output, root, run as shell, target_folder};

/// The programs that create networks and drop packets in them.
pub(crate) const NETWORK: [(&str, &str); 2] = [("ip", "iproute2"), ("nft", "nftables")];

/// Installs missing programs. `tools` has pairs of a program, or the absolute path of a file, and
/// the Debian package that contains it. A failure is only printed, because the caller checks which
/// programs are available.
pub(crate) fn install(tools: &[(&str, &str)]) {
    let missing = tools.iter().filter(|(tool, _)| !is_installed(tool));
    let packages: Vec<_> = missing.map(|(_, package)| *package).collect();
    if packages.is_empty() {
        return;
    }
    println!("installing {}", packages.join(" "));
    let install = |words: &[&str]| {
        let mut apt = Command::new("apt-get");
        shell(apt.args(words).env("DEBIAN_FRONTEND", "noninteractive"))
    };
    let result = apt_lock().and_then(|_lock| {
        // apt refuses to work if an earlier check was killed during an installation.
        let mut dpkg = Command::new("dpkg");
        shell(dpkg.args(["--configure", "--pending"]).env("DEBIAN_FRONTEND", "noninteractive"))?;
        install(&["-qq", "update"])?;
        install(&[&["-qq", "install", "-y", "--no-install-recommends"], &packages[..]].concat())
    });
    if let Err(error) = result {
        eprintln!("xtask: {error:#}");
    }
}

/// Waits until no other check uses apt, which refuses to run twice at once.
pub(crate) fn apt_lock() -> Result<File> {
    let file = File::create(target_folder().join("apt.lock"))?;
    file.lock()?;
    Ok(file)
}

/// Installs missing programs like [`install`], and fails if one is still missing.
pub(crate) fn require(tools: &[(&str, &str)]) -> Result<()> {
    install(tools);
    for (tool, package) in tools {
        ensure!(is_installed(tool), "{tool} is missing; install the package {package}");
    }
    Ok(())
}

/// Returns a folder with these packages of conda-forge, and installs them unless it has them.
pub(crate) fn conda(name: &str, packages: &[&str]) -> Result<PathBuf> {
    let folder = target_folder().join("conda").join(name);
    let (installed, wanted) = (folder.join("packages.txt"), packages.join(" "));
    if !fs::read_to_string(&installed).is_ok_and(|text| text == wanted) {
        let mut create = Command::new("micromamba");
        create.args(["create", "-q", "-y", "-c", "conda-forge", "-p"]).arg(&folder).args(packages);
        shell(&mut create).with_context(|| format!("micromamba must install {wanted}"))?;
        fs::write(installed, wanted)?;
    }
    Ok(folder)
}

/// Installs the standard library for a target, unless it is there.
pub(crate) fn rust_target(target: &str) -> Result<()> {
    let library =
        output(Command::new("rustc").args(["--print", "target-libdir", "--target", target]))?;
    if !Path::new(library.trim()).is_dir() {
        shell(Command::new("rustup").args(["target", "add", target]))?;
    }
    Ok(())
}

pub(crate) fn is_installed(program: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).any(|folder| folder.join(program).is_file())
}

/// Returns the path of a program from crates.io, and installs this version of it if it is missing.
/// It is compiled without optimisations, which takes a third of the time; its runs take only
/// seconds either way. The compiler has a low priority, because tests may run at the same time.
///
/// # Errors
///
/// Fails if the program cannot be installed.
pub(crate) fn crate_installed(
    folder: &Path,
    name: &str,
    version: &str,
    options: &[&str],
) -> Result<PathBuf> {
    let program = folder.join("bin").join(name);
    if output(Command::new(&program).arg("--version")).is_ok_and(|text| text.contains(version)) {
        return Ok(program);
    }
    println!("installing {name} {version} into {}", folder.display());
    let cargo = cargo(["install", "--quiet", "--locked", "--debug", "--version", version, name]);
    let mut install = Command::new("nice");
    install.arg("-n19").arg(cargo.get_program()).args(cargo.get_args()).current_dir(root());
    install.args(options).arg("--root").arg(folder).env("CARGO_PROFILE_DEV_DEBUG", "0");
    install.env_remove("CARGO_TARGET_DIR");
    shell(&mut install).with_context(|| format!("{name} {version} can't be installed"))?;
    Ok(program)
}
