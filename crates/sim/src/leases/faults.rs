//! Deliberate faults of clients and voters, which the checker must notice.

macro_rules! faults {
    ($($(#[doc = $doc:literal])+ $name:ident,)+) => {
        /// A mistake that an implementation of locks could make.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Fault {
            $($(#[doc = $doc])+ $name,)+
        }

        impl Fault {
            /// All faults.
            pub const ALL: &[Self] = &[$(Self::$name,)+];
        }
    };
}

faults! {
    /// A client counts its lease from the reply instead of the request.
    CountsFromReply,
    /// A client's clock stops while it is suspended.
    ClockStopsInPause,
    /// A client uses the time of day, which is set back.
    UsesTimeOfDay,
    /// A client takes the news of its grant for a renewal.
    GrantRenews,
    /// A client counts a renewal without waiting for the reply.
    TrustsItsRenewal,
    /// A client writes once more after its release.
    WritesAfterRelease,
    /// A voter's clock runs a quarter too fast.
    ExpiresEarly,
    /// An expiry also ends a lease that was renewed meanwhile.
    ExpiryIgnoresRenewal,
    /// A voter frees the lock when gossip declares its holder dead.
    GossipFrees,
    /// A release ends the lease of the present holder instead of its own.
    ReleasesOthers,
    /// A voter answers reads without the log.
    StaleRead,
    /// A deposed leader confirms renewals without the log.
    StaleRenewal,
    /// Two leaders grant the lock.
    TwoLeaders,
    /// A confirmed command is not on the disks.
    LosesCommand,
    /// Fences start again after a restart.
    FencesRestart,
    /// A renewal moves a waiter to the end of the line.
    WaiterLosesPlace,
    /// A holder runs a job whose slot is done.
    IgnoresLastRun,
    /// A holder reports a run that has failed as a success.
    CountsFailedRun,
    /// The runs of jobs are not on the disks.
    RestartForgetsRuns,
    /// The clock of a leader is further behind than the tolerance of a slot.
    LeaderFarBehind,
}
