//! The JSON types of the HTTP interface, for the agent and for the commands that call it.
//!
//! The comments on types and fields become the descriptions in the `OpenAPI` document. Optional
//! fields and those with `#[serde(default)]` may be missing in responses of older agents.

pub mod council;
pub mod departures;
pub mod document;
mod events;
pub mod findings;
mod history;
pub mod keys;
mod messages;
pub mod network;
mod problem;
#[cfg(feature = "openapi")]
pub mod problem_docs;
pub mod services;
mod status;
mod stores;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

pub use self::events::{
    ChangeEvent, GapEvent, LogLine, SnapshotEvent, StatusEvent, StreamEvent, TrafficView,
};
use self::findings::Finding;
pub use self::history::{
    ChangeView, ConflictView, DecisionView, Details, DroppedView, EvidenceView, HealthView,
    LinkView, ProbeView, ReconnectView, RecorderView, RefutedView, RestView, WaitView, WhyView,
};
pub use self::messages::{
    AnswerRequest, AnswerView, EventAnswer, EventRequest, HandlerFailedView, MAX_PAYLOAD,
    MissingMember, Payload, QueryRequest, QueryView, ReceivedView, SKIPPED, UserEventView,
};
pub use self::problem::Problem;
pub use self::stores::{
    BatchAnswer, BatchRequest, EntryEvent, EntryView, MAX_BATCH, NewEntry, StoreView, TransferView,
    WriteAnswer, prefix_of,
};
use crate::output::escape;

/// The most addresses in one request to join.
pub const MAX_JOIN: usize = 64;

/// A member, as the agent sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberView {
    /// The name, unique in the cluster.
    pub name: String,
    /// The address for gossip (UDP and TCP), as `ip:port`.
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub address: SocketAddr,
    /// `alive`, `suspect`, `dead` or `left`.
    pub state: String,
    /// `true` while a member that is alive or suspect is on its way out, and should get no new work.
    #[serde(default)]
    pub leaving: bool,
    /// `true` if the member is dead because it has withdrawn to rest. It returns by itself, unless its
    /// process ends meanwhile.
    #[serde(default)]
    pub withdrawn: bool,
    /// The grace period of an ephemeral member, in milliseconds; `null` for a permanent member.
    pub grace_period_ms: Option<u64>,
    /// The tags, by key. Empty for nodes without Serf's tags, such as plain memberlist nodes.
    pub tags: BTreeMap<String, String>,
    /// The highest known incarnation. Only the member itself raises it, to refute a false
    /// suspicion.
    pub incarnation: u32,
    /// The time when the member entered its state.
    pub since: String,
    /// The round-trip time of the last direct ping that the member acknowledged, in milliseconds.
    /// `null` before the first response, and for the agent itself.
    pub rtt_ms: Option<f64>,
    /// Set while the member is alive but does not respond to direct pings; otherwise `null`.
    pub degraded: Option<DegradedView>,
}

impl MemberView {
    /// Returns the state for people: `leaving` instead of `alive` for a member on its way out.
    pub fn status(&self) -> &str {
        if self.leaving && self.state == "alive" { "leaving" } else { &self.state }
    }
}

/// Returns the URL at which a member is reached, or else its address.
pub fn place(address: SocketAddr, tags: &BTreeMap<String, String>) -> String {
    tags.get("mingle.url").map_or_else(|| address.to_string(), |url| escape(url))
}

/// A link that loses packets (UDP) between the agent and a live member, in at least one direction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DegradedView {
    /// The way that the member still responds: `streams_only` (TCP works, UDP does not) or
    /// `helpers_only` (UDP works between the member and others, but not between it and this agent).
    pub kind: String,
    /// The time when this began.
    pub since: String,
}

impl From<&LinkView> for DegradedView {
    fn from(link: &LinkView) -> Self {
        Self { kind: link.kind.clone(), since: link.since.clone() }
    }
}

