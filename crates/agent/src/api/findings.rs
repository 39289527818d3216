//! The problems of an agent and of its cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{DecisionView, MemberView, MissingMember, SelfView};

/// A problem that an operator should fix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct Finding {
    /// A stable name, such as `disk_failing`. Later versions add kinds.
    pub(crate) kind: String,
    /// `critical` or `warning`.
    pub(crate) severity: String,
    /// The names of the members that have the problem.
    pub(crate) members: Vec<String>,
    /// The cause and the remedy, for people. The text may change.
    pub(crate) text: String,
}

/// The result of an examination of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct DoctorView {
    /// The problems, the worst first. It is empty if all is well.
    pub(crate) findings: Vec<Finding>,
    /// The names of the agents that have answered.
    pub(crate) examined: Vec<String>,
    /// All other members, each with the reason.
    pub(crate) unexamined: Vec<MissingMember>,
}

/// The state of an agent for a bug report, without keys, tokens, commands, payloads and stored values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct DiagnosticsView {
    /// The time on the agent's clock.
    pub(crate) now: String,
    /// The operating system and the processor's architecture.
    pub(crate) system: String,
    /// The agent itself.
    pub(crate) agent: SelfView,
    /// The settings that have a value, by name.
    pub(crate) settings: BTreeMap<String, String>,
    /// The counters and gauges, by their name and label in `/metrics`.
    pub(crate) metrics: BTreeMap<String, u64>,
    /// Up to 256 members that are not alive, or that lose packets.
    pub(crate) troubled: Vec<MemberView>,
    /// The recent events about members and the agent itself.
    pub(crate) events: Vec<DecisionView>,
}
