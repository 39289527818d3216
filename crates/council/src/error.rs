use std::time::Duration;

use mingle_leases::{Holder, MAX_JOBS, MAX_LEASES, MAX_NAME, MAX_VALUE};
use serde::{Deserialize, Serialize};

/// The reason why a call failed, or why a lock is no longer held.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Another client is the holder, and this one does not wait.
    #[error("it is held by {:?}", .0.member)]
    Busy(Holder),
    /// The lease was not renewed in time.
    #[error(
        "the lease has ended, because it was released or a quorum did not renew it in time; \
         \"mingle council status\" shows the voters"
    )]
    Lost,
    /// This node does not have the tag of the election's group.
    #[error("this member lacks the tag {tag:?} with the value {value:?}, which candidates need")]
    NotInGroup {
        /// The name of the tag.
        tag: String,
        /// The required value.
        value: String,
    },
    /// The council was closed on this node, or the node has left or stopped.
    #[error("the council is closed on this node")]
    Closed,
    /// No member that this node knows has a council.
    #[error(
        "this member knows no council; join its cluster, or bootstrap one with \"mingle council \
         init\""
    )]
    NoCouncil,
    /// Too few voters answer. A request may still be carried out, and its lease then expires.
    #[error(
        "the council has lost quorum as seen from this member (unavailable voters: {missing:?}); \
         \"mingle council status\" shows why"
    )]
    NoMajority {
        /// The voters that do not answer, or can't vote.
        missing: Vec<String>,
    },
    /// The council is too slow: it is not known to have lost quorum, but has not decided in time.
    #[error(
        "no leader of the council has committed the request in time; check that this member can \
         connect to all voters, and check their disks and the network between them"
    )]
    TimedOut,
    /// Clusters with separate councils have merged.
    #[error(
        "this cluster has several councils, with the voters {voters:?}; run \"mingle council \
         recover\" on a voter of the one that should stay"
    )]
    SeveralCouncils {
        /// The voters of each.
        voters: Vec<Vec<String>>,
    },
    /// There is a council already.
    #[error(
        "there is a council already, with the voters {voters:?}; change them with \"mingle \
         council add\" and \"remove\", or use \"recover\" if quorum is permanently lost"
    )]
    Exists {
        /// The present voters.
        voters: Vec<String>,
    },
    /// The number of voters is unsuitable.
    #[error(
        "the council can't have the voters {voters:?}; use 3 or 5 different ones, or 1 for tests"
    )]
    Voters {
        /// The voters that it would have.
        voters: Vec<String>,
    },
    /// A member can't be added or removed.
    #[error("{name:?} {problem}")]
    Member {
        /// The name of the member.
        name: String,
        /// The reason.
        problem: Problem,
    },
    /// The voters were not changed, because too few of the new ones take part.
    #[error(
        "the council would lose quorum (unavailable voters: {missing:?}); remove or repair \
         unavailable voters first"
    )]
    WouldLoseMajority {
        /// The voters that do not answer, or can't vote.
        missing: Vec<String>,
    },
    /// The voters were not changed, or it is unknown whether they were.
    #[error(
        "the change of voters did not finish: {0}; see \"mingle council status\", and repeat it"
    )]
    Unfinished(String),
    /// The time to live is out of range.
    #[error("the TTL is {0:?}; use 1s to 1h, because a lock renews itself while it is held")]
    Ttl(Duration),
    /// The name is empty, or a text is too long.
    #[error(
        "use a name of 1 to {MAX_NAME} bytes, a group of at most as many, and a value of at most {MAX_VALUE}"
    )]
    Length,
    /// The council has too many leases.
    #[error(
        "the council has reached its limit of {MAX_LEASES} holders and waiters; \"mingle doctor\" names \
         the largest user, and \"mingle council release --member NAME\" revokes its leases"
    )]
    Full,
    /// These voters may run mingle 0.2, which has neither jobs nor revocations.
    #[error(
        "all voters need mingle 0.3 or newer for this, but {voters:?} may be older; upgrade, \
         start or remove each listed voter"
    )]
    Outdated {
        /// The voters that are too old, or are not among the members.
        voters: Vec<String>,
    },
    /// The period of a job is out of range.
    #[error("the period is {0:?}; use 1s to 366 days")]
    Period(Duration),
    /// The council has too many jobs.
    #[error(
        "the council has reached its limit of {MAX_JOBS} jobs whose period is not over; use fewer \
         names, and delete unwanted jobs with \"mingle council forget --prefix TEXT\""
    )]
    TooManyJobs,
    /// These voters may run mingle 0.3 or older, which has no calendars and cannot forget a job.
    #[error(
        "all voters need mingle 0.4 or newer for this, but {voters:?} may be older; upgrade, \
         start or remove each listed voter"
    )]
    NoCalendars {
        /// The voters that are too old, or are not among the members.
        voters: Vec<String>,
    },
    /// The job has run in another time zone, whose slots would overlap with those of this caller.
    #[error(
        "the job has the time zone {known:?}, and this caller has {given:?}; give all callers the same one, \
         and run \"mingle council forget\" to change it"
    )]
    OtherZone {
        /// The zone of the job.
        known: String,
        /// The zone of the caller.
        given: String,
    },
    /// No majority of the clocks agrees on the time of day, so the slot of a job is unknown.
    #[error(
        "clock skew is too large: the clock of {behind:?} is {by:?} behind that of {ahead:?}; \
         synchronise the clocks, or start the voters that are down"
    )]
    ClocksDisagree {
        /// The member with the earliest time.
        behind: String,
        /// The member with the latest time.
        ahead: String,
        /// The difference.
        by: Duration,
    },
    /// A council cannot be founded, because this node has seeds and has met no member.
    #[error(
        "this member has not joined its cluster yet, which may have a council; wait until one of \
         its seeds responds"
    )]
    NotJoined,
    /// A council cannot be founded, because half of the permanent members or more count as dead.
    #[error(
        "dead members may already have a council: {missing:?}; start each one, or remove it with \
         \"mingle force-leave\" if you are sure that it is not running behind a network partition"
    )]
    MembersMissing {
        /// Their names.
        missing: Vec<String>,
    },
    /// These voters may run mingle 0.5 or older.
    #[error(
        "all voters need mingle 0.6 or newer for this, but {voters:?} may be older; upgrade, \
         start or remove each listed voter"
    )]
    NeedsUpgrade {
        /// The voters that are too old, or are not among the members.
        voters: Vec<String>,
    },
}

