//! Builds the Debian package, and installs, runs, removes and purges it in a fresh Debian.

use std::collections::BTreeSet;
use std::env;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};

use super::agent::Agent;
use super::room::Room;
use super::{build, folder, fresh, megabytes};
use crate::shell::{output, root, run as shell, target_folder};
use crate::systems::ARM64_LIBRARIES;
use crate::{notices, tools};

/// Builds the package and tests its whole life cycle.
///
/// # Errors
///
/// Fails if the package cannot be built, does not work after the installation,
/// or leaves files behind.
pub(super) fn check() -> Result<()> {
    let package = packaged(None)?;
    println!("{}: {}", package.display(), megabytes(&package)?);
    lint(&package)?;
    let root = debian("debian", "amd64", &[])?;
    let room = Room::new(&root);
    let before = listed(&root)?;
    install(&room, &package)?;
    works(&room)?;
    unit_is_sound(&room)?;
    keeps_settings(&room, &package)?;
    shell(&mut room.command(["dpkg", "--purge", "mingle"]))?;
    let after = listed(&root)?;
    let left: Vec<_> = before.symmetric_difference(&after).collect();
    ensure!(
        left.is_empty(),
        "the files before the installation and after the purge differ:\n{left:#?}"
    );
    println!("installed, run, removed and purged; no files are left");
    serves(&package)?;
    init_works(&package)?;
    recipes_work(&package)
}

/// Compiles the agent for a target or for this machine, generates its documentation, and builds the package.
pub(super) fn packaged(target: Option<&str>) -> Result<PathBuf> {
    let program = build(target)?;
    let maintainer = env::var("MINGLE_MAINTAINER").or_else(|_| last_commit("%an <%ae>"))?;
    let described = program.with_file_name("described");
    describe(&program, &described)?;
    write_changelog(&maintainer, &described)?;
    let deb = tools::crate_installed(&target_folder().join("tools"), "cargo-deb", "3.8.0", &[])?;
    let mut pack = Command::new(deb);
    pack.args(["--locked", "--no-build", "--profile", "dist", "--package", "mingle-agent"]);
    pack.args(["--maintainer", &maintainer]);
    pack.args(target.into_iter().flat_map(|target| ["--target", target]));
    let results = fresh(if target.is_some() { "deb-arm64" } else { "deb" })?;
    shell(pack.arg("--output").arg(&results).current_dir(root()))?;
    let found = fs::read_dir(results)?.next().context("no package was made")??;
    Ok(found.path())
}

/// Generates the manual pages, completions and default settings with the agent itself. Writes them
/// and the licence notices to the folder that the agent's manifest names.
fn describe(program: &Path, folder: &Path) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    fs::create_dir_all(folder.join("man"))?;
    let print = |words: &[&str]| output(Command::new(program).args(words).envs([ARM64_LIBRARIES]));
    let mut pages = vec![folder.join("man/mingle.1")];
    fs::write(&pages[0], print(&["man"])?)?;
    for command in commands(&print(&["--help"])?) {
        let page = folder.join(format!("man/mingle-{command}.1"));
        fs::write(&page, print(&["man", command])?)?;
        pages.push(page);
    }
    ensure!(pages.len() > 1, "found no commands in `mingle --help`");
    shell(Command::new("gzip").args(["--best", "--no-name"]).args(pages))?;
    for shell in ["bash", "fish", "zsh"] {
        fs::write(folder.join(format!("mingle.{shell}")), print(&["completions", shell])?)?;
    }
    fs::write(folder.join("mingle.toml"), print(&["config", "init"])?)?;
    for file in notices::FILES {
        fs::copy(super::folder().join(file), folder.join(file))?;
    }
    Ok(())
}

/// Returns the commands that a help text lists.
fn commands(help: &str) -> Vec<&str> {
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let lines = listed.take_while(|line| !line.ends_with(':'));
    let names = lines.filter(|line| line.starts_with("  ") && !line.starts_with("   "));
    names.filter_map(|line| line.split_whitespace().next()).collect()
}

/// Writes the changelog that Debian requires of each package.
fn write_changelog(maintainer: &str, folder: &Path) -> Result<()> {
    let title = format!("mingle ({}-1) unstable; urgency=medium", env!("CARGO_PKG_VERSION"));
    let date = last_commit("%cD")?;
    let path = folder.join("changelog.Debian");
    fs::write(&path, format!("{title}\n\n  * New version.\n\n -- {maintainer}  {date}\n"))?;
    shell(Command::new("gzip").args(["--best", "--no-name"]).arg(path))
}

