use std::fmt;
use std::time::Duration;

/// Why a suspect is not dead yet, and for how long: [`Node::wait_for`](crate::Node::wait_for).
///
/// The first verdict of any member counts, so the suspect can be declared dead earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Wait {
    /// The time until this node's verdict, if nothing changes.
    pub remaining: Duration,
    /// The same under any load. Only a sign of life, a pause of this node or the one repetition of
    /// its own accusation extends it.
    pub at_most: Duration,
    /// The rule that sets `remaining`.
    pub reason: WaitReason,
}

/// The rule that sets the deadline of a suspect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum WaitReason {
    /// Its port is closed, so it gets only the time for a restart.
    Restart,
    /// Its host reacts to no connection, while the network works.
    SilentHost,
    /// Its host reacts to no connection, so load does not postpone its verdict.
    Outage,
    /// It gets the time to refute the accusation.
    Refutation,
    /// Too few members have confirmed the accusation.
    Confirmations,
    /// This node's timers are late.
    OwnLoad,
    /// Other members have been slow to refute their accusations.
    SlowMembers,
    /// This node has withdrawn for flap damping, and leaves verdicts to others.
    Resting,
}

impl WaitReason {
    /// Returns the name in JSON, such as `own_load`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Restart => "restart",
            Self::SilentHost => "silent_host",
            Self::Outage => "outage",
            Self::Refutation => "refutation",
            Self::Confirmations => "confirmations",
            Self::OwnLoad => "own_load",
            Self::SlowMembers => "slow_members",
            Self::Resting => "resting",
        }
    }
}

impl fmt::Display for WaitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Restart => "its port is closed, and it may be restarting",
            Self::SilentHost => "its host is unreachable, and may be back soon",
            Self::Outage => "its host is unreachable, but the network may be the cause",
            Self::Refutation => "it may only be paused",
            Self::Confirmations => "too few members have confirmed the suspicion",
            Self::OwnLoad => "this node lacks CPU time, and the suspect may too",
            Self::SlowMembers => "other members have been slow, and the suspect may be too",
            Self::Resting => "this node has withdrawn for flap damping, and declares nobody dead",
        })
    }
}
