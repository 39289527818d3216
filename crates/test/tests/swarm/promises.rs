//! The promises whose checks are counted, and the deadlines of the manual's Guarantees page.
//!
//! A checker takes its limits from here, and never from the library's constants or settings.

use std::time::Duration;

use crate::plan::Profile;

macro_rules! promises {
    ($($name:ident)+) => {
        /// A guarantee, counted each time that the situation for which it exists has been checked.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Promise {
            $($name,)+
        }

        impl Promise {
            pub(crate) const ALL: &[Self] = &[$(Self::$name,)+];
        }
    };
}

promises! {
    // Membership
    CrashIsDetected HostFailureIsDetected PauseIsDetected OverlappingFailuresAreDetected
    HiccupCausesNoVerdict LeaveIsReportedAsLeft MemberJoins MemberRejoins RemovalSpreads
    MemberMovesToNewAddress ClustersStayApart EphemeralMemberExpires TagsSpread
    // Services
    ServiceChangeSpreads DeadMemberGetsNoTraffic DrainedMemberGetsNoTraffic
    IsolatedMemberFailsOpen NewMemberListsServices
    // Messages and events
    CallKeepsItsLimit CallIsPrompt UnsentCallNeverRuns RequestEndsWithItsMember
    LeavingMemberIsChosenLast PublisherWaitsForSubscriber MessageIsRelayed BroadcastSpreads
    AbandonedRequestBlocksNothing ConfirmedEventRuns
    RetainedMessageSpreads RetainedMessageIsNotRepeated RetainedMessageExpires GapsAreExplained
    // Per-member state
    StateSpreads BulkRemovalIsAtomic StateVanishesWithItsOwner NewMemberHasStates
    // Store
    WriteSpreads ConfirmedWriteSurvivesRestart CopiesAreSaved LoserOfConflictIsTold
    EntryExpires NewMemberHasStore LargeWriteSpreads LargeWriteEntersZoneOnce DownloadResumes
    DownloadOutlastsItsSource FullStoreRejects FullStoreReplicates
    ReplicasHaveEqualContent RevertIsRepaired DamageIsRepaired
    // Council
    FreeLockIsGranted LockIsExclusive LockIsNotLostEarly LockOutlastsFailedVoter
    LockOutlastsOutage LockPassesFromFailedHolder LockPassesFailedWaiter WaitersKeepTheirOrder
    LeakSparesOtherMembers
    DetachedLockOutlastsShutdown CallWithoutQuorumFails WatchFollowsLeader
    SlotOutlastsWrongClock InterruptedVoterChangeFinishes
    // Keys
    RotationLocksNobodyOut RotationNamesMissingMember RotationSkipsExpiredMember
    CompromisedKeyIsRemoved
    // Partial partitions
    BrokenLinkIsBypassed
    // Shutdown and recovery
    ShutdownIsComplete ShutdownHandsOverLargeWrite ShutdownOutlastsFailedMember
    ReturningMemberCatchesUp
}

/// A row of the manual's table of deadlines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Deadline {
    /// A call that waits for no application returns.
    Call,
    /// A write, a retained message, an event or a change of per-member state reaches all members.
    Replication,
    /// A change of tags, services or members reaches all members.
    Gossip,
    /// All members know of one crashed process.
    Crash,
    /// All members know of one unreachable host.
    HostFailure,
    /// All members know of one paused process.
    Pause,
    /// All members know of a crash that overlaps with other failures, or follows the member's start.
    OverlappingCrashes,
    /// The same for any other failure.
    OverlappingFailures,
    /// The only other member knows of a failure.
    UnconfirmedFailure,
    /// A member that is reachable again is back in all views. Its data is up to date after as long again.
    Return,
}

impl Deadline {
    pub(crate) fn of(self, profile: Profile) -> Duration {
        let (lan, wan) = match self {
            Self::Call => (1, 1),
            Self::Replication => (2, 2),
            Self::Gossip => (5, 20),
            Self::Crash => (5, 25),
            Self::HostFailure => (10, 50),
            Self::Pause => (15, 150),
            Self::OverlappingCrashes => (15, 60),
            Self::OverlappingFailures => (45, 180),
            Self::UnconfirmedFailure => (60, 360),
            Self::Return => (20, 80),
        };
        Duration::from_secs(if profile == Profile::Wan { wan } else { lan })
    }
}

/// The time that other deadlines grow by while one member fails or returns.
pub(crate) const DETOUR: Duration = Duration::from_secs(5);
/// The default time limit of requests, messages, events and confirmations of writes.
pub(crate) const DEFAULT_LIMIT: Duration = Duration::from_secs(10);
/// The time for which a call may still use a connection that a power cut has broken.
pub(crate) const UNUSED_CONNECTION: Duration = Duration::from_secs(30);
/// The time within which a state directory contains a new member.
pub(crate) const MEMBERS_SAVED: Duration = Duration::from_secs(10);
