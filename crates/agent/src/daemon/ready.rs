use std::fmt::Write;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::daemon::lifecycle::{Running, Security};
use crate::output::{escape, json_line};
use crate::settings::access::Reach;
use crate::settings::choices::Profile;
use crate::settings::endpoint::{ListenAddress, next_port};
use crate::settings::size;

/// Formats the report for programs, as one line of JSON.
pub(crate) fn json(running: &Running) -> String {
    let cluster = &running.cluster;
    json_line(&Ready {
        event: "ready",
        name: cluster.name(),
        address: cluster.local().address(),
        gossip: cluster.local_addr(),
        http: running.http.to_string(),
        encrypted: running.security.is_encrypted(),
        recording: running.recording.as_ref().map(|to| to.folder.as_path()),
        state_file: cluster.state_file().map(|file| file.path),
        warnings: running.warnings(),
    })
}

#[derive(Serialize)]
struct Ready<'a> {
    event: &'static str,
    name: &'a str,
    address: SocketAddr,
    gossip: SocketAddr,
    http: String,
    encrypted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    recording: Option<&'a Path>,
    #[serde(skip_serializing_if = "Option::is_none")]
    state_file: Option<PathBuf>,
    warnings: Vec<String>,
}

/// Formats the report for people: the agent's addresses, and commands to join it or to open it to
/// other machines.
pub(crate) fn text(running: &Running) -> String {
    let cluster = &running.cluster;
    let (name, gossip) = (escape(cluster.name()), cluster.local_addr());
    let reach = match running.security {
        Security::Encrypted | Security::Certified => "encrypted",
        Security::Loopback => "not encrypted, this machine only",
        Security::Open => "NOT ENCRYPTED",
    };
    let mut text = format!("mingle {}: {name} is ready\n", env!("CARGO_PKG_VERSION"));
    let protocols = running.transport.protocols();
    let _ = writeln!(text, "  gossip  {gossip} ({protocols}, {reach})");
    if let Some(url) = running.transport.url() {
        let _ = writeln!(text, "  URL     {}", escape(&url));
    }
    let _ = writeln!(text, "  HTTP    {}", http(running));
    if let Some(file) = cluster.state_file() {
        let path = escape(&file.path.to_string_lossy());
        let _ = writeln!(text, "  state   {path} (incarnation and members, for the next start)");
    }
    if let Some(to) = &running.recording {
        let (folder, most) = (escape(&to.folder.to_string_lossy()), size::spell(to.bytes));
        let _ = writeln!(
            text,
            "  record  {folder} (at most {most}: received messages in plain text, no keys)"
        );
    }
    for warning in running.warnings() {
        let _ = writeln!(text, "  warning: {warning}");
    }
    if gossip.ip().to_canonical().is_loopback() {
        let _ = writeln!(text, "To join it from another agent on this machine:");
        let _ = writeln!(text, "  {}", join_command(running));
        let (key, remedy) = match running.security {
            Security::Encrypted | Security::Certified => ("", ""),
            Security::Loopback | Security::Open => (" --encrypt KEY", " (KEY: mingle keygen)"),
        };
        let _ = writeln!(text, "To be reached from other machines, start it with{remedy}:");
        let (name, bind) = (quoted(cluster.name()), every_address(gossip, gossip.port()));
        let _ = writeln!(
            text,
            "  mingle agent --name {name} --bind {bind}{}{key}",
            shared_flags(running)
        );
    } else {
        let _ = writeln!(text, "To join it from another machine:");
        let _ = writeln!(text, "  {}", join_command(running));
    }
    text
}

/// Returns the wildcard address of the same family as `of`, quoted because some shells expand
/// brackets.
fn every_address(of: SocketAddr, port: u16) -> String {
    let ip: IpAddr = match of {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    quoted(&SocketAddr::new(ip, port).to_string())
}

/// Returns the agent's HTTP address, with a note about access.
fn http(running: &Running) -> String {
    let place = escape(&running.http.to_string());
    let is_secure = running.access.tls().is_some();
    match running.access.reach {
        Reach::Socket => format!("{place} (this user only)"),
        Reach::Loopback if is_secure => format!("https://{place} (this machine only)"),
        Reach::Loopback => format!("http://{place} (this machine only)"),
        Reach::Network if is_secure => format!("https://{place} (with the token)"),
        Reach::Network => format!("http://{place} (with the token, NOT ENCRYPTED)"),
    }
}

/// Returns a command that starts another agent and joins it to this one. The command is for this
/// machine if other machines cannot reach this agent.
pub(crate) fn join_command(running: &Running) -> String {
    let gossip = running.cluster.local_addr();
    if gossip.ip().to_canonical().is_loopback() {
        return local_join_command(running);
    }
    let address = running.cluster.local().address();
    let join = running.transport.url().unwrap_or_else(|| address.to_string());
    let (bind, join) = (every_address(address, gossip.port()), quoted(&join));
    format!("mingle agent --bind {bind} --join {join}{}", shared_flags(running))
}

/// Returns a command that starts a second agent on this machine.
fn local_join_command(running: &Running) -> String {
    let gossip = running.cluster.local_addr();
    let members = running.cluster.members();
    let is_free = |name: &String| members.iter().all(|member| member.name() != name);
    let name = ('b'..='z').map(String::from).find(is_free).unwrap_or_else(|| "NAME".to_owned());
    let (bind, http) = match &running.http {
        ListenAddress::Address(address) => {
            let bind = next_port(gossip, &[address.port()]);
            let http = next_port(*address, &[gossip.port(), bind.port()]);
            (bind, ListenAddress::Address(http).to_string())
        }
        ListenAddress::Socket(_) => (next_port(gossip, &[]), "127.0.0.1:0".to_owned()),
    };
    let join = running.transport.url().unwrap_or_else(|| gossip.to_string());
    let [bind, http, join] = [bind.to_string(), http, join].map(|text| quoted(&text));
    format!(
        "mingle agent --name {name} --bind {bind} --http {http} --join {join}{}",
        shared_flags(running)
    )
}

/// Quotes a word for a shell, if it needs quotes.
fn quoted(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", escape(text).replace('\'', "'\\''"))
}

/// Returns the flags that must be the same on all members.
fn shared_flags(running: &Running) -> String {
    let mut flags = String::new();
    if running.security == Security::Encrypted {
        let changing = running.changing.try_lock().ok();
        let file = changing.and_then(|changing| changing.keyring_file.clone());
        match file {
            Some(file) => {
                let _ = write!(flags, " --keyring-file {}", quoted(&file.to_string_lossy()));
            }
            None => flags.push_str(" --encrypt KEY"),
        }
    }
    if !running.label.is_empty() {
        let _ = write!(flags, " --label {}", quoted(&running.label));
    }
    flags.push_str(&running.transport.flags());
    if running.profile != Profile::Lan {
        let _ = write!(flags, " --profile {}", running.profile.as_str());
    }
    flags.push_str(&running.timing.flags());
    flags
}
