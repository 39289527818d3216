//! mingle agents.

use std::collections::BTreeMap;
use std::env;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::json;

use super::metrics::Metrics;
use super::transport::{self, Transport};
use super::{Compression, DelegateVersions, Key, Process, Profile, loopback_v4};
use crate::context::Context;
use crate::hex;
use crate::poll::{Attempt, wait_until};
use crate::view::{Attributes, MemberSeen, MemberState, View};

/// The options for starting a mingle agent.
#[derive(Debug, Clone)]
pub(crate) struct MingleOptions {
    /// The name of the node and of its log.
    pub(crate) name: String,
    /// The agent program. If `None`, it is the one that `MINGLE_AGENT` names, or the release build
    /// of this workspace.
    pub(crate) program: Option<PathBuf>,
    /// The address to listen on; a free port of `127.0.0.1` if `None`.
    pub(crate) bind: Option<SocketAddr>,
    /// The HTTP address; a free port of `127.0.0.1` if `None`.
    pub(crate) http: Option<SocketAddr>,
    /// The key of the cluster; no encryption if `None`.
    pub(crate) key: Option<Key>,
    /// The label of the cluster; empty for none.
    pub(crate) label: String,
    /// Selects whether packets and streams are compressed.
    pub(crate) compression: Compression,
    /// The delegate protocol versions that the node announces: Serf's or none.
    pub(crate) delegate: DelegateVersions,
    /// The node's tags, in Serf's encoding.
    pub(crate) tags: BTreeMap<String, String>,
    /// The node's meta as bytes, instead of tags.
    pub(crate) meta: Option<Vec<u8>>,
    /// The timing.
    pub(crate) profile: Profile,
    /// A file that replaces `/etc/resolv.conf` for this agent only. Needs root.
    pub(crate) resolver: Option<PathBuf>,
    /// The ID of the agent's group, by which a firewall can recognise its sockets. Needs root.
    pub(crate) group: Option<u32>,
    /// Seeds. The agent is ready once one of them has answered.
    pub(crate) join: Vec<SocketAddr>,
    /// `trace`, `debug`, `info`, `warn` or `error`.
    pub(crate) log_level: String,
    /// Further flags of `mingle agent`.
    pub(crate) extra: Vec<String>,
}

impl MingleOptions {
    /// Returns options for an agent with local timing and Serf's versions, and without seeds, key,
    /// label or tags.
    pub(crate) fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            program: None,
            bind: None,
            http: None,
            key: None,
            label: String::new(),
            compression: Compression::Off,
            delegate: DelegateVersions::SERF,
            tags: BTreeMap::new(),
            meta: None,
            profile: Profile::default(),
            resolver: None,
            group: None,
            join: Vec::new(),
            log_level: "info".to_owned(),
            extra: Vec::new(),
        }
    }

    fn arguments(&self, bind: SocketAddr, http: SocketAddr, transport: Transport) -> Vec<String> {
        let delegate = if self.delegate == DelegateVersions::SERF { "serf" } else { "none" };
        let mut arguments = vec![
            "agent".to_owned(),
            "--json".to_owned(),
            format!("--name={}", self.name),
            format!("--bind={bind}"),
            format!("--http={http}"),
            format!("--profile={}", self.profile.flag()),
            format!("--log-level={}", self.log_level),
            format!("--delegate={delegate}"),
        ];
        arguments.extend(self.key.iter().map(|key| format!("--encrypt={}", key.to_base64())));
        arguments.extend((!self.label.is_empty()).then(|| format!("--label={}", self.label)));
        arguments.extend((self.compression == Compression::On).then(|| "--compress".to_owned()));
        arguments.extend(self.tags.iter().map(|(key, value)| format!("--tag={key}={value}")));
        arguments.extend(self.meta.iter().map(|meta| format!("--meta={}", hex::encode(meta))));
        arguments.extend(
            self.join
                .iter()
                .map(|address| format!("--join={}", transport.spell(&address.to_string()))),
        );
        arguments.extend(self.extra.iter().cloned());
        arguments
    }
}

/// A running mingle agent.
#[derive(Debug)]
pub(crate) struct MingleAgent {
    name: String,
    bind: SocketAddr,
    http: SocketAddr,
    delegate: DelegateVersions,
    process: Process,
    client: ureq::Agent,
    transport: Transport,
}

