use std::time::Duration;

use mingle_leases::{Holder, JobStatus, Name, Run};
use serde::{Deserialize, Serialize};

use crate::error::Problem;

/// The council as this node can reach it: [`Council::status`](crate::Council::status).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The voters, ordered by name.
    pub voters: Vec<VoterStatus>,
    /// The voter that a majority follows, if this node reaches it.
    pub leader: Option<String>,
    /// The locks and elections that have a holder; empty without a leader.
    pub held: Vec<Held>,
    /// The last run of each job, ordered by name; empty without a leader.
    pub runs: Vec<Run>,
    /// The same jobs, each with its last success.
    pub jobs: Vec<JobStatus>,
}

/// One voter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VoterStatus {
    /// The name of the member.
    pub name: String,
    /// The reason why it does not vote.
    pub problem: Option<Problem>,
    /// The time that a write to its disk takes, if that is too long for a voter. Such a voter still votes, but a
    /// quorum that needs it can't renew leases in time. Voters before mingle 0.6 never report this.
    pub slow_disk: Option<Duration>,
}

/// A lock or an election that has a holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Held {
    /// The lock or election.
    pub name: Name,
    /// The holder.
    pub holder: Holder,
    /// The members that wait, in order.
    pub waiters: Vec<String>,
}

impl Held {
    /// Returns about the bytes of memory that it takes.
    pub(crate) fn size(&self) -> usize {
        let group = self.name.group.iter().flat_map(|(tag, value)| [tag, value]);
        let texts = [&self.name.text, &self.holder.member, &self.holder.value].into_iter();
        texts.chain(group).chain(&self.waiters).map(|text| size_of::<String>() + text.len()).sum()
    }
}

/// The result of [`Council::revoke_all`](crate::Council::revoke_all).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Revoked {
    /// The number of holders and waiters that can no longer renew their leases.
    pub leases: usize,
    /// The time until the last of these leases expires. A change of the council's leader can prolong it.
    pub expire_within: Duration,
}

/// The part of the status that needs no request: [`Council::local`](crate::Council::local).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct LocalStatus {
    /// The names of the voters; empty if this node knows no council.
    pub voters: Vec<String>,
    /// `true` if this node votes.
    pub votes: bool,
    /// The reason why this node does not vote, although it is named as a voter or has the file of one.
    pub problem: Option<Problem>,
    /// `true` if this node is the leader, and a majority follows it.
    pub leads: bool,
    /// `true` if this node votes, and has had no leader for longer than an election takes.
    pub lacks_leader: bool,
    /// `true` if the last call of this node has found no majority, and was within the last minute.
    pub has_missed_majority: bool,
    /// The number of locks and elections with a holder; 0 unless this node votes.
    pub holders: usize,
    /// The number of waiters; 0 unless this node votes.
    pub waiters: usize,
    /// The duration of the last synced write; 0 unless this node votes.
    pub last_write: Duration,
    /// The same as [`VoterStatus::slow_disk`], as of the last write or [test](crate::Council::check_disk).
    pub slow_disk: Option<Duration>,
    /// `true` if the cluster has several councils.
    pub has_several: bool,
    /// A sentence for each problem that an operator should solve.
    pub warnings: Vec<String>,
}
