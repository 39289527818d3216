//! The council, its locks and its elections.

use serde::{Deserialize, Serialize};

use crate::error::Code;

/// The council, as this agent can reach it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct CouncilView {
    /// The voters, ordered by name.
    pub(crate) voters: Vec<VoterView>,
    /// The Raft leader; `null` if the agent cannot reach a quorum.
    pub(crate) leader: Option<String>,
    /// The last run of each job, ordered by name; empty without a leader.
    #[serde(default)]
    pub(crate) runs: Vec<RunView>,
    /// The locks and elections that have a holder; empty without a leader.
    pub(crate) held: Vec<HeldView>,
}

/// A voter of the council.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct VoterView {
    /// The name of the member.
    pub(crate) name: String,
    /// The reason why it does not vote; `null` if it does.
    pub(crate) problem: Option<String>,
}

/// A lock or an election that has a holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct HeldView {
    /// `lock` or `election`.
    pub(crate) kind: String,
    /// The name.
    pub(crate) name: String,
    /// The tag that candidates need, as `KEY=VALUE`; `null` for all members.
    pub(crate) among: Option<String>,
    /// The holder.
    pub(crate) holder: HolderView,
    /// The members that wait, in order.
    pub(crate) waiters: Vec<String>,
}

/// The holder of a lock, or the leader of an election.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct HolderView {
    /// The name of its member.
    pub(crate) member: String,
    /// The text that it has set.
    pub(crate) value: String,
    /// A number that is higher for each new holder. It is the term of a leader.
    pub(crate) fence: u64,
}

/// The state of a lock or an election.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct HolderState {
    /// The holder; `null` if it is free, or if `error` is set.
    pub(crate) holder: Option<HolderView>,
    /// The reason why the holder is unknown. Only events have it.
    pub(crate) error: Option<String>,
    /// The kind of that error. Only events with an error have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) code: Option<Code>,
}

/// A lease that holds a lock, or leads an election.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct LeaseView {
    /// The name of the lease in `/v1/leases/{ticket}`.
    pub(crate) ticket: String,
    /// A number that is higher for each new holder.
    pub(crate) fence: u64,
    /// The milliseconds for which the client is the holder, from when it *sent* this request.
    pub(crate) valid_ms: u64,
}

/// The last run of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct RunView {
    /// The name of the job, and of its lock.
    pub(crate) name: String,
    /// The name of the holder's member.
    pub(crate) member: String,
    /// The time at which it began, by the voters' clocks.
    pub(crate) began: String,
    /// `running`, `succeeded`, `failed`, or `lost` if its lease has ended without a result.
    pub(crate) outcome: String,
    /// The slot for which it ran.
    pub(crate) slot: SlotView,
    /// The time at which the last run that succeeded began; `null` if none is known.
    pub(crate) last_success: Option<String>,
    /// `true` if a whole slot has passed without a success.
    #[serde(default)]
    pub(crate) overdue: bool,
}

/// One period of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct SlotView {
    /// Its beginning, in milliseconds since 1970.
    pub(crate) start_ms: u64,
    /// Its length in milliseconds.
    pub(crate) period_ms: u64,
    /// `hour`, `day`, `weekday`, `week` or `month`. Only slots of the calendar have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unit: Option<String>,
    /// The time zone of such a slot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) time_zone: Option<String>,
}

/// The state of a job in a slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct JobView {
    /// The slot.
    pub(crate) slot: SlotView,
    /// `true` if a run of this slot has succeeded, so that the caller must skip the job.
    pub(crate) done: bool,
    /// `true` if a run of this slot is in progress.
    pub(crate) running: bool,
    /// The reason why this period can skip a run on the agent's machine, if it can. Show it if you run the job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) warning: Option<String>,
}

/// The beginning or the end of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct RunRequest {
    /// The slot of the client's last response about this job.
    pub(crate) slot: SlotView,
    /// The result of the run; `null` before it.
    pub(crate) succeeded: Option<bool>,
}

/// The data of a `turn` event, which ends a wait.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(crate) struct TurnEvent {
    /// The lease, which the client must renew before it starts to work; `null` after an error.
    pub(crate) ticket: Option<String>,
    /// The reason why the wait failed.
    pub(crate) problem: Option<super::Problem>,
}

/// The first voters of a council.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct InitRequest {
    /// The names of 3 or 5 members with a state directory, or of 1 for tests.
    pub(crate) voters: Vec<String>,
}

/// The consent to replace a council.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct RecoverRequest {
    /// Must be `true`.
    pub(crate) accept_loss: bool,
}

/// The consequences of replacing a council.
pub(crate) const RECOVERY_RISK: &str = "recovery makes this member the only voter and discards locks unknown to it, so two holders \
     can overlap for one TTL, or for as long as the old quorum keeps running";
