//! Determines the commit that is compiled, for `mingle version`, and a flag for the linker.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=MINGLE_COMMIT");
    let is_release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    if is_release && loads_packed_relocations() {
        // Otherwise, each start reads a table of 2 MB, which stays resident.
        println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    }
    // Package builds set the variable themselves. Debug builds contain no commit, because a new one
    // would recompile all tests.
    if env::var_os("MINGLE_COMMIT").is_some() || !is_release {
        return;
    }
    if let Some(commit) = packaged().or_else(cloned) {
        println!("cargo::rustc-env=MINGLE_COMMIT={commit}");
    }
}

/// Returns `true` if the program is for this system, and that has glibc 2.36 or later.
fn loads_packed_relocations() -> bool {
    let version = || {
        let output = Command::new("getconf").arg("GNU_LIBC_VERSION").output().ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        text.trim().strip_prefix("glibc 2.")?.split('.').next()?.parse::<u32>().ok()
    };
    let is_native = |target: String| {
        target.ends_with("-linux-gnu") && env::var("HOST").is_ok_and(|host| host == target)
    };
    env::var("TARGET").is_ok_and(is_native) && version() >= Some(36)
}

/// Returns the commit that cargo stores in packages from a registry.
fn packaged() -> Option<String> {
    let noted = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    let (_, hash) = noted.split_once("\"sha1\": \"")?;
    hash.get(..12).map(str::to_owned)
}

/// Returns the commit of this clone, with a `+` if files have changed since.
fn cloned() -> Option<String> {
    // Ignore a repository in a folder further up, which does not contain these sources.
    if !Path::new("../../.git").exists() {
        return None;
    }
    // Git records each commit and each checkout in this log.
    let log = git(&["rev-parse", "--git-path", "logs/HEAD"])?;
    for path in ["..", &log].into_iter().filter(|path| Path::new(path).exists()) {
        println!("cargo::rerun-if-changed={path}");
    }
    git(&["describe", "--always", "--abbrev=12", "--exclude=*", "--dirty=+"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("--no-optional-locks").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
