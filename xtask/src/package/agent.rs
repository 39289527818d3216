//! Checks an agent that runs in a [`Room`].

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::Value;

use super::room::{Room, in_network_of};
pub(super) use crate::agent::process::Process as Agent;
use crate::shell::output;

impl Agent {
    /// Sends a GET request and returns the whole response, including the status line.
    pub(super) fn ask(&self, path: &str) -> Result<String> {
        output(&mut in_network_of(self.id(), ["bash", "-c", ASK, "bash", path]))
    }

    /// Checks that `/healthz` and `mingle info` work.
    pub(super) fn check(&self, room: &Room, program: &str) -> Result<()> {
        let health = self.ask("/healthz")?;
        ensure!(health.starts_with("HTTP/1.1 200 "), "/healthz returned {health:?}");
        let text = output(&mut room.beside(self.id(), [program, "info", "--json"]))?;
        let info: Value = serde_json::from_str(&text)?;
        ensure!(info["name"] == self.ready["name"], "`mingle info` printed {text}");
        Ok(())
    }

    /// Sends a signal and checks that the agent leaves the cluster and exits with 0 within ten
    /// seconds. Returns how long that took.
    pub(super) fn leave(mut self, signal: &str) -> Result<Duration> {
        let began = Instant::now();
        self.signal(signal)?;
        let status = self.end()?;
        ensure!(status.success(), "after SIG{signal} the agent ended with {status}");
        Ok(began.elapsed())
    }
}

/// Sends an HTTP request with nothing but bash, which every machine has.
const ASK: &str = r#"
exec 3<>/dev/tcp/127.0.0.1/7374
printf 'GET %s HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n' "$1" >&3
timeout 10 cat <&3
"#;
