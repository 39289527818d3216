//! Builds and tests the static binary, which needs no other files.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

use super::agent::Agent;
use super::room::{Room, in_network_of};
use super::{build, folder, fresh, megabytes};
use crate::shell::output;

pub(super) const TARGET: &str = "x86_64-unknown-linux-musl";

/// Builds the binary and runs it in an otherwise empty root folder.
///
/// # Errors
///
/// Fails if the binary cannot be built, needs a library, or does not work there.
pub(super) fn check() -> Result<()> {
    let binary = built(TARGET)?;
    println!("{}: {}", binary.display(), megabytes(&binary)?);
    needs_nothing(&binary)?;
    let root = fresh("empty")?;
    fs::copy(&binary, root.join("mingle"))?;
    let room = Room::locked(&root, "65532:65532", "");
    let first = Agent::start(room.command(["/mingle", "agent", "--name", "first", "--json"]))?;
    first.check(&room, "/mingle")?;
    println!("an agent runs in a root with nothing but its binary, as {}", memory(first.id())?);
    finds_names(&room, &first)?;
    let took = first.leave("TERM")?;
    println!("it left the cluster and ended {} ms after SIGTERM", took.as_millis());
    Ok(())
}

/// Compiles the binary and returns its path in `target/package`.
pub(super) fn built(target: &str) -> Result<PathBuf> {
    let name = format!("mingle-{}-{target}", env!("CARGO_PKG_VERSION"));
    let place = folder().join(name);
    fs::copy(build(Some(target))?, &place)?;
    Ok(place)
}

/// Checks that the binary has no dynamic loader and needs no shared libraries.
pub(super) fn needs_nothing(binary: &Path) -> Result<()> {
    let headers = |file: &Path| {
        output(Command::new("readelf").args(["--wide", "--program-headers", "--dynamic"]).arg(file))
    };
    let is_free = |text: &str| !text.contains("INTERP") && !text.contains("(NEEDED)");
    ensure!(!is_free(&headers(Path::new("/bin/sh"))?), "readelf does not show what /bin/sh needs");
    ensure!(is_free(&headers(binary)?), "{} is linked dynamically", binary.display());
    Ok(())
}

/// Returns the resident memory of a process.
fn memory(process: u32) -> Result<String> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    Ok(format!("{} resident", line.context("no VmRSS in its status")?.trim()))
}

/// Checks that other agents can join by a name from `/etc/hosts` or from a name server.
fn finds_names(room: &Room, first: &Agent) -> Result<()> {
    let settings = room.root().join("etc");
    fs::create_dir(&settings)?;
    ensure!(
        joins(room, first, "mingle").is_err(),
        "an agent resolved a name without /etc/hosts and a name server"
    );
    fs::write(settings.join("hosts"), "127.0.0.1 mingle\n")?;
    joins(room, first, "mingle").context("a name of /etc/hosts")?;
    fs::remove_file(settings.join("hosts"))?;
    let server = NameServer::start(first)?;
    let text = "nameserver 127.0.0.1\nsearch default.cluster.test cluster.test\noptions ndots:5\n";
    fs::write(settings.join("resolv.conf"), text)?;
    joins(room, first, "mingle").context("a name in a search domain, resolved over TCP")?;
    joins(room, first, "srv+_gossip._tcp.mingle.cluster.test").context("records of a service")?;
    drop(server);
    println!("agents can join by /etc/hosts, by a name in a search domain and by SRV records");
    Ok(())
}

/// Starts a second agent that joins the first by name, checks that both are alive, and stops it.
fn joins(room: &Room, first: &Agent, name: &str) -> Result<()> {
    let mut words = vec!["/mingle", "agent", "--name", "second", "--bind", "127.0.0.1:7947"];
    let place = format!("{name}{}", if name.contains('+') { "" } else { ":7946" });
    words.extend(["--http", "127.0.0.1:7375", "--json", "--join", &place]);
    let second = Agent::start(room.beside(first.id(), words))?;
    let members: Value = serde_json::from_str(&output(
        &mut room.beside(first.id(), ["/mingle", "members", "--state", "alive", "--json"]),
    )?)?;
    let count = members.as_array().map_or(0, Vec::len);
    ensure!(count == 2, "the first agent sees {members}");
    second.leave("TERM")?;
    Ok(())
}

/// A name server in an agent's network namespace. It is killed when this value is dropped.
struct NameServer(Child);

impl NameServer {
    fn start(agent: &Agent) -> Result<Self> {
        let script = folder().join("names.py");
        fs::write(&script, include_str!("names.py"))?;
        let mut command = in_network_of(agent.id(), ["python3"]);
        command.arg(script).stdout(Stdio::piped());
        let mut server = Self(command.spawn().context("can't start a name server")?);
        let stdout = server
            .0
            .stdout
            .take()
            .context("the standard output of the name server is not piped")?;
        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line)?;
        if line.trim() != "ready" {
            bail!("the name server is not ready");
        }
        Ok(server)
    }
}

impl Drop for NameServer {
    fn drop(&mut self) {
        // This fails if the name server has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
