//! The errors with which an agent answers its clients, whichever protocol they speak.

mod library;

use std::fmt;

use serde::{Deserialize, Serialize};

/// The reason why the agent did not do what a client requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    pub code: Code,
    /// One sentence that says what is wrong and what to change.
    pub detail: String,
}

impl Error {
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Self { code, detail: detail.into() }
    }

    /// Returns an error with [`Code::InvalidRequest`].
    pub fn invalid(detail: impl Into<String>) -> Self {
        Self::new(Code::InvalidRequest, detail)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.detail)
    }
}

impl std::error::Error for Error {}

macro_rules! codes {
    ($(#[doc = $cause:literal] $variant:ident = $name:literal,)+) => {
        /// The kind of an error. Clients compare its name, so that never changes.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Code {
            $(#[doc = $cause] #[serde(rename = $name)] $variant,)+
            /// A code of a newer agent. This version never sends it.
            #[serde(other, rename = "unknown")]
            Unknown,
        }

        impl Code {
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                    Self::Unknown => "unknown",
                }
            }
        }

        /// All codes that an agent sends, for the documentation.
        #[cfg(feature = "openapi")]
        pub(crate) const CODES: &[Described] =
            &[$(Described { code: Code::$variant, name: $name, cause: $cause.trim_ascii() },)+];
    };
}

/// A code with its name and its doc comment.
#[cfg(feature = "openapi")]
pub(crate) struct Described {
    pub code: Code,
    pub name: &'static str,
    pub cause: &'static str,
}

codes! {
    /// A parameter, a header, a name or a value is invalid, or the request has `Content-Range`.
    InvalidRequest = "invalid_request",
    /// The body is incomplete, or is not the JSON that the path takes.
    InvalidBody = "invalid_body",
    /// The token is missing or wrong.
    Unauthorized = "unauthorized",
    /// The scope or the prefixes of the token do not allow this request.
    MissingScope = "missing_scope",
    /// `Host`, `Origin` or `Sec-Fetch-Site` shows that the request comes from another site.
    ForeignSite = "foreign_site",
    /// The agent has no endpoint at this path.
    UnknownPath = "unknown_path",
    /// The agent knows no member with this name.
    UnknownMember = "unknown_member",
    /// The agent has no store with this name.
    UnknownStore = "unknown_store",
    /// The store has no such key.
    UnknownKey = "unknown_key",
    /// No member has registered a service with this name, or this agent has no such service or check.
    UnknownService = "unknown_service",
    /// The council knows no job with this name.
    UnknownJob = "unknown_job",
    /// No member matches the filters of a query.
    NoMatchingMember = "no_matching_member",
    /// The path needs another method.
    MethodNotAllowed = "method_not_allowed",
    /// The agent cannot do this in its present state, and no other code fits.
    Conflict = "conflict",
    /// The agent is leaving already.
    AlreadyLeaving = "already_leaving",
    /// The agent runs with `--delegate none`.
    TagsDisabled = "tags_disabled",
    /// The query has already received a response, or has timed out.
    QueryClosed = "query_closed",
    /// The cluster has a council already.
    CouncilExists = "council_exists",
    /// A member cannot be added or removed as a voter, or a voter does not respond.
    VoterRefused = "voter_refused",
    /// A voter runs a version of mingle that does not know this request.
    VoterOutdated = "voter_outdated",
    /// The change of voters would lose quorum.
    WouldLoseMajority = "would_lose_majority",
    /// The agent lacks the tag that the candidates of an election need.
    NotInGroup = "not_in_group",
    /// The job has another time zone than the request.
    OtherTimeZone = "other_time_zone",
    /// The lease has ended.
    LeaseLost = "lease_lost",
    /// The body is too long.
    BodyTooLarge = "body_too_large",
    /// A POST request has no `Content-Type: application/json`.
    UnsupportedMediaType = "unsupported_media_type",
    /// An encryption key or a setting is invalid.
    InvalidSetting = "invalid_setting",
    /// Another client holds the lock.
    LockHeld = "lock_held",
    /// The agent cannot write to its disk. The write stays in memory and spreads.
    DiskFailed = "disk_failed",
    /// The council cannot decide now, and no other code fits.
    Unavailable = "unavailable",
    /// The thread that runs the protocol does not respond.
    Unresponsive = "unresponsive",
    /// No seed has responded and no member has joined the agent, or another node has its name.
    NotJoined = "not_joined",
    /// A store is behind, because it is still being pulled or other agents have far more data than fits here.
    StoreBehind = "store_behind",
    /// Flap damping keeps the agent out of the cluster until its network is stable.
    Resting = "resting",
    /// The machine no longer has the address that the agent advertises.
    AddressLost = "address_lost",
    /// The agent is leaving or stopping.
    Stopping = "stopping",
    /// Too many requests or streams of this kind are in progress.
    TooManyRequests = "too_many_requests",
    /// The agent knows no council.
    NoCouncil = "no_council",
    /// The agent cannot reach a quorum of the voters.
    NoMajority = "no_majority",
    /// The council is too slow to respond, but is not known to have lost quorum. The request may still take effect.
    Undecided = "undecided",
    /// Clock skew between the voters is too large to choose a job's time slot.
    ClocksDisagree = "clocks_disagree",
    /// Clusters with separate councils have merged.
    SeveralCouncils = "several_councils",
    /// The council has too many holders and waiters, or too many jobs.
    CouncilFull = "council_full",
    /// The request took longer than 60 s.
    TimedOut = "timed_out",
    /// Too few members confirmed a write. The write continues to replicate.
    Unconfirmed = "unconfirmed",
    /// The store has no room for the entry.
    StoreFull = "store_full",
}
