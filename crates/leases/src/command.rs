//! The commands in the log of a council, and their replies. New variants go to the end.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Demand, Schedule, Selection, Slot};

/// The possible times to live. A holder that crashes blocks all others for that long.
pub const TTL: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(3600);
/// The longest name of a lock, an election or a group, in bytes.
pub const MAX_NAME: usize = 255;
/// The longest value of a holder, in bytes.
pub const MAX_VALUE: usize = 1024;

/// A random number that identifies a lease. It lets a client repeat any command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ticket(pub u128);

/// Writes 32 hexadecimal digits.
impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl std::str::FromStr for Ticket {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u128::from_str_radix(text.trim(), 16).map(Self)
    }
}

/// Identifies a lock or an election.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Name {
    /// `true` for an election, and `false` for a lock.
    pub is_election: bool,
    /// The name that the application chose.
    pub text: String,
    /// The tag and its value that a candidate must have.
    pub group: Option<(String, String)>,
}

impl Name {
    /// Names a lock.
    pub fn lock(text: impl Into<String>) -> Self {
        Self { is_election: false, text: text.into(), group: None }
    }

    /// Names an election among all members.
    pub fn election(text: impl Into<String>) -> Self {
        Self { is_election: true, ..Self::lock(text) }
    }

    /// Returns `true` if the name is not empty, and neither it nor the group is too long.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        (1..=MAX_NAME).contains(&self.text.len())
            && self.group.as_ref().is_none_or(|(tag, value)| tag.len() + value.len() <= MAX_NAME)
    }
}

/// A client's request for a lease.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Request {
    /// The lock or election.
    pub name: Name,
    /// The name of the client's member.
    pub member: String,
    /// A text for others, such as the address of a service.
    pub value: String,
    /// The time for which the lease lasts without a renewal.
    pub ttl: Duration,
    /// `true` to wait in line if another client is the holder.
    pub waits: bool,
}

impl Request {
    /// Creates a request that waits, and has no value.
    #[must_use]
    pub fn new(name: Name, member: &str, ttl: Duration) -> Self {
        Self { name, member: member.to_owned(), value: String::new(), ttl, waits: true }
    }
}

/// The holder of a lock, or the leader of an election.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Holder {
    /// The name of its member.
    pub member: String,
    /// The text that it has set.
    pub value: String,
    /// A number that is higher for each new holder. It is the term of a leader.
    pub fence: u64,
}

/// An operation on a [`Table`](crate::Table).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command {
    /// Creates a lease, or renews it if it exists.
    Acquire(Ticket, Request),
    /// Starts the time to live of a lease again.
    Renew(Ticket),
    /// Ends a lease, even if its request is still on the way.
    Release(Ticket),
    /// Ends a lease, unless it has more renewals than this number.
    Expire(Ticket, u64),
    /// Returns the holder.
    Read(Name),
    /// Refuses further renewals of the holder with this fence, and returns the holder.
    Revoke(Name, u64),
    /// Asks for the present slot of a job.
    Inquire {
        /// The name of the job's lock.
        name: String,
        /// The length of its slots.
        period: Duration,
        /// The time of day, which the leader sets.
        now: Duration,
    },
    /// Notes that a holder runs its job, unless the slot is done.
    Begin {
        /// The lease of the holder.
        ticket: Ticket,
        /// The result of [`Command::Inquire`] from before its wait in line.
        slot: Slot,
        /// The time of day, which the leader sets.
        now: Duration,
    },
    /// Notes the result of a run.
    Finish {
        /// The lease of the run.
        ticket: Ticket,
        /// The slot of the run.
        slot: Slot,
        /// `true` if the slot is done.
        has_succeeded: bool,
    },
    /// Asks whether a job is due in a slot of the calendar.
    InquireIn {
        /// The name of the job's lock.
        name: String,
        /// The calendar of the caller.
        schedule: Schedule,
        /// The present slot.
        slot: Slot,
    },
    /// Notes that a holder runs its job, unless a slot of the calendar is done.
    BeginIn {
        /// The lease of the holder.
        ticket: Ticket,
        /// The calendar of the holder.
        schedule: Schedule,
        /// The slot from before its wait in line.
        asked: Slot,
        /// The slot of `now`.
        present: Slot,
        /// The time of day that the leader has reported.
        now: Duration,
    },
    /// Forgets a job. The reply is [`Reply::Ended`], unless another run has begun.
    Forget {
        /// The name of the job's lock.
        name: String,
        /// The time at which its last run began. It keeps a late copy from erasing a later run.
        began: Duration,
    },
    /// Does the same as [`Command::Acquire`], but may use the [reserve](crate::Table::with_reserve).
    AcquireSpare(Ticket, Request),
    /// Does the same as [`Command::Begin`] or [`Command::BeginIn`], but may use the reserve.
    BeginSpare {
        /// The lease of the holder.
        ticket: Ticket,
        /// The calendar of the holder; `None` for a fixed period.
        schedule: Option<Schedule>,
        /// The slot from before its wait in line.
        asked: Slot,
        /// The slot of `now`.
        present: Slot,
        /// The time of day.
        now: Duration,
    },
    /// Refuses further renewals of the selected holders and waiters. The reply is [`Reply::Ended`].
    RevokeAll(Selection),
}

impl Command {
    /// Returns the lease that the command may create, renew or end.
    #[must_use]
    pub const fn ticket(&self) -> Option<Ticket> {
        match self {
            Self::Acquire(ticket, _)
            | Self::AcquireSpare(ticket, _)
            | Self::Renew(ticket)
            | Self::Release(ticket)
            | Self::Expire(ticket, _) => Some(*ticket),
            Self::Read(_)
            | Self::Revoke(..)
            | Self::Inquire { .. }
            | Self::Begin { .. }
            | Self::Finish { .. }
            | Self::InquireIn { .. }
            | Self::BeginIn { .. }
            | Self::Forget { .. }
            | Self::BeginSpare { .. }
            | Self::RevokeAll(_) => None,
        }
    }

    /// Returns `true` if mingle 0.2 cannot read the command, which needs the [`Extension`](crate::Extension).
    #[must_use]
    pub const fn is_extended(&self) -> bool {
        self.dialect() > 1
    }

    /// Returns the version of mingle's dialect that a voter needs to read the command.
    #[must_use]
    pub const fn dialect(&self) -> u8 {
        match self {
            Self::Acquire(..)
            | Self::Renew(_)
            | Self::Release(_)
            | Self::Expire(..)
            | Self::Read(_) => 1,
            Self::Revoke(..) | Self::Inquire { .. } | Self::Begin { .. } | Self::Finish { .. } => 2,
            Self::InquireIn { .. } | Self::BeginIn { .. } | Self::Forget { .. } => 3,
            Self::AcquireSpare(..) | Self::BeginSpare { .. } | Self::RevokeAll(_) => 5,
        }
    }

    /// Sets the time of day of a command about a job.
    pub const fn stamp(&mut self, time: Duration) {
        if let Self::Inquire { now, .. } | Self::Begin { now, .. } = self {
            *now = time;
        }
    }
}

/// The result of a [`Command`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Reply {
    /// The lease exists. It has a fence if it is the holder, and waits otherwise.
    Lease(Request, Option<u64>),
    /// The lease has ended, or never existed.
    Ended,
    /// The present holder, for a read or for a request that does not wait.
    Holder(Option<Holder>),
    /// There are too many leases, or too many jobs.
    Full,
    /// The state of a job's slot.
    Slot(Slot, Demand),
    /// The job has this time zone, and the caller has another one.
    OtherZone(String),
}