/// Describes the current commit in a format of `git log`.
fn last_commit(format: &str) -> Result<String> {
    let mut log = Command::new("git");
    log.args(["log", "-1", &format!("--format={format}")]).current_dir(root());
    Ok(output(&mut log)?.trim().to_owned())
}

/// Checks the package with lintian. Two tags are suppressed: the package closes no Debian bug, and
/// its synopsis begins with an article on purpose.
pub(super) fn lint(package: &Path) -> Result<()> {
    let mut lint = Command::new("lintian");
    lint.args(["--allow-root", "--fail-on", "error,warning", "--suppress-tags"]);
    lint.arg("initial-upload-closes-no-bugs,description-synopsis-starts-with-article");
    shell(lint.arg(package))
}

/// Creates the root folder of a fresh Debian. It has the same release as this machine,
/// because the package needs the libraries that it was linked with. The downloaded system is
/// kept for the next run.
pub(super) fn debian(name: &str, architecture: &str, packages: &[&str]) -> Result<PathBuf> {
    let release = fs::read_to_string("/etc/os-release")?;
    let release = release.lines().find_map(|line| line.strip_prefix("VERSION_CODENAME="));
    let release = release.context("/etc/os-release names no release; this needs a Debian")?;
    let packages = [&["procps", "systemd-sysv"], packages].concat().join(",");
    let archive = folder().join(format!("debian-{release}-{architecture}-{packages}.tar"));
    if !archive.is_file() {
        let partial = folder().join("debian.partial.tar");
        let mut make = Command::new("mmdebstrap");
        make.arg(format!("--architectures={architecture}"));
        make.args(["--quiet", "--variant=minbase", &format!("--include={packages}"), release]);
        shell(make.arg(&partial))?;
        fs::rename(partial, &archive)?;
    }
    let root = fresh(name)?;
    shell(
        Command::new("tar")
            .args(["--extract", "--numeric-owner", "--file"])
            .arg(archive)
            .arg("--directory")
            .arg(&root),
    )?;
    Ok(root)
}

/// Lists all files with their type, mode, owner and size, except the package manager's records and
/// temporary files.
fn listed(root: &Path) -> Result<BTreeSet<String>> {
    let mut find = Command::new("find");
    find.arg(root).args(["-xdev", "-regextype", "egrep"]);
    find.args(["-regex", r".*/debian/(proc|run|var/(cache|log|lib/dpkg))", "-prune"]);
    find.args(["-o", "-type", "d", "-printf", r"%y %m %U:%G %P\n"]);
    find.args(["-o", "-printf", r"%y %m %U:%G %s %P\n"]);
    Ok(output(&mut find)?.lines().map(str::to_owned).collect())
}

pub(super) fn install(room: &Room, package: &Path) -> Result<()> {
    fs::copy(package, room.root().join("tmp/mingle.deb"))?;
    let installed = shell(&mut room.command(["dpkg", "--install", "/tmp/mingle.deb"]));
    fs::remove_file(room.root().join("tmp/mingle.deb"))?;
    installed
}

/// Checks the installed files, and that the agent runs with the command line of the systemd unit.
pub(super) fn works(room: &Room) -> Result<()> {
    shell(&mut room.command(["dpkg", "--verify", "mingle"]))?;
    let version = output(&mut room.command(["mingle", "version"]))?;
    let wanted = format!("mingle {} ({})\n", env!("CARGO_PKG_VERSION"), super::commit()?);
    ensure!(version.starts_with(&wanted), "`mingle version` printed {version:?}");
    shell(&mut room.command(["mingle", "config", "check", SETTINGS]))?;
    shell(&mut room.command(["bash", "-n", "/usr/share/bash-completion/completions/mingle"]))?;
    let unit = fs::read_to_string(room.root().join("usr/lib/systemd/system/mingle.service"))?;
    let start = unit.lines().find_map(|line| line.strip_prefix("ExecStart="));
    let start = start.context("the unit has no ExecStart")?;
    let words = start.split_whitespace().chain(["--json"]);
    let agent = Agent::start(room.command(words)).context("with the command line of the unit")?;
    agent.check(room, "/usr/bin/mingle")?;
    agent.leave("TERM")?;
    shell(&mut room.command(["mingle", "demo"]))
}

const SETTINGS: &str = "/etc/mingle/mingle.toml";

