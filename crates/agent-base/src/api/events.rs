//! Server-sent events.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::from_slice;

use super::council::{HolderState, TurnEvent};
use super::keys::RotationStep;
use super::services::{InstanceView, ServiceView};
use super::{
    AnswerView, DecisionView, EntryEvent, MemberCounts, MemberView, MissingView, Nothing,
    QueryView, StoreView, UserEventView, ViewSummary,
};
use crate::output::json_line;

/// A server-sent event. Its kind is in the `event` field.
#[derive(Clone, Debug, PartialEq)]
pub enum StreamEvent {
    Snapshot(SnapshotEvent),
    Change(Box<ChangeEvent>),
    Decision(Box<DecisionView>),
    Gap(GapEvent),
    Status(Box<StatusEvent>),
    /// The round-trip times in milliseconds, by member name.
    Rtts(BTreeMap<String, f64>),
    Log(Box<LogLine>),
    UserEvent(Box<UserEventView>),
    Query(Box<QueryView>),
    Answer(Box<AnswerView>),
    Rotation(Box<RotationStep>),
    Entry(Box<EntryEvent>),
    Holder(Box<HolderState>),
    Turn(Box<TurnEvent>),
    Services(Vec<ServiceView>),
    Instances(Vec<InstanceView>),
    /// Nothing happened for a second. Sent so that closed connections are noticed.
    Still,
    /// The agent stops, or there are no further responses.
    End,
    /// A kind that this version does not know, from a newer agent.
    Unknown,
}

impl StreamEvent {
    fn kind(&self) -> &'static str {
        match self {
            Self::Snapshot(_) => "snapshot",
            Self::Change(_) => "change",
            Self::Decision(_) => "decision",
            Self::Gap(_) => "gap",
            Self::Status(_) => "status",
            Self::Rtts(_) => "rtts",
            Self::Log(_) => "log",
            Self::UserEvent(_) => "user_event",
            Self::Query(_) => "query",
            // A kind of its own, because released clients count each unknown outcome as a failure.
            Self::Answer(answer) if answer.outcome == "skipped" => "skipped",
            Self::Answer(_) => "answer",
            Self::Rotation(_) => "rotation",
            Self::Entry(_) => "entry",
            Self::Holder(_) => "holder",
            Self::Turn(_) => "turn",
            Self::Services(_) => "services",
            Self::Instances(_) => "instances",
            Self::Still => "still",
            Self::End => "end",
            Self::Unknown => "unknown",
        }
    }

    /// Returns the event in the format of server-sent events. JSON on one line needs only one
    /// `data` field.
    pub fn as_server_sent(&self) -> String {
        let data = match self {
            Self::Snapshot(data) => json_line(data),
            Self::Change(data) => json_line(data),
            Self::Decision(data) => json_line(data),
            Self::Gap(data) => json_line(data),
            Self::Status(data) => json_line(data),
            Self::Rtts(data) => json_line(data),
            Self::Log(data) => json_line(data),
            Self::UserEvent(data) => json_line(data),
            Self::Query(data) => json_line(data),
            Self::Answer(data) => json_line(data),
            Self::Rotation(data) => json_line(data),
            Self::Entry(data) => json_line(data),
            Self::Holder(data) => json_line(data),
            Self::Turn(data) => json_line(data),
            Self::Services(data) => json_line(data),
            Self::Instances(data) => json_line(data),
            Self::Still | Self::End | Self::Unknown => json_line(&Nothing {}),
        };
        format!("event: {}\ndata: {data}\n", self.kind())
    }

    /// Parses the `event` and `data` fields of a server-sent event.
    pub fn parse(kind: &str, data: &str) -> serde_json::Result<Self> {
        // Responses are parsed from bytes, and each kind of input has its own copy of every parser.
        let data = data.as_bytes();
        Ok(match kind {
            "snapshot" => Self::Snapshot(from_slice(data)?),
            "change" => Self::Change(from_slice(data)?),
            "decision" => Self::Decision(from_slice(data)?),
            "gap" => Self::Gap(from_slice(data)?),
            "status" => Self::Status(from_slice(data)?),
            "rtts" => Self::Rtts(from_slice(data)?),
            "log" => Self::Log(from_slice(data)?),
            "user_event" => Self::UserEvent(from_slice(data)?),
            "query" => Self::Query(from_slice(data)?),
            "answer" | "skipped" => Self::Answer(from_slice(data)?),
            "rotation" => Self::Rotation(from_slice(data)?),
            "entry" => Self::Entry(from_slice(data)?),
            "holder" => Self::Holder(from_slice(data)?),
            "turn" => Self::Turn(from_slice(data)?),
            "services" => Self::Services(from_slice(data)?),
            "instances" => Self::Instances(from_slice(data)?),
            "still" => Self::Still,
            "end" => Self::End,
            _ => Self::Unknown,
        })
    }
}