/// The agent itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SelfView {
    /// The name, unique in the cluster.
    pub name: String,
    /// The address for gossip that other members use, as `ip:port`.
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub address: SocketAddr,
    /// The version of the program.
    pub version: String,
    /// `alive`, or `left` once the agent leaves the cluster.
    pub state: String,
    /// `true` if the agent has announced that it is leaving, and has not left yet.
    #[serde(default)]
    pub leaving: bool,
    /// The flap damping period, while the agent stays out of the cluster because it kept failing; otherwise `null`.
    #[serde(default)]
    pub rest: Option<RestView>,
    /// The agent's incarnation. The agent raises it to refute a false suspicion.
    pub incarnation: u32,
    /// The agent's own tags, by key.
    pub tags: BTreeMap<String, String>,
    /// The health score. 0 is healthy; the higher it is, the longer the agent waits before it
    /// suspects other members.
    pub health: u64,
    /// The number of members in each state, the agent included.
    pub members: MemberCounts,
    /// The members and seeds that the agent tries to reach.
    #[serde(default)]
    pub missing: MissingView,
    /// The agent's view of the cluster, for comparison with other agents.
    pub view: ViewSummary,
    /// `true` if gossip is encrypted.
    pub encrypted: bool,
    /// The label that separates this cluster from others on the same network; `null` without one.
    pub label: Option<String>,
    /// The profile of timeouts and intervals: `lan`, `wan` or `local`.
    pub profile: String,
    /// The addresses that the agent listens on.
    pub listening: Listening,
    /// The system's buffer for received packets; `null` if the system does not report its size.
    pub receive_buffer: Option<ReceiveBufferView>,
    /// The file that stores the incarnation and the members across restarts; `null` without
    /// `--state`.
    pub state_file: Option<StateFileView>,
    /// The stores, ordered by name.
    #[serde(default)]
    pub stores: Vec<StoreView>,
    /// The voters of the council; empty without a council. `/v1/council` has the details.
    #[serde(default)]
    pub voters: Vec<String>,
    /// The time since the agent started, in seconds.
    pub uptime_seconds: u64,
    /// A shell command that starts another agent and joins it to this one. It is for the same
    /// machine if other machines cannot reach this agent.
    #[serde(default)]
    pub join_command: String,
    /// Problems that an operator should fix, one sentence each.
    pub warnings: Vec<String>,
    /// The same problems with their kinds, the worst first. Agents before mingle 0.4 lack it.
    pub findings: Option<Vec<Finding>>,
}

/// The system's buffer for packets (UDP) that the agent has not read yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReceiveBufferView {
    /// The size that the agent requested, in bytes.
    pub asked_bytes: u64,
    /// The size that the system granted, in bytes. On Linux, `net.core.rmem_max` limits it.
    pub granted_bytes: u64,
}

/// The file that stores the agent's state across restarts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StateFileView {
    /// The path of the file.
    pub path: String,
    /// The size in bytes.
    pub bytes: u64,
    /// The time since the last write, in seconds. The agent writes only when something has changed.
    pub age_seconds: u64,
    /// The reason why the last write failed; `null` if it succeeded.
    pub error: Option<String>,
}

/// The number of members in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberCounts {
    /// Members that are alive.
    pub alive: u64,
    /// Members that are suspected to be dead.
    pub suspect: u64,
    /// Members that failed and did not leave.
    pub dead: u64,
    /// Members that left the cluster.
    pub left: u64,
}

/// A summary of all members as the agent sees them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ViewSummary {
    /// The number of changes since the agent started.
    pub version: u64,
    /// A hash of the live members and the data that they announce: 16 hexadecimal digits. Agents
    /// with equal fingerprints have the same view.
    pub fingerprint: String,
    /// The number of members counted in `told` that have the same view as this agent.
    #[serde(default)]
    pub agreeing: u64,
    /// The number of live members that reported their fingerprint to this agent. Only mingle nodes
    /// do.
    #[serde(default)]
    pub told: u64,
}

/// The members and seeds that the agent tries to reach.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MissingView {
    /// The number of members that failed and did not leave.
    pub failed: u64,
    /// The number of seeds (`--join` and `--retry-join`) without a live member at any of their
    /// addresses.
    pub seeds: u64,
    /// The number of addresses that the agent still dials because they belonged to a member before a
    /// restart, or to an ephemeral member that has expired.
    pub remembered: u64,
}

/// The addresses that the agent listens on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Listening {
    /// The address for gossip, as `ip:port`.
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub gossip: SocketAddr,
    /// The protocols that carry gossip: `udp` (with TCP for streams), `io-uring` (the same), `tcp`,
    /// `tls`, `quic` or `websocket`.
    #[serde(default = "udp")]
    pub transport: String,
    /// The address for HTTP: `ip:port`, or `unix:` and the path of a socket.
    pub http: String,
    /// `true` if HTTP uses TLS.
    #[serde(default)]
    pub tls: bool,
}

/// The transport of agents that do not report it.
fn udp() -> String {
    "udp".to_owned()
}

/// A request to join the cluster of other nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct JoinRequest {
    /// 1 to 64 addresses: `ip`, `host`, `host:port`, `[ipv6]:port`, or `srv+name` for DNS SRV
    /// records. The default port is this agent's own gossip port. A `name/` in front is ignored.
    #[cfg_attr(feature = "openapi", schema(min_items = 1, max_items = 64))]
    pub addresses: Vec<String>,
}

/// The result of a join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct JoinAnswer {
    /// `true` if at least one address responded, which is enough to be in the cluster.
    pub joined: bool,
    /// The result for each address. A host name may stand for several.
    pub attempts: Vec<Attempt>,
}

