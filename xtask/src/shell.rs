//! Runs other programs from the root of the repository.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};

/// Returns the root of the repository.
pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask is a folder of the repository")
}

/// Returns Cargo's target folder.
pub(crate) fn target_folder() -> PathBuf {
    root().join(env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| OsString::from("target")))
}

/// Creates a command for the Cargo that runs us.
pub(crate) fn cargo<'a>(arguments: impl IntoIterator<Item = &'a str>) -> Command {
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(arguments).current_dir(root());
    // `cargo run` sets these for us. ring's build script watches them, so a plain `cargo` would compile it
    // again, with all crates above it.
    let is_ours =
        |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_ours)) {
        command.env_remove(name);
    }
    command
}

/// Runs a command to its end. It shares our standard output and error.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("can't start {}", shown(command)))?;
    ensure!(status.success(), "{} ended with {status}", shown(command));
    Ok(())
}

/// Runs a command to its end and returns its standard output.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("can't start {}", shown(command)))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{} ended with {}:\n{errors}", shown(command), output.status);
    Ok(String::from_utf8(output.stdout)?)
}

/// Creates an `unshare` command that runs a program in new network and process namespaces. Its
/// addresses cannot conflict with others, and all its child processes end with it.
pub(crate) fn isolated() -> Result<Command> {
    let unshare = |more: &[&str]| {
        let mut command = Command::new("unshare");
        command.args(["--net", "--pid", "--fork", "--kill-child"]).args(more);
        command
    };
    let works =
        |more: &[&str]| unshare(more).arg("true").output().is_ok_and(|o| o.status.success());
    match () {
        () if works(&[]) => Ok(unshare(&[])),
        () if works(&["--map-root-user"]) => Ok(unshare(&["--map-root-user"])),
        () => bail!("this machine does not allow namespaces; run this as root"),
    }
}

/// Returns the command as one would type it.
fn shown(command: &Command) -> String {
    let program = Path::new(command.get_program()).file_name().unwrap_or(command.get_program());
    std::iter::once(program)
        .chain(command.get_args())
        .map(|word| word.to_string_lossy())
        .collect::<Vec<_>>()
        .join(" ")
}

/// Returns a number that depends only on the commit, so that every machine chooses the same checks.
///
/// # Errors
///
/// Fails outside of a Git repository.
pub(crate) fn turn_of_commit() -> Result<u64> {
    let hash = output(Command::new("git").args(["rev-parse", "HEAD"]).current_dir(root()))?;
    let start = hash.get(..12).context("git printed no commit hash")?;
    Ok(u64::from_str_radix(start, 16)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_names_the_failed_command() {
        let error = run(Command::new("false").arg("--x")).unwrap_err().to_string();
        assert!(error.starts_with("false --x ended with exit status: 1"), "{error}");
    }

    #[test]
    fn the_root_is_the_folder_of_the_workspace() {
        assert!(root().join("xtask/Cargo.toml").is_file());
    }
}
