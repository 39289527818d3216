//! The council, its locks and its elections.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::error::Code;

/// The council, as this agent can reach it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CouncilView {
    /// The voters, ordered by name.
    pub voters: Vec<VoterView>,
    /// The Raft leader; `null` if the agent cannot reach a quorum.
    pub leader: Option<String>,
    /// The last run of each job, ordered by name; empty without a leader.
    #[serde(default)]
    pub runs: Vec<RunView>,
    /// The locks and elections that have a holder; empty without a leader.
    pub held: Vec<HeldView>,
}

/// A voter of the council.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct VoterView {
    /// The name of the member.
    pub name: String,
    /// The reason why it does not vote; `null` if it does.
    pub problem: Option<String>,
    /// The milliseconds that a write to its disk takes. Only a voter whose disk is too slow has this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slow_disk_ms: Option<u64>,
}

/// The progress of adding a voter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct BacklogView {
    /// The bytes that the member must still fetch; `null` if it is not being added.
    pub remaining_bytes: Option<u64>,
}

/// The longest wait for a new voter. The council gives up as soon as that makes no progress.
pub const MAX_ADDITION: Duration = Duration::from_secs(24 * 3600);

/// A lock or an election that has a holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HeldView {
    /// `lock` or `election`.
    pub kind: String,
    /// The name.
    pub name: String,
    /// The tag that candidates need, as `KEY=VALUE`; `null` for all members.
    pub among: Option<String>,
    /// The holder.
    pub holder: HolderView,
    /// The members that wait, in order.
    pub waiters: Vec<String>,
}

/// The holder of a lock, or the leader of an election.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HolderView {
    /// The name of its member.
    pub member: String,
    /// The text that it has set.
    pub value: String,
    /// A number that is higher for each new holder. It is the term of a leader.
    pub fence: u64,
}

/// The state of a lock or an election.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HolderState {
    /// The holder; `null` if it is free, or if `error` is set.
    pub holder: Option<HolderView>,
    /// The reason why the holder is unknown. Only events have it.
    pub error: Option<String>,
    /// The kind of that error. Only events with an error have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<Code>,
}

/// A lease that holds a lock, or leads an election.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LeaseView {
    /// The name of the lease in `/v1/leases/{ticket}`.
    pub ticket: String,
    /// A number that is higher for each new holder.
    pub fence: u64,
    /// The milliseconds for which the client is the holder, from when it *sent* this request.
    pub valid_ms: u64,
}

/// The result of revoking several leases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RevokedView {
    /// The number of holders and waiters that can no longer renew their leases.
    pub revoked: u64,
    /// The milliseconds until the last of these leases expires, and its room is free.
    pub expire_within_ms: u64,
}

/// The result of deleting several jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ForgottenView {
    /// The number of jobs whose records were deleted.
    pub forgotten: u64,
}

/// The last run of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RunView {
    /// The name of the job, and of its lock.
    pub name: String,
    /// The name of the holder's member.
    pub member: String,
    /// The time at which it began, by the voters' clocks.
    pub began: String,
    /// `running`, `succeeded`, `failed`, or `lost` if its lease has ended without a result.
    pub outcome: String,
    /// The slot for which it ran.
    pub slot: SlotView,
    /// The time at which the last run that succeeded began; `null` if none is known.
    pub last_success: Option<String>,
    /// `true` if a whole slot has passed without a success.
    #[serde(default)]
    pub overdue: bool,
}

/// One period of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SlotView {
    /// Its beginning, in milliseconds since 1970.
    pub start_ms: u64,
    /// Its length in milliseconds.
    pub period_ms: u64,
    /// `hour`, `day`, `weekday`, `week` or `month`. Only slots of the calendar have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The time zone of such a slot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
}

/// The state of a job in a slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct JobView {
    /// The slot.
    pub slot: SlotView,
    /// `true` if a run of this slot has succeeded, so that the caller must skip the job.
    pub done: bool,
    /// `true` if a run of this slot is in progress.
    pub running: bool,
    /// The reason why this period can skip a run on the agent's machine, if it can. Show it if you run the job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The beginning or the end of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RunRequest {
    /// The slot of the client's last response about this job.
    pub slot: SlotView,
    /// The result of the run; `null` before it.
    pub succeeded: Option<bool>,
}

/// The data of a `turn` event, which ends a wait.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TurnEvent {
    /// The lease, which the client must renew before it starts to work; `null` after an error.
    pub ticket: Option<String>,
    /// The reason why the wait failed.
    pub problem: Option<super::Problem>,
}

/// The first voters of a council.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct InitRequest {
    /// The names of 3 or 5 members with a state directory, or of 1 for tests.
    pub voters: Vec<String>,
}

/// The consent to replace a council.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RecoverRequest {
    /// Must be `true`.
    pub accept_loss: bool,
}

/// The consequences of replacing a council.
pub const RECOVERY_RISK: &str = "recovery makes this member the only voter and discards locks unknown to it, so two holders \
     can overlap for one TTL, or for as long as the old quorum keeps running";
