//! `cargo xtask chaos`: tests the agent with real Serf and memberlist nodes on a
//! network that drops packets.

use std::env;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::Args;

use crate::agent;
use crate::interop::{install_peers, interop};
use crate::tools;

/// Options of `cargo xtask chaos`. `mingle-interop chaos`, which runs the cases, has more.
#[derive(Debug, Default, Args)]
pub(crate) struct Options {
    /// Run only the cases whose name contains this text.
    #[arg(long, value_name = "TEXT")]
    filter: Option<String>,
    /// Run the long cases too, which take eleven minutes each.
    #[arg(long)]
    long: bool,
    /// Keep the logs of all processes in this folder.
    #[arg(long, value_name = "DIR")]
    keep_logs: Option<PathBuf>,
    /// The number of cases that run at the same time.
    #[arg(long, value_name = "COUNT")]
    jobs: Option<String>,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
    /// Run mingle agents alone on this transport: tcp, tls, quic or websocket.
    #[arg(long, value_name = "NAME")]
    transport: Option<String>,
}

/// Compiles the agent, installs missing peers and tools, and runs the cases. Returns their exit
/// code: 1 if a case failed, 2 if this machine cannot run them.
///
/// # Errors
///
/// Fails if something cannot be compiled, downloaded or started.
pub(crate) fn run(options: &Options) -> Result<ExitCode> {
    tools::install(&TOOLS);
    let needs_quic = options.transport.as_deref() == Some("quic");
    let agent = agent::for_tests(if needs_quic { &["quic"] } else { &[] })?;
    install_peers()?;
    let mut chaos = interop();
    chaos.arg("chaos").args(arguments(options)?).env("MINGLE_AGENT", agent);
    let status = chaos.status().context("can't start mingle-interop")?;
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    Ok(code.map_or(ExitCode::FAILURE, ExitCode::from))
}

fn arguments(options: &Options) -> Result<Vec<String>> {
    let Options { filter, long, keep_logs, jobs, json, transport } = options;
    let mut arguments = Vec::new();
    arguments.extend(filter.iter().map(|filter| format!("--filter={filter}")));
    arguments.extend(long.then(|| "--long".to_owned()));
    arguments.extend(jobs.iter().map(|jobs| format!("--jobs={jobs}")));
    arguments.extend(json.then(|| "--json".to_owned()));
    arguments.extend(transport.iter().map(|transport| format!("--transport={transport}")));
    if let Some(folder) = keep_logs {
        // The cases run in the root of the repository, so a relative path has to be resolved here.
        let folder = env::current_dir()?.join(folder);
        arguments.push(format!("--keep-logs={}", folder.display()));
    }
    Ok(arguments)
}

/// The programs that the cases need, and the Debian packages that contain them.
pub(crate) const TOOLS: [(&str, &str); 3] =
    [("ip", "iproute2"), ("nft", "nftables"), ("dnsmasq", "dnsmasq-base")];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_passed_on() {
        let options = Options {
            filter: Some("udp".to_owned()),
            long: true,
            keep_logs: Some("/tmp/logs".into()),
            ..Options::default()
        };
        let wanted = ["--filter=udp", "--long", "--keep-logs=/tmp/logs"];
        assert_eq!(arguments(&options).unwrap(), wanted);
    }
}
