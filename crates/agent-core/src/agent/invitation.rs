//! The shell commands that the agent suggests for growing its cluster.

use std::fmt::Write;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use mingle::encryption::Ciphers;

use super::{Agent, Security};
use crate::output::escape;
use crate::settings::choices::Profile;
use crate::settings::endpoint::{ListenAddress, next_port};
use crate::settings::keys::KeySource;

/// Returns a command that starts another agent and joins it to this one. The command is for this
/// machine if other machines cannot reach this agent.
pub fn join_command(agent: &Agent) -> String {
    let gossip = agent.cluster.local_addr();
    if gossip.ip().to_canonical().is_loopback() {
        return local_join_command(agent);
    }
    let address = agent.cluster.local().address();
    let join = agent.transport.url().unwrap_or_else(|| address.to_string());
    let (bind, join) = (every_address(address, gossip.port()), quoted(&join));
    format!("mingle agent --bind {bind} --join {join}{}", shared_flags(agent))
}

/// Returns a command that starts a second agent on this machine.
fn local_join_command(agent: &Agent) -> String {
    let gossip = agent.cluster.local_addr();
    let members = agent.cluster.members();
    let is_free = |name: &String| members.iter().all(|member| member.name() != name);
    let name = ('b'..='z').map(String::from).find(is_free).unwrap_or_else(|| "NAME".to_owned());
    let (bind, http) = match &agent.http {
        ListenAddress::Address(address) => {
            let bind = next_port(gossip, &[address.port()]);
            let http = next_port(*address, &[gossip.port(), bind.port()]);
            (bind, ListenAddress::Address(http).to_string())
        }
        ListenAddress::Socket(_) => (next_port(gossip, &[]), "127.0.0.1:0".to_owned()),
    };
    let join = agent.transport.url().unwrap_or_else(|| gossip.to_string());
    let [bind, http, join] = [bind.to_string(), http, join].map(|text| quoted(&text));
    format!(
        "mingle agent --name {name} --bind {bind} --http {http} --join {join}{}",
        shared_flags(agent)
    )
}

/// Returns a command that starts this agent so that other machines can reach it.
pub fn public_command(agent: &Agent) -> String {
    let gossip = agent.cluster.local_addr();
    let (name, bind) = (quoted(agent.cluster.name()), every_address(gossip, gossip.port()));
    let key = if agent.security.is_encrypted() { "" } else { " --encrypt KEY" };
    format!("mingle agent --name {name} --bind {bind}{}{key}", shared_flags(agent))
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

/// Quotes a word for a shell, if it needs quotes.
fn quoted(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", escape(text).replace('\'', "'\\''"))
}

/// Returns the flags that must be the same on all members.
fn shared_flags(agent: &Agent) -> String {
    let mut flags = String::new();
    if agent.security == Security::Encrypted {
        let changing = agent.changing.try_lock().ok();
        let file = |flag, file: &Path| format!(" {flag} {}", quoted(&file.to_string_lossy()));
        flags += &match changing.as_ref().map(|changing| &changing.key_source) {
            Some(KeySource::KeyringFile(path)) => file("--keyring-file", path),
            Some(KeySource::PassphraseFile(path)) => file("--passphrase-file", path),
            Some(KeySource::Given) | None => " --encrypt KEY".to_owned(),
        };
    }
    if agent.ciphers != Ciphers::default() {
        let _ = write!(flags, " --cipher {}", Vec::from_iter(agent.ciphers.names()).join(","));
    }
    if !agent.label.is_empty() {
        let _ = write!(flags, " --label {}", quoted(&agent.label));
    }
    flags.push_str(&agent.transport.flags());
    if agent.profile != Profile::Lan {
        let _ = write!(flags, " --profile {}", agent.profile.as_str());
    }
    flags.push_str(&agent.timing.flags());
    flags
}