/// Checks that systemd accepts the unit and gives it a low exposure level, and that the package
/// does not enable it.
fn unit_is_sound(room: &Room) -> Result<()> {
    let analyze = |words: &[&str]| room.command([&["systemd-analyze"], words].concat());
    // The minimal Debian has no `man` to look up the unit's documentation with.
    shell(&mut analyze(&["verify", "--man=no", "mingle.service"]))?;
    let security = ["security", "--offline=true", "--no-pager", "mingle.service"];
    let strict = ["--threshold=1"];
    ensure!(
        output(&mut analyze(&[&security[..], &strict].concat())).is_err(),
        "systemd-analyze accepts every threshold, so its result means nothing"
    );
    let text = output(&mut analyze(&[&security[..], &["--threshold=17"]].concat()))?;
    println!("{}", text.lines().last().unwrap_or_default());
    let enabled = room.command(["systemctl", "is-enabled", "mingle.service"]).output()?;
    let enabled = String::from_utf8_lossy(&enabled.stdout).into_owned();
    ensure!(enabled.trim() == "disabled", "the unit is {enabled}, not disabled");
    Ok(())
}

/// Checks that an upgrade and a removal keep the operator's settings.
fn keeps_settings(room: &Room, package: &Path) -> Result<()> {
    let settings = room.root().join(&SETTINGS[1..]);
    let text = fs::read_to_string(&settings)? + "label = \"kept\"\n";
    fs::write(&settings, &text)?;
    let is_kept = || Ok::<_, std::io::Error>(fs::read_to_string(&settings)? == text);
    install(room, package)?;
    ensure!(is_kept()?, "an upgrade changes {SETTINGS}");
    shell(&mut room.command(["dpkg", "--remove", "mingle"]))?;
    ensure!(is_kept()?, "a removal changes {SETTINGS}");
    ensure!(!room.root().join("usr/bin/mingle").exists(), "a removal leaves the program");
    Ok(())
}

/// Boots a Debian with systemd and runs `boot.sh` in it, which tests the service.
fn serves(package: &Path) -> Result<()> {
    let root = debian("booted", "amd64", &[])?;
    fs::copy(package, root.join("mingle.deb"))?;
    boot(&root, package, include_str!("boot.sh"))?;
    println!("the service starts, is reloaded, upgraded, stopped and purged under systemd");
    Ok(())
}

/// Runs `mingle init` in a booted Debian, for the first machine of a cluster and for a further one.
fn init_works(package: &Path) -> Result<()> {
    let system = debian("init", "amd64", &["iproute2"])?;
    fs::copy(package, system.join("mingle.deb"))?;
    fs::copy(root().join("docs/operating/systemd-recipes.md"), system.join("systemd-recipes.md"))?;
    boot(&system, package, include_str!("init.sh"))?;
    println!("mingle init sets up the service, with and without an invitation");
    Ok(())
}

/// Runs the commands of the manual's recipes in a booted Debian, next to the programs that they are for.
fn recipes_work(package: &Path) -> Result<()> {
    let programs =
        "bind9-dnsutils curl dbus iproute2 iputils-ping nginx polkitd sudo systemd-resolved";
    let system = debian("recipes", "amd64", &programs.split(' ').collect::<Vec<_>>())?;
    fs::copy(root().join("docs/operating/systemd-recipes.md"), system.join("systemd-recipes.md"))?;
    boot(&system, package, include_str!("recipes.sh"))?;
    println!("all recipes work under systemd");
    Ok(())
}

/// Installs the package, boots the system, and runs a script in it.
fn boot(root: &Path, package: &Path, script: &str) -> Result<()> {
    install(&Room::new(root), package)?;
    fs::write(root.join("boot.sh"), script)?;
    let units = root.join("etc/systemd/system");
    fs::write(units.join("test.service"), TEST_UNIT)?;
    symlink("../test.service", units.join("multi-user.target.wants/test.service"))?;
    let mut boot = Command::new("timeout");
    boot.args(["300", "systemd-nspawn", "--quiet", "--register=no", "--keep-unit"]);
    boot.args(["--private-network", "--boot", "--directory"]).arg(root);
    // systemd prints its boot messages here. The results are in the log of the script.
    boot.stdin(Stdio::null()).stdout(Stdio::null());
    let booted = shell(&mut boot);
    let log = fs::read_to_string(root.join("boot.log")).unwrap_or_default();
    ensure!(log.lines().any(|line| line == "all is well"), "under systemd:\n{log}");
    booted
}

const TEST_UNIT: &str = "\
[Unit]
After=basic.target
[Service]
Type=oneshot
ExecStart=/bin/bash /boot.sh
";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_found_in_a_help_text() {
        let help = "Usage: x\n\nCommands:\n\nA group\n  one    Does it\n         at once\n\nMore\n  two-b  Too\n\nOptions:\n  -h\n";
        assert_eq!(commands(help), ["one", "two-b"]);
    }
}
