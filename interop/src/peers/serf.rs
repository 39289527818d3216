//! Serf agents.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::Deserialize;

use super::process::run_to_end;
use super::{Compression, Key, Process, Profile, SerfVersion, loopback_v4};
use crate::context::Context;
use crate::poll::{Attempt, wait_until};
use crate::view::{Attributes, MemberSeen, MemberState, View};

/// The options for starting a Serf agent.
#[derive(Debug, Clone)]
pub(crate) struct SerfOptions {
    /// The name of the node and of its log.
    pub(crate) name: String,
    /// The address to listen on; a free port of `127.0.0.1` if `None`.
    pub(crate) bind: Option<SocketAddr>,
    /// The RPC address, for commands; a free port of `127.0.0.1` if `None`.
    pub(crate) rpc: Option<SocketAddr>,
    /// The key of the cluster; no encryption if `None`.
    pub(crate) key: Option<Key>,
    /// The node's tags.
    pub(crate) tags: BTreeMap<String, String>,
    /// The timing.
    pub(crate) profile: Profile,
    /// Selects whether packets are compressed.
    pub(crate) compression: Compression,
    /// Seeds that the agent must join before it is ready.
    pub(crate) join: Vec<SocketAddr>,
    /// `TRACE`, `DEBUG`, `INFO`, `WARN` or `ERR`.
    pub(crate) log_level: String,
    /// Further flags of `serf agent`.
    pub(crate) extra: Vec<String>,
}

impl SerfOptions {
    /// Returns options for an agent with local timing and debug logs, and without seeds, key or
    /// tags.
    pub(crate) fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            bind: None,
            rpc: None,
            key: None,
            tags: BTreeMap::new(),
            profile: Profile::default(),
            compression: Compression::default(),
            join: Vec::new(),
            log_level: "DEBUG".to_owned(),
            extra: Vec::new(),
        }
    }

    /// Adds a tag.
    pub(crate) fn tag(mut self, key: &str, value: &str) -> Self {
        self.tags.insert(key.to_owned(), value.to_owned());
        self
    }

    fn arguments(&self, bind: SocketAddr, rpc: SocketAddr) -> Vec<String> {
        let mut arguments = vec![
            "agent".to_owned(),
            format!("-node={}", self.name),
            format!("-bind={bind}"),
            format!("-rpc-addr={rpc}"),
            format!("-profile={}", self.profile.flag()),
            format!("-log-level={}", self.log_level),
        ];
        arguments.extend(self.key.iter().map(|key| format!("-encrypt={}", key.to_base64())));
        arguments.extend(self.tags.iter().map(|(key, value)| format!("-tag={key}={value}")));
        arguments.extend(self.join.iter().map(|address| format!("-join={address}")));
        arguments.extend(
            (self.compression == Compression::Off).then(|| "-disable-compression".to_owned()),
        );
        arguments.extend(self.extra.iter().cloned());
        arguments
    }
}

/// A running Serf agent.
#[derive(Debug)]
pub(crate) struct SerfAgent {
    name: String,
    bind: SocketAddr,
    rpc: SocketAddr,
    program: PathBuf,
    process: Process,
}

impl SerfAgent {
    /// Starts an agent and waits until it answers commands.
    ///
    /// # Errors
    ///
    /// Fails if the program is missing, exits at once, or does not answer in time.
    pub(crate) fn start(
        context: &Context,
        version: SerfVersion,
        options: &SerfOptions,
    ) -> Result<Self> {
        let program = context.peers().serf(version);
        let bind = options.bind.map_or_else(loopback_v4, Ok)?;
        let rpc = options.rpc.map_or_else(loopback_v4, Ok)?;
        let mut command = Command::new(&program);
        command.args(options.arguments(bind, rpc));
        let process = Process::spawn(&options.name, &mut command, context.log_dir())?;
        let agent = Self { name: options.name.clone(), bind, rpc, program, process };
        agent.wait_until_ready()?;
        Ok(agent)
    }

    /// Returns the address that the node listens on.
    pub(crate) fn addr(&self) -> SocketAddr {
        self.bind
    }

    /// Returns the agent's process, for signals, exit status and log.
    pub(crate) fn process(&self) -> &Process {
        &self.process
    }

    /// Returns the agent's log so far.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be read.
    pub(crate) fn logs(&self) -> Result<String> {
        self.process.log()
    }

    /// Returns all members that the agent knows, including failed and left ones.
    ///
    /// # Errors
    ///
    /// Fails if the agent does not answer.
    pub(crate) fn members(&self) -> Result<Vec<SerfMember>> {
        parse_members(&self.command("members", &["-format=json"])?)
    }

    /// Joins the cluster of the node at `address`.
    ///
    /// # Errors
    ///
    /// Fails if the agent could not join.
    pub(crate) fn join(&self, address: SocketAddr) -> Result<()> {
        self.command("join", &[&address.to_string()]).map(drop)
    }

