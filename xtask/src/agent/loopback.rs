//! Agents for tests. Each has its own loopback address.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::agent::process::Process;

/// The location of an agent: the number of its cluster, and its own number in that cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) cluster: u8,
    pub(crate) agent: u8,
}

impl Place {
    pub(crate) fn ip(self) -> Ipv4Addr {
        Ipv4Addr::new(127, 7, self.cluster, self.agent)
    }

    /// Returns the agent's default name.
    pub(crate) fn name(self) -> String {
        format!("{}-{}", self.cluster, self.agent)
    }

    pub(crate) fn gossip(self) -> SocketAddr {
        (self.ip(), 7946).into()
    }

    pub(crate) fn http(self) -> SocketAddr {
        (self.ip(), 7374).into()
    }
}

/// A running agent. It is killed when this value is dropped.
#[derive(Debug)]
pub(crate) struct Agent {
    pub(crate) process: Process,
    pub(crate) place: Place,
}

impl Agent {
    /// Starts an agent that logs to a file in `folder`, and waits until it is ready.
    pub(crate) fn start(
        program: &Path,
        folder: &Path,
        place: Place,
        more: &[&str],
    ) -> Result<Self> {
        let log = File::create(folder.join(format!("{}.log", place.name())))?;
        Self::start_with(program, place, more, log.into())
    }

    /// Starts an agent with another destination for its log.
    pub(crate) fn start_with(
        program: &Path,
        place: Place,
        more: &[&str],
        log: Stdio,
    ) -> Result<Self> {
        let name = place.name();
        let (bind, http) = (place.gossip().to_string(), place.http().to_string());
        let mut command = Command::new(program);
        command.args(["agent", "--json", "--profile", "local", "--http", &http]).args(more);
        for (flag, value) in [("--name", &name), ("--bind", &bind)] {
            if !more.contains(&flag) {
                command.args([flag, value]);
            }
        }
        // For `cargo xtask otel`, which would otherwise wait a minute for each export.
        command.env("OTEL_METRIC_EXPORT_INTERVAL", "200");
        command.stdin(Stdio::null()).stderr(log);
        Ok(Self { process: Process::start(command)?, place })
    }

    /// Fetches `/metrics`.
    pub(crate) fn metrics(&self) -> Result<String> {
        get(self.place.http(), "/metrics")
    }
}

/// An agent that is repeatedly paused and resumed, until this value is dropped.
#[derive(Debug)]
pub(crate) struct Stutter {
    end: Arc<AtomicBool>,
    turns: Option<JoinHandle<Result<()>>>,
}

impl Stutter {
    pub(crate) fn start(agent: Agent, still: Duration, run: Duration) -> Self {
        let end = Arc::new(AtomicBool::new(false));
        let ended = Arc::clone(&end);
        let turns = thread::spawn(move || {
            while !ended.load(Ordering::Relaxed) {
                agent.process.signal("STOP")?;
                thread::sleep(still);
                agent.process.signal("CONT")?;
                thread::sleep(run);
            }
            Ok(())
        });
        Self { end, turns: Some(turns) }
    }
}

impl Drop for Stutter {
    fn drop(&mut self) {
        self.end.store(true, Ordering::Relaxed);
        if let Some(Ok(Err(error))) = self.turns.take().map(JoinHandle::join) {
            eprintln!("xtask: pausing an agent failed: {error:#}");
        }
    }
}

/// The time limit for a response.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Sends a GET request, and returns the body of the response unless that is an error.
pub(crate) fn get(server: SocketAddr, path: &str) -> Result<String> {
    let (status, body) = ask(server, path)?;
    ensure!(status == 200, "{path} at {server}: {status}: {body}");
    Ok(body)
}

/// Sends a GET request, and returns the status code and the body.
pub(crate) fn ask(server: SocketAddr, path: &str) -> Result<(u16, String)> {
    let mut stream = TcpStream::connect_timeout(&server, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    // With HTTP/1.0 the server closes the connection after the body.
    write!(stream, "GET {path} HTTP/1.0\r\nHost: {server}\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").context("the response is not HTTP")?;
    Ok((head.split(' ').nth(1).unwrap_or_default().parse()?, body.to_owned()))
}

/// Returns the names of the samples in the text of `/metrics`, as expressions use them.
pub(crate) fn names(metrics: &str) -> BTreeSet<&str> {
    let samples = metrics.lines().filter(|line| !line.starts_with('#'));
    samples.filter_map(|line| line.split([' ', '{']).next()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_samples_and_not_of_families() {
        let page = "# TYPE mingle_a histogram\nmingle_a_bucket{le=\"1\"} 2\nmingle_a_sum 3\n";
        assert_eq!(names(page), BTreeSet::from(["mingle_a_bucket", "mingle_a_sum"]));
    }
}
