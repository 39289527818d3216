use std::fmt::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::agent::invitation::{join_command, public_command};
use crate::agent::{Agent, Security, findings};
use crate::output::{escape, json_line};
use crate::settings::access::Reach;
use crate::settings::size;

/// Formats the report for programs, as one line of JSON.
pub(crate) fn json(agent: &Agent) -> String {
    let cluster = &agent.cluster;
    json_line(&Ready {
        event: "ready",
        name: cluster.name(),
        address: cluster.local().address(),
        gossip: cluster.local_addr(),
        http: agent.http.to_string(),
        http_socket: agent.http_socket.as_ref().map(ToString::to_string),
        metrics: agent.metrics,
        dns: agent.dns,
        consul_api: agent.consul_api.as_ref().map(ToString::to_string),
        serf_rpc: agent.serf_rpc,
        encrypted: agent.security.is_encrypted(),
        recording: agent.recording.as_ref().map(|to| to.folder.as_path()),
        state_file: cluster.state_file().map(|file| file.path),
        warnings: findings::texts(&agent.findings_at_start()),
    })
}

#[derive(Serialize)]
struct Ready<'a> {
    event: &'static str,
    name: &'a str,
    address: SocketAddr,
    gossip: SocketAddr,
    http: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    http_socket: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metrics: Option<SocketAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dns: Option<SocketAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consul_api: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    serf_rpc: Option<SocketAddr>,
    encrypted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    recording: Option<&'a Path>,
    #[serde(skip_serializing_if = "Option::is_none")]
    state_file: Option<PathBuf>,
    warnings: Vec<String>,
}

/// Formats the report for people: the agent's addresses, and commands to join it or to open it to
/// other machines.
pub(crate) fn text(agent: &Agent) -> String {
    let cluster = &agent.cluster;
    let (name, gossip) = (escape(cluster.name()), cluster.local_addr());
    let reach = match agent.security {
        Security::Encrypted | Security::Certified => "encrypted",
        Security::Loopback => "not encrypted, this machine only",
        Security::Open => "NOT ENCRYPTED",
    };
    let mut text = format!("mingle {}: {name} is ready\n", env!("CARGO_PKG_VERSION"));
    let protocols = agent.transport.protocols();
    let _ = writeln!(text, "  gossip  {gossip} ({protocols}, {reach})");
    if let Some(url) = agent.transport.url() {
        let _ = writeln!(text, "  URL     {}", escape(&url));
    }
    let _ = writeln!(text, "  HTTP    {}", http(agent));
    if let Some(place) = &agent.http_socket {
        let _ = writeln!(text, "  HTTP    {} (this user only)", escape(&place.to_string()));
    }
    if let Some(address) = agent.metrics {
        let _ = writeln!(text, "  metrics http://{address}/metrics (without a token)");
    }
    if let Some(address) = agent.dns {
        let _ = writeln!(text, "  DNS     {address} (UDP and TCP)");
    }
    if let Some(place) = &agent.consul_api {
        let _ = writeln!(text, "  Consul  {place} (service discovery API)");
    }
    if let Some(address) = agent.serf_rpc {
        let _ = writeln!(text, "  Serf    {address} (RPC)");
    }
    for offer in agent.offers.views() {
        let _ = writeln!(text, "  service {} at {}", offer.id, offer.endpoint());
    }
    if let Some(file) = cluster.state_file() {
        let path = escape(&file.path.to_string_lossy());
        let _ = writeln!(text, "  state   {path} (incarnation and members, for the next start)");
    }
    if let Some(to) = &agent.recording {
        let (folder, most) = (escape(&to.folder.to_string_lossy()), size::spell(to.bytes));
        let _ = writeln!(
            text,
            "  record  {folder} (at most {most}: received messages in plain text, no keys)"
        );
    }
    for warning in findings::texts(&agent.findings_at_start()) {
        let _ = writeln!(text, "  warning: {warning}");
    }
    if agent.is_from_init {
        let _ = writeln!(text, "To add a machine, get an invitation with \"mingle invite\".");
    } else if gossip.ip().to_canonical().is_loopback() {
        let _ = writeln!(text, "To join it from another agent on this machine:");
        let _ = writeln!(text, "  {}", join_command(agent));
        let remedy = if agent.security.is_encrypted() { "" } else { " (KEY: mingle keygen)" };
        let _ = writeln!(text, "To be reached from other machines, start it with{remedy}:");
        let _ = writeln!(text, "  {}", public_command(agent));
    } else {
        let _ = writeln!(text, "To join it from another machine:");
        let _ = writeln!(text, "  {}", join_command(agent));
    }
    text
}

/// Returns the agent's HTTP address, with a note about access.
fn http(agent: &Agent) -> String {
    let place = escape(&agent.http.to_string());
    let is_secure = agent.access.tls().is_some();
    match agent.access.reach {
        Reach::Socket => format!("{place} (this user only)"),
        Reach::Loopback if is_secure => format!("https://{place} (this machine only)"),
        Reach::Loopback => format!("http://{place} (this machine only)"),
        Reach::Network if is_secure => format!("https://{place} (with the token)"),
        Reach::Network => format!("http://{place} (with the token, NOT ENCRYPTED)"),
    }
}
