//! The shell commands that the agent suggests for growing its cluster.

use std::fmt::Write;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use mingle::durable;
use mingle::encryption::Ciphers;

use super::{Agent, Security};
use crate::output::quoted;
use crate::settings::choices::Profile;
use crate::settings::endpoint::{ListenAddress, next_port};
use crate::settings::keys::KeySource;
use crate::settings::local::Layout;
use crate::settings::plan::Plan;

/// Returns a command that starts another agent and joins it to this one. The command is for this
/// machine if other machines cannot reach this agent.
pub fn join_command(agent: &Agent) -> String {
    let gossip = agent.cluster.local_addr();
    if gossip.ip().to_canonical().is_loopback() {
        return local_join_command(agent);
    }
    if agent.is_from_init {
        return "mingle init INVITATION".to_owned();
    }
    let address = agent.cluster.local().address();
    let join = agent.transport.url().unwrap_or_else(|| address.to_string());
    let (bind, join) = (every_address(address, gossip.port()), quoted(&join));
    let state = agent.cluster.state_file();
    let state = state.as_ref().map(|file| path_flag("--state", durable::folder_of(&file.path)));
    let (state, token) = (state.unwrap_or_default(), token_flag(agent));
    format!("mingle agent --bind {bind} --retry-join {join}{}{state}{token}", shared_flags(agent))
}

/// Returns `true` if `mingle invite` works for the agent with these settings.
pub fn is_from_init(plan: &Plan) -> bool {
    let socket = Layout::find().ok().flatten().map(|(_, it)| ListenAddress::Socket(it.socket));
    let is_served = |it| plan.http() == it || plan.http_socket.as_ref() == Some(&it);
    plan.transport.is_udp() && socket.is_some_and(is_served)
}

/// A member without a token would let all its users change the data of the whole cluster.
fn token_flag(agent: &Agent) -> String {
    agent.access.token().map(|(_, file)| path_flag("--http-token-file", &file)).unwrap_or_default()
}

fn path_flag(flag: &str, path: &Path) -> String {
    format!(" {flag} {}", quoted(&path.to_string_lossy()))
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
        "mingle agent --name {name} --bind {bind} --http {http} --join {join}{}{}",
        shared_flags(agent),
        token_flag(agent)
    )
}

/// Returns a command that starts this agent so that other machines can reach it.
pub fn public_command(agent: &Agent) -> String {
    let gossip = agent.cluster.local_addr();
    let (name, bind) = (quoted(agent.cluster.name()), every_address(gossip, gossip.port()));
    let key = if agent.security.is_encrypted() { "" } else { " --encrypt KEY" };
    let token = token_flag(agent);
    format!("mingle agent --name {name} --bind {bind}{}{key}{token}", shared_flags(agent))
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

/// Returns the flags that must be the same on all members.
fn shared_flags(agent: &Agent) -> String {
    let mut flags = String::new();
    if agent.security == Security::Encrypted {
        let changing = agent.changing.try_lock().ok();
        flags += &match changing.as_ref().map(|changing| &changing.key_source) {
            Some(KeySource::KeyringFile(path)) => path_flag("--keyring-file", path),
            Some(KeySource::PassphraseFile(path)) => path_flag("--passphrase-file", path),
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