impl Error {
    /// Returns the error for voters that lack a dialect.
    pub(crate) const fn outdated(dialect: u8, voters: Vec<String>) -> Self {
        match dialect {
            ..=2 => Self::Outdated { voters },
            3 => Self::NoCalendars { voters },
            _ => Self::NeedsUpgrade { voters },
        }
    }
}

/// The reason why a member does not vote, or can't become a voter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Problem {
    /// It does not answer, for this reason.
    Unreachable(String),
    /// It is not one of the voters.
    NotAVoter,
    /// It votes already.
    AlreadyAVoter,
    /// It has no state folder.
    NoStateFolder,
    /// It is a voter by name, but does not have that voter's file.
    LostDisk,
    /// It has this file from another council.
    ForeignFile(String),
    /// Another node has the same name.
    Namesake(std::net::SocketAddr),
    /// It can't read or write its file, for this reason.
    Disk(String),
    /// It is [ephemeral](mingle::Builder::ephemeral).
    Ephemeral,
}

impl std::error::Error for Problem {}

impl std::fmt::Display for Problem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.cause())?;
        self.fix().map_or(Ok(()), |fix| write!(f, "; {fix}"))
    }
}

impl Problem {
    /// Returns what is wrong, in words that follow the member's name.
    #[must_use]
    pub fn cause(&self) -> String {
        match self {
            Self::Unreachable(why) => format!("does not respond: {why}"),
            Self::NotAVoter => "is not a voter".to_owned(),
            Self::AlreadyAVoter => "is a voter already".to_owned(),
            Self::NoStateFolder => "has no state directory".to_owned(),
            Self::LostDisk => "has lost its council file, so it does not vote".to_owned(),
            Self::ForeignFile(file) => {
                format!("has the file {file:?} of another council or member")
            }
            Self::Namesake(at) => {
                format!("shares its name with the node at {at}, so it does not vote")
            }
            Self::Disk(why) => format!("can't use its council file: {why}"),
            Self::Ephemeral => "is ephemeral, and only permanent members can vote".to_owned(),
        }
    }

    /// Returns what an operator can do about it.
    #[must_use]
    pub const fn fix(&self) -> Option<&'static str> {
        Some(match self {
            Self::Unreachable(_) | Self::NotAVoter | Self::AlreadyAVoter => return None,
            Self::NoStateFolder => "start it with --state or `Builder::state`",
            Self::LostDisk => {
                "replace it with \"mingle council add NAME\" while the others have quorum, or else \
                 see \"mingle council recover --help\""
            }
            Self::ForeignFile(_) => "move it away",
            Self::Namesake(_) => "stop or rename one of them",
            Self::Disk(_) => {
                "check the disk and its free space. Only if the file is corrupt, move it away and run \
                 \"mingle council add NAME\", or \"mingle council recover\" if quorum is permanently lost"
            }
            Self::Ephemeral => {
                "restart it without --ephemeral or `Builder::ephemeral`, or choose another voter"
            }
        })
    }

    pub(crate) fn of(self, name: &str) -> Error {
        Error::Member { name: name.to_owned(), problem: self }
    }
}