impl MingleAgent {
    /// Starts an agent and waits until it is ready.
    ///
    /// # Errors
    ///
    /// Fails if the program is missing, exits at once, or is not ready in time.
    pub(crate) fn start(context: &Context, options: &MingleOptions) -> Result<Self> {
        let bind = options.bind.map_or_else(loopback_v4, Ok)?;
        let http = options.http.map_or_else(loopback_v4, Ok)?;
        let program = options.program.clone().map_or_else(mingle_program, Ok)?;
        let mut command = match &options.resolver {
            Some(resolver) => with_resolver(resolver, &program),
            None => Command::new(program),
        };
        if let Some(group) = options.group {
            command.gid(group);
        }
        let transport = context.transport();
        command.args(options.arguments(bind, http, transport));
        if transport != Transport::Udp {
            command.args(transport.flags(bind, context.log_dir())?);
        }
        let process = Process::spawn(&options.name, &mut command, context.log_dir())?;
        let client = ureq::Agent::config_builder()
            .timeout_global(Some(REQUEST_TIMEOUT))
            .http_status_as_error(false)
            .build()
            .into();
        let (name, delegate) = (options.name.clone(), options.delegate);
        let agent = Self { name, bind, http, delegate, process, client, transport };
        agent.wait_until_ready()?;
        Ok(agent)
    }

    /// Returns the address that the node listens on.
    pub(crate) fn addr(&self) -> SocketAddr {
        self.bind
    }

    /// Returns the address of the HTTP interface.
    pub(crate) fn http(&self) -> SocketAddr {
        self.http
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

    /// Returns all members that the agent knows, including dead and left ones.
    ///
    /// # Errors
    ///
    /// Fails if the agent does not answer.
    pub(crate) fn members(&self) -> Result<Vec<MingleMember>> {
        self.get("/v1/members")
    }

    /// Exchanges views with the node at `address`.
    ///
    /// # Errors
    ///
    /// Fails if the join fails. The error contains the agent's answer.
    pub(crate) fn join(&self, address: SocketAddr) -> Result<()> {
        let body = json!({ "addresses": [self.transport.spell(&address.to_string())] });
        let answer: JoinAnswer = self.post("/v1/join", &body)?;
        ensure!(answer.joined, "{} could not join: {:?}", self.name, answer.attempts);
        Ok(())
    }

    /// Sets one tag, and announces it to the cluster.
    ///
    /// # Errors
    ///
    /// Fails if the agent rejects the tag.
    pub(crate) fn set_tag(&self, key: &str, value: &str) -> Result<()> {
        let body = json!({ "set": { key: value } });
        self.post::<serde_json::Value>("/v1/tags", &body).map(drop)
    }

    /// Leaves the cluster and waits until the agent has exited.
    ///
    /// # Errors
    ///
    /// Fails if the agent cannot leave, or if it does not exit in time.
    pub(crate) fn leave(&self) -> Result<()> {
        let answer: LeaveAnswer = self.post("/v1/leave", &json!({}))?;
        ensure!(answer.left, "{} could not leave: {:?}", self.name, answer.error);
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

    /// Returns the agent's current metrics.
    ///
    /// # Errors
    ///
    /// Fails if the agent does not answer, or if the answer is not in Prometheus' format.
    pub(crate) fn metrics(&self) -> Result<Metrics> {
        Metrics::parse(&self.text("/metrics")?)
    }

    /// Waits for the ready event in the log, because the agent already answers requests before it
    /// has joined.
    fn wait_until_ready(&self) -> Result<()> {
        wait_until(&format!("{} to be ready", self.name), START_TIMEOUT, || {
            self.process.ensure_running()?;
            Ok(if self.logs()?.contains(READY) {
                Attempt::Done(())
            } else {
                Attempt::NotYet("it has not logged the ready event".into())
            })
        })
    }

    fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.read(path, &self.text(path)?)
    }

    /// Returns the body of a successful response to `GET`.
    pub(crate) fn text(&self, path: &str) -> Result<String> {
        self.call("GET", path, &serde_json::Value::Null)
    }

    fn post<T: DeserializeOwned>(&self, path: &str, body: &serde_json::Value) -> Result<T> {
        self.read(path, &self.call("POST", path, body)?)
    }

    /// Sends a request, without a body if that is null. Returns the body of a successful response.
    pub(crate) fn call(
        &self,
        method: &str,
        path: &str,
        body: &serde_json::Value,
    ) -> Result<String> {
        let request = ureq::http::Request::builder().method(method).uri(self.url(path));
        let response = if body.is_null() {
            self.client.run(request.body(())?)
        } else {
            let request = request.header("Content-Type", "application/json");
            self.client.run(request.body(body.to_string())?)
        };
        self.body(path, response)
    }

    fn read<T: DeserializeOwned>(&self, path: &str, text: &str) -> Result<T> {
        serde_json::from_str(text)
            .with_context(|| format!("reading {path} of {}: {text}", self.name))
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.http)
    }

