//! Starts the systemd service of a setup.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::commands::TIMEOUT;
use crate::commands::client::Client;
use crate::exit::Failure;
use crate::output;
use crate::settings::cli::AgentAddress;
use crate::settings::local::{Layout, UNIT_SOCKET};

/// Enables and starts the service, and waits until its agent is in the cluster.
pub(super) fn start(layout: &Layout, timeout: Duration) -> Result<(), Failure> {
    let failed = |why: &str| {
        Failure::Failed(format!(
            "the setup is saved, but the service is not ready: {}; see \"journalctl -u mingle\", \
             and run this command again",
            output::printable(why.trim())
        ))
    };
    let mut command = Command::new("systemctl");
    command.args(["enable", "--now", "--quiet", "mingle.service"]).stdin(Stdio::null());
    let ended = command.output().map_err(|error| failed(&format!("systemctl: {error}")))?;
    if !ended.status.success() {
        return Err(failed(String::from_utf8_lossy(&ended.stderr).lines().next().unwrap_or("")));
    }
    // Otherwise, a power failure could disable the service again.
    let links = Path::new("/etc/systemd/system/multi-user.target.wants");
    mingle::durable::sync_folder(links).map_err(|error| failed(&output::reason(&error)))?;
    let agent = AgentAddress {
        http: Some(format!("unix:{UNIT_SOCKET}")),
        http_token_file: Some(layout.token_file()),
        http_ca: None,
        http_insecure: false,
    };
    let (client, start) = (Client::new(&agent, TIMEOUT)?, Instant::now());
    while let Err(failure) = client.check("/readyz") {
        if start.elapsed() >= timeout {
            return Err(failed(failure.sentence()));
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}