    /// Sets one tag, and announces it to the cluster.
    ///
    /// # Errors
    ///
    /// Fails if the agent rejects the tag.
    pub(crate) fn set_tag(&self, key: &str, value: &str) -> Result<()> {
        match self.command("tags", &["-set", &format!("{key}={value}")]) {
            // The tag is set, but Serf missed the end of its gossip: memberlist's queue reuses
            // numbers, so a claim of the same length can replace another one without notice.
            // Callers check that the members see the tag.
            Err(error) if format!("{error:#}").contains("waiting for update broadcast") => Ok(()),
            result => result.map(drop),
        }
    }

    /// Leaves the cluster and waits until the agent has exited.
    ///
    /// # Errors
    ///
    /// Fails if the agent cannot leave, or if it does not exit in time.
    pub(crate) fn leave(&self) -> Result<()> {
        self.command("leave", &[])?;
        self.process.wait_for_exit(LEAVE_TIMEOUT).map(drop)
    }

    /// Kills the agent (SIGKILL).
    ///
    /// # Errors
    ///
    /// Fails if the process cannot be killed.
    pub(crate) fn kill(&self) -> Result<()> {
        self.process.kill()
    }

    /// Runs `serf VERB` against this agent and returns its output. In `arguments`, flags must come
    /// first.
    ///
    /// # Errors
    ///
    /// Fails if the command fails, or if it does not exit within ten seconds.
    pub(crate) fn command(&self, verb: &str, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new(&self.program);
        command.arg(verb).arg(format!("-rpc-addr={}", self.rpc)).args(arguments);
        run_to_end(&mut command, COMMAND_TIMEOUT)
            .with_context(|| format!("serf {verb} on {}", self.name))
    }

    fn wait_until_ready(&self) -> Result<()> {
        wait_until(&format!("{} to answer", self.name), START_TIMEOUT, || {
            self.process.ensure_running()?;
            Ok(self
                .members()
                .map_or_else(|error| Attempt::NotYet(format!("{error:#}")), |_| Attempt::Done(())))
        })
    }
}

impl View for SerfAgent {
    fn name(&self) -> &str {
        &self.name
    }

    fn view(&self) -> Result<BTreeMap<String, MemberSeen>> {
        Ok(self.members()?.into_iter().map(|member| (member.name.clone(), member.seen())).collect())
    }
}

const START_TIMEOUT: Duration = Duration::from_secs(15);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(15);

/// A member in the JSON of a Serf agent.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct SerfMember {
    /// The name.
    pub(crate) name: String,
    /// The address.
    pub(crate) addr: SocketAddr,
    /// The tags.
    #[serde(default)]
    pub(crate) tags: BTreeMap<String, String>,
    /// `alive`, `leaving`, `left` or `failed`.
    #[serde(rename = "status", deserialize_with = "status")]
    pub(crate) state: MemberState,
    /// The versions of Serf's protocol.
    pub(crate) protocol: SerfProtocol,
}

impl SerfMember {
    fn seen(self) -> MemberSeen {
        MemberSeen { state: self.state, addr: self.addr, attributes: Attributes::Tags(self.tags) }
    }
}

/// The versions of Serf's own protocol that a member supports. memberlist calls them *delegate*
/// versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub(crate) struct SerfProtocol {
    /// The lowest version that the member understands.
    pub(crate) min: u8,
    /// The highest version that the member understands.
    pub(crate) max: u8,
    /// The version that the member speaks.
    pub(crate) version: u8,
}

#[derive(Deserialize)]
struct SerfMembers {
    /// `null` if there are no members.
    members: Option<Vec<SerfMember>>,
}

fn parse_members(json: &str) -> Result<Vec<SerfMember>> {
    let parsed: SerfMembers =
        serde_json::from_str(json).with_context(|| format!("reading the members in {json:?}"))?;
    Ok(parsed.members.unwrap_or_default())
}

fn status<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<MemberState, D::Error> {
    let text = String::deserialize(deserializer)?;
    match text.as_str() {
        "alive" => Ok(MemberState::Alive),
        "leaving" => Ok(MemberState::Leaving),
        "left" => Ok(MemberState::Left),
        "failed" => Ok(MemberState::Failed),
        _ => Err(serde::de::Error::custom(format!("{text:?} is not a Serf status"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_read_from_serfs_json() {
        let json = r#"{"members": [{"name": "a", "addr": "[::1]:7946", "port": 7946, "tags": {"role": "web"},
            "status": "failed", "protocol": {"max": 5, "min": 2, "version": 4}}]}"#;
        let members = parse_members(json).unwrap();
        assert_eq!(
            members,
            [SerfMember {
                name: "a".to_owned(),
                addr: "[::1]:7946".parse().unwrap(),
                tags: BTreeMap::from([("role".to_owned(), "web".to_owned())]),
                state: MemberState::Failed,
                protocol: SerfProtocol { min: 2, max: 5, version: 4 },
            }]
        );
    }

    #[test]
    fn an_unknown_status_is_an_error() {
        let json = r#"{"members": [{"name": "a", "addr": "1.2.3.4:1", "tags": {}, "status": "none",
            "protocol": {"max": 5, "min": 2, "version": 4}}]}"#;
        assert!(parse_members(json).is_err());
    }
}