/// The result for one address: `members` if it responded, otherwise `error`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Attempt {
    /// The address as given in the request.
    pub given: String,
    /// The `ip:port` that was tried; `null` if the address could not be resolved.
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    pub address: Option<SocketAddr>,
    /// The number of live members that the node there reported.
    pub members: Option<u32>,
    /// The reason for the failure and its remedy.
    pub error: Option<String>,
    /// `true` if the text is not an address, so that another attempt fails again.
    #[serde(default)]
    pub invalid: bool,
}

/// A change of the agent's own tags. All tags together may take 512 bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct TagsRequest {
    /// The tags to set, by key.
    #[serde(default)]
    pub set: BTreeMap<String, String>,
    /// The keys of the tags to delete. A key that is also in `set` keeps its new value.
    #[serde(default)]
    pub delete: Vec<String>,
}

/// The agent's own tags after a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TagsAnswer {
    /// All tags of the agent, by key.
    pub tags: BTreeMap<String, String>,
    /// `true` if the agent rests. Other members then get the tags when it returns.
    #[serde(default)]
    pub resting: bool,
}

/// An empty object, for requests without parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Nothing {}

/// A request to mark a dead member as left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ForceLeaveRequest {
    /// The name of the member.
    pub name: String,
    /// `true` to also remove the member from the lists of all members.
    // Agents of 0.2 refuse unknown fields.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prune: bool,
}

/// The member that was marked as left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ForceLeaveAnswer {
    /// The name of the member.
    pub name: String,
    /// The new state: always `left`.
    pub state: String,
    /// The result of `prune`; `null` without it.
    pub pruned: Option<PrunedView>,
}

/// The other members that were asked to remove a member. Only those of mingle 0.3 or above count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PrunedView {
    /// The number of live members that were asked.
    pub asked: u32,
    /// The number of them that confirmed it. The others may still list the member.
    pub confirmed: u32,
}

/// One change of the agent's keys.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum KeysRequest {
    /// Adds a key for decryption: 16, 24 or 32 bytes in base64. Has no effect if the agent has it
    /// already.
    Install(String),
    /// Encrypts with this installed key from now on. Takes the key in base64, or its fingerprint.
    Use(String),
    /// Removes an installed key, but never the one that encrypts. Takes the key in base64, or its
    /// fingerprint.
    Remove(String),
}

impl KeysRequest {
    /// Describes the request without its key.
    pub const fn verb(&self) -> &'static str {
        match self {
            Self::Install(_) => "install",
            Self::Use(_) => "use",
            Self::Remove(_) => "remove",
        }
    }
}

/// Omits the key, so that it never appears in a log.
impl std::fmt::Debug for KeysRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Install(_) => "Install",
            Self::Use(_) => "Use",
            Self::Remove(_) => "Remove",
        })
    }
}

/// The keys of the agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeysView {
    /// The keys that decrypt. The first one also encrypts. Empty if the agent does not encrypt.
    pub keys: Vec<KeyView>,
    /// The ciphers that decrypt. The first one also encrypts.
    #[serde(default)]
    pub ciphers: Vec<String>,
    /// The keyring file, which stores every change; `null` if changes last only until the agent
    /// stops.
    pub file: Option<String>,
    /// The number of messages that have worn out the first key since it became the first. It stays 0
    /// with `xchacha20-poly1305`.
    pub sealed: u64,
}

/// One key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeyView {
    /// Eight hexadecimal digits that identify the key but do not reveal it.
    pub fingerprint: String,
    /// The length in bits: 128, 192 or 256.
    pub bits: usize,
}

/// The result of a reload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReloadAnswer {
    /// The settings that differ from those that the agent used until now.
    pub changes: Vec<SettingChange>,
    /// Probable mistakes in the token file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A setting that has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SettingChange {
    /// The name of the setting as in `mingle config print`, or `keys`.
    pub setting: String,
    /// The old value. Keys appear as fingerprints.
    pub from: String,
    /// The new value.
    pub to: String,
    /// `true` if the change is in effect, `false` if it needs a restart.
    pub applied: bool,
}

/// A counter or gauge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StatView {
    /// The name, which stays the same in later versions.
    pub name: String,
    /// The reason or kind of change that this value counts. Only in counters that are split this
    /// way.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// `counter` or `gauge`.
    pub kind: String,
    /// The present value. Counters start at 0 when the agent starts.
    pub value: u64,
    /// A description in one line.
    pub help: String,
}

/// The result of leaving the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LeaveAnswer {
    /// `true` if a member confirmed that the agent left, or if no other member was alive. If
    /// `false`, others may see the agent as dead. It stops in either case.
    pub left: bool,
    /// The names of the members that confirmed it.
    pub confirmed: Vec<String>,
    /// The reason why no member confirmed it; `null` if `left` is `true`.
    pub error: Option<String>,
    /// The work that may be lost: unconfirmed writes, responses and lock releases.
    #[serde(default)]
    pub unfinished: Vec<String>,
}