    fn body(
        &self,
        path: &str,
        response: Result<ureq::http::Response<ureq::Body>, ureq::Error>,
    ) -> Result<String> {
        let requesting = || format!("requesting {path} from {}", self.name);
        let mut response = response.with_context(requesting)?;
        let text = response.body_mut().read_to_string().with_context(requesting)?;
        let status = response.status();
        ensure!(status.is_success(), "{} answers {path} with {status}: {text}", self.name);
        Ok(text)
    }
}

impl View for MingleAgent {
    fn name(&self) -> &str {
        &self.name
    }

    fn view(&self) -> Result<BTreeMap<String, MemberSeen>> {
        let seen = |member: MingleMember| (member.name.clone(), member.seen(self.delegate));
        Ok(self.members()?.into_iter().map(seen).collect())
    }

    /// Returns `false`, because with local timing agents forget such members after 15 s, while
    /// others may take longer to notice their departure.
    fn remembers_departed(&self) -> bool {
        false
    }
}

/// Runs a program in its own mount namespace, in which `resolver` replaces `/etc/resolv.conf`.
fn with_resolver(resolver: &Path, program: &Path) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", r#"mount --bind "$0" /etc/resolv.conf && exec "$@""#]);
    command.arg(resolver).arg(program);
    command
}

/// The beginning of the line that the agent logs when it is ready.
const READY: &str = r#"{"event":"ready""#;
const START_TIMEOUT: Duration = Duration::from_secs(15);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(15);

/// Longer than the agent needs at most for a join or a leave.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns the program that the environment variable `MINGLE_AGENT` names, or by default the
/// release build of this workspace.
pub(crate) fn mingle_program() -> Result<PathBuf> {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let default = || here.parent().unwrap_or(here).join("target/release/mingle");
    let program = env::var_os("MINGLE_AGENT").map_or_else(default, PathBuf::from);
    ensure!(
        program.is_file(),
        "the mingle agent is missing: there is no {}. Run `cargo build --release -p mingle-agent` first, \
         or set MINGLE_AGENT to the program",
        program.display()
    );
    Ok(program)
}

#[derive(Deserialize)]
struct JoinAnswer {
    joined: bool,
    attempts: Vec<serde_json::Value>,
}

#[derive(Deserialize)]
struct LeaveAnswer {
    left: bool,
    error: Option<String>,
}

/// A member in the JSON of a mingle agent.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct MingleMember {
    /// The name.
    pub(crate) name: String,
    /// The address.
    pub(crate) address: SocketAddr,
    /// `alive`, `suspect`, `dead` or `left`.
    #[serde(deserialize_with = "state")]
    pub(crate) state: MemberState,
    /// The member's tags. Empty if the member does not use Serf's encoding.
    pub(crate) tags: BTreeMap<String, String>,
    /// The member's highest known incarnation.
    pub(crate) incarnation: u32,
}

impl MingleMember {
    /// Converts the member for a view. Without Serf's versions, the agent does not show meta.
    fn seen(mut self, delegate: DelegateVersions) -> MemberSeen {
        if let Some(url) = self.tags.remove("mingle.url") {
            self.address = transport::address_in(&url).unwrap_or(self.address);
        }
        let attributes = if delegate == DelegateVersions::SERF {
            Attributes::Tags(self.tags)
        } else {
            Attributes::NotShown
        };
        MemberSeen { state: self.state, addr: self.address, attributes }
    }
}

fn state<'de, D: Deserializer<'de>>(deserializer: D) -> Result<MemberState, D::Error> {
    let text = String::deserialize(deserializer)?;
    match text.as_str() {
        "alive" => Ok(MemberState::Alive),
        "suspect" => Ok(MemberState::Suspect),
        "dead" => Ok(MemberState::Failed),
        "left" => Ok(MemberState::Left),
        _ => Err(serde::de::Error::custom(format!("{text:?} is not a mingle state"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_read_from_the_agents_json() {
        let json = r#"{"name": "a", "address": "[::1]:7946", "state": "dead", "tags": {"role": "web"},
            "incarnation": 7, "since": "2026-01-01T00:00:00Z", "rtt_ms": null}"#;
        let member: MingleMember = serde_json::from_str(json).unwrap();
        assert_eq!(member.state, MemberState::Failed);
        assert_eq!(member.seen(DelegateVersions::default()).attributes, Attributes::NotShown);
    }
}