/// The data of a `snapshot` event: all members. It replaces everything that the client knew before.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SnapshotEvent {
    /// The number of changes of members before this snapshot.
    pub version: u64,
    /// The time of the snapshot.
    pub now: String,
    /// All members, ordered by name.
    pub members: Vec<MemberView>,
}

/// The data of a `change` event: one change of one member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ChangeEvent {
    /// The number of changes so far: one more than in the `snapshot` or `change` before it.
    pub version: u64,
    /// The member after the change. Remove it from the list if `decision.member.change` is
    /// `reaped`.
    pub member: MemberView,
    /// The change and the evidence for it.
    pub decision: DecisionView,
}

/// The data of a `gap` event: events are missing, because the client read too slowly or has reconnected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct GapEvent {
    /// The number of dropped events; 0 after a reconnect, where the number is unknown.
    pub missed: u64,
}

impl GapEvent {
    /// The gap between two connections.
    pub const RECONNECTED: Self = Self { missed: 0 };
}

impl fmt::Display for GapEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::RECONNECTED => f.write_str("gap: reconnected, so events may be missing"),
            Self { missed: 1 } => f.write_str("1 event was dropped"),
            Self { missed } => write!(f, "{missed} events were dropped"),
        }
    }
}

/// The data of a `log` event: a line of the agent's log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LogLine {
    /// The time of the line.
    pub at: String,
    /// `error`, `warn`, `info`, `debug` or `trace`.
    pub level: String,
    /// The part of the agent that logged the line, such as `mingle::events`.
    pub target: String,
    /// The text.
    pub message: String,
    /// The other fields of the line, by name.
    pub fields: serde_json::Map<String, serde_json::Value>,
}

/// The data of a `status` event: the condition of the agent, once a second.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StatusEvent {
    /// The time of the status.
    pub at: String,
    /// The health score; 0 is healthy.
    pub health: u64,
    /// The number of members in each state.
    pub members: MemberCounts,
    /// The agent's view of the cluster, for comparison with other agents.
    pub view: ViewSummary,
    /// The members and seeds that the agent tries to reach.
    pub missing: MissingView,
    /// The number of members that are alive but do not respond to direct pings.
    pub degraded: u64,
    /// The number of messages about members that wait to be gossiped.
    pub queued: u64,
    /// The delay of the agent's last timer, in milliseconds. A large value means that the agent is
    /// overloaded.
    pub lag_ms: f64,
    /// The network traffic for gossip.
    pub traffic: TrafficView,
    /// The stores, ordered by name.
    #[serde(default)]
    pub stores: Vec<StoreView>,
    /// The voters of the council; empty without a council. `/v1/council` has the details.
    #[serde(default)]
    pub voters: Vec<String>,
    /// Problems that an operator should fix, one sentence each.
    pub warnings: Vec<String>,
}

/// The network traffic for gossip since the agent started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TrafficView {
    /// Packets (UDP) received.
    pub datagrams_in: u64,
    /// Packets (UDP) sent.
    pub datagrams_out: u64,
    /// Bytes received in packets.
    pub datagram_bytes_in: u64,
    /// Bytes sent in packets.
    pub datagram_bytes_out: u64,
    /// Bytes received on streams (TCP).
    pub stream_bytes_in: u64,
    /// Bytes sent on streams (TCP).
    pub stream_bytes_out: u64,
}
