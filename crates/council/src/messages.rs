//! The requests of clients and operators. New variants go to the end.

use std::time::Duration;

use mingle::host::random;
use mingle::messaging::{CodecRequest, OnlyPostcard};
use mingle_leases::{Command, JobStatus, Name, Reply, Run, Table, Ticket};
use openraft::LogId;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Problem};
use crate::roster::Voters;
use crate::status::{Held, Revoked};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Asks for the member's condition.
    Hello,
    /// Asks whether the member could become a voter of a new council.
    Inspect,
    /// Creates the file of a voter.
    Enlist(Box<Header>),
    /// Writes the first log entry of the council with this id.
    Found(u64, Voters),
    /// A request for the leader of the council with this id.
    Leader(u64, Order),
    /// Waits until no founder of a council with another id is at work. Since dialect 2.
    Reserve(u64),
    /// Asks for the member's time of day. Since dialect 3.
    Clock,
    /// Asks a voter whether its disk is slow. Since dialect 5.
    Disk,
    /// Asks a voter to test its link to another voter, which the sender can't reach. Since dialect 5.
    Doubt(String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Order {
    Apply(Command),
    /// Waits a moment for a lease to become the holder.
    AwaitGrant(Ticket),
    /// Waits a moment for a holder with another fence than this one.
    AwaitChange(Name, Option<u64>),
    List,
    Add(String),
    Remove(String),
    /// Asks for a part of [`Order::List`], which begins after this name. Since dialect 2.
    Page(Option<Name>),
    /// Asks for the last runs of all jobs. Since dialect 2.
    Runs,
    /// Asks for the state of all jobs. Since dialect 3.
    Jobs,
    /// Asks for the time of day on which the voters agree. Since dialect 3.
    Time,
    /// Asks for the bytes that a member must fetch before it becomes a voter. Since dialect 5.
    Backlog(String),
}

impl Request {
    /// Returns `true` if the request or its response can be long enough to delay a renewal.
    pub(crate) const fn is_bulk(&self) -> bool {
        matches!(
            self,
            Self::Enlist(_)
                | Self::Leader(_, Order::List | Order::Page(_) | Order::Runs | Order::Jobs)
        )
    }
}

impl Order {
    /// Returns the dialect that introduced it.
    pub(crate) const fn dialect(&self) -> u8 {
        match self {
            Self::Apply(command) => command.dialect(),
            Self::AwaitGrant(_)
            | Self::AwaitChange(..)
            | Self::List
            | Self::Add(_)
            | Self::Remove(_) => 1,
            Self::Page(_) | Self::Runs => 2,
            Self::Jobs | Self::Time => 3,
            Self::Backlog(_) => 5,
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    Done,
    Failed(Error),
    /// The member does not lead that council, or has no majority.
    NotLeader,
    Hello(Result<Condition, Problem>),
    Reply(Reply),
    List(Vec<Held>),
    /// A part of the list, and `true` if more follows.
    Page(Vec<Held>, bool),
    Runs(Vec<Run>),
    Jobs(Vec<JobStatus>),
    Time(Duration),
    Revoked(Revoked),
    /// The time that a write takes, if that is too long.
    Disk(Option<Duration>),
    Backlog(Option<u64>),
    /// Replaces `Hello` if the voter can't connect to the member that asks. Since dialect 5.
    Blocked(Condition),
}

impl CodecRequest for Request {
    const NAME: &'static str = "mingle.council";
    type Response = Response;
    type Codec = OnlyPostcard;
}

impl From<Result<(), Error>> for Response {
    fn from(result: Result<(), Error>) -> Self {
        result.map_or_else(Self::Failed, |()| Self::Done)
    }
}

/// The condition of a running voter.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Condition {
    pub(crate) id: u64,
    /// `true` if it is the leader, and a majority follows it.
    pub(crate) leads: bool,
    /// `true` if it leads, or has just received something from a leader.
    pub(crate) has_leader: bool,
    pub(crate) last_entry: Option<LogId<u64>>,
    /// `true` if it has arrived in [`Response::Blocked`].
    #[serde(skip)]
    pub(crate) is_blocked: bool,
}

/// The part of a voter's file that never changes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Header {
    pub(crate) council: u64,
    /// The voter's id. It is random, so a member with a new disk cannot vote a second time in a term.
    pub(crate) id: u64,
    pub(crate) name: String,
    /// The index of the last change of voters before the file was created, or of a later entry. Older rosters
    /// lack this voter. Only the founders have zero.
    pub(crate) since: u64,
    /// The leases before the first log entry.
    pub(crate) start: Table,
}

impl Header {
    pub(crate) fn new(council: u64, name: &str, start: Table) -> Self {
        Self { council, id: random(), name: name.to_owned(), since: 0, start }
    }
}
