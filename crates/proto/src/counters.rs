use mingle_wire::DecodeError;
use serde::{Deserialize, Serialize};

macro_rules! counters {
    ($(#[$meta:meta])+ enum $kind:ident; $($(#[doc = $doc:literal])+ $variant:ident = $name:literal,)+) => {
        $(#[$meta])+
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $kind {
            $($(#[doc = $doc])+ $variant,)+
        }

        impl $kind {
            /// All counters.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// Returns the counter's name in snake case.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ }
            }

            /// Returns the counter's description, in one line.
            #[must_use]
            pub const fn help(self) -> &'static str {
                match self { $(Self::$variant => concat!($($doc),+),)+ }
            }
        }
    };
}

counters! {
    /// An event that a node counts. The names are stable, and metrics use them.
    enum Counter;
    /// Pings received in packets.
    PingsReceived = "pings_received",
    /// Requests received to ping another member.
    IndirectPingsReceived = "indirect_pings_received",
    /// Acks received, for any kind of ping.
    AcksReceived = "acks_received",
    /// Nacks received.
    NacksReceived = "nacks_received",
    /// Alive claims received in packets.
    AlivesReceived = "alives_received",
    /// Suspect claims received in packets.
    SuspectsReceived = "suspects_received",
    /// Dead claims received in packets.
    DeadsReceived = "deads_received",
    /// User messages received, in packets or on streams.
    UserMessagesReceived = "user_messages_received",
    /// Application broadcasts received, including repetitions.
    BroadcastsReceived = "broadcasts_received",
    /// Broadcasts not forwarded because too many are in progress or this node is leaving.
    BroadcastsNotPassed = "broadcasts_not_passed",
    /// Parts of a broadcast that another member took over because the first one did not answer.
    BroadcastsRerouted = "broadcasts_rerouted",
    /// Push/pulls received, both requests and answers.
    PushPullsReceived = "push_pulls_received",
    /// Pings received on streams.
    StreamPingsReceived = "stream_pings_received",
    /// Packets sent, of any kind.
    PacketsSent = "packets_sent",
    /// Claims sent in packets, including repetitions.
    ClaimsSent = "claims_sent",
    /// Exchanges dialled.
    ExchangesDialled = "exchanges_dialled",
    /// Members asked after a join whether they have the same view.
    ViewsCompared = "views_compared",
    /// Probes started.
    Probes = "probes",
    /// Probes that ended without an answer.
    ProbesFailed = "probes_failed",
    /// Probes answered only on a stream: packets to the member get lost.
    ProbesAnsweredOnStream = "probes_answered_on_stream",
    /// Probes cancelled because this node itself was late.
    ProbesVoided = "probes_voided",
    /// Suspicions of other members that started at this node.
    SuspicionsRaised = "suspicions_raised",
    /// Suspicions repeated because no other member had confirmed them and this node doubted itself.
    SuspicionsRetold = "suspicions_retold",
    /// Accusations withheld because too many earlier ones were wrong.
    AccusationsWithheld = "accusations_withheld",
    /// Links found degraded: the member is alive but does not answer direct pings.
    LinksDegraded = "links_degraded",
    /// Suspects whose machine refused connections, because their process has ended.
    PortsClosed = "ports_closed",
    /// Members that this node declared dead.
    DeathsDeclared = "deaths_declared",
    /// False claims about this node that it refuted with a higher incarnation.
    Refutations = "refutations",
    /// Claims that contained nothing new.
    ClaimsKnown = "claims_known",
    /// Claims older than what this node knows of the member.
    ClaimsStale = "claims_stale",
    /// Claims refused as old because of a tombstone.
    ClaimsBuried = "claims_buried",
    /// Members told of a newer claim about them, after they announced an old incarnation.
    Corrections = "corrections",
    /// Suspect and dead claims about unknown members.
    ClaimsAboutStrangers = "claims_about_strangers",
    /// Alive claims for a name that a member at another address has.
    Conflicts = "conflicts",
    /// Alive claims with a known incarnation but different meta or versions.
    ClaimsContradicting = "claims_contradicting",
    /// Alive claims with invalid version bytes.
    VersionsRefused = "versions_refused",
    /// Alive claims from or about an address outside the allowed networks.
    NetworksRefused = "networks_refused",
    /// New members refused because the table is full.
    MembersRefused = "members_refused",
    /// Tombstones dropped early because there were too many.
    TombstonesDropped = "tombstones_dropped",
    /// Pings received for a node with another name.
    PingsForOthers = "pings_for_others",
    /// Acks and nacks that match no current ping.
    AnswersUnasked = "answers_unasked",
    /// Requests to ping another member refused because too many are in progress.
    RelaysRefused = "relays_refused",
    /// Push/pulls refused because of incompatible protocol versions.
    PushPullsIncompatible = "push_pulls_incompatible",
    /// Invalid records in push/pulls.
    RecordsRefused = "records_refused",
    /// Stream messages refused because their kind was not expected.
    ExchangesRefused = "exchanges_refused",
    /// Packets that the driver could not send.
    SendsFailed = "sends_failed",
    /// Claims ignored while leaving: that this node is alive, or that a member has moved.
    NewsOfLeaver = "news_of_leaver",
    /// Members pinged outside of probes, to verify a claim or to deliver a goodbye.
    Inquiries = "inquiries",
    /// Pings to verify a claim that were not sent because too many are in progress.
    InquiriesRefused = "inquiries_refused",
    /// Suspects that answered the last ping before they would have been declared dead.
    Spared = "spared",
    /// Members found to have moved, after they stopped answering at their old address.
    Superseded = "superseded",
    /// Seeds refused because there are too many.
    SeedsRefused = "seeds_refused",
    /// Attempts to reach a missing member or seed.
    Reconnects = "reconnects",
    /// Attempts to reach a missing member or seed that got an answer.
    ReconnectsAnswered = "reconnects_answered",
    /// Members found to have a different view although nothing had changed recently.
    Disagreements = "disagreements",
    /// Periodic push/pulls skipped because all members have the same view.
    PushPullsSpared = "push_pulls_spared",
    /// Dead and left members removed early because there were too many.
    ReapedEarly = "reaped_early",
    /// Times when this node ran later than a probe interval.
    LateWakeups = "late_wakeups",
    /// Verdicts that were checked first, because no suspicion had announced them.
    VerdictsHeld = "verdicts_held",
    /// Members declared dead early, because their machine reacted to no connection.
    MachinesSilent = "machines_silent",
    /// Times when this node began to rest, because it kept failing and returning.
    Rests = "rests",
}

counters! {
    /// A counter that was added after mingle 0.4. [`Counter`] is exhaustive, so it cannot grow.
    #[non_exhaustive]
    enum ExtraCounter;
    /// Packets and claims ignored because they may be meant for a previous owner of this address.
    Misaddressed = "misaddressed",
    /// Push/pulls not merged because they came from another cluster.
    StrangersRejected = "strangers_rejected",
    /// Push/pulls that reached a node of another cluster at the address of a member.
    StrangersReached = "strangers_reached",
}

/// The value of each [`Counter`], and the number of refused messages for each reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    counts: Vec<u64>,
    refused: Vec<u64>,
}

impl Default for Counters {
    fn default() -> Self {
        Self {
            counts: vec![0; Counter::ALL.len() + ExtraCounter::ALL.len()],
            refused: vec![0; DecodeError::ALL.len()],
        }
    }
}

impl Counters {
    /// Returns how often the event happened since the node was created.
    #[must_use]
    pub fn get(&self, counter: Counter) -> u64 {
        self.counts.get(counter as usize).copied().unwrap_or(0)
    }

    /// Returns the number of messages refused for this reason.
    #[must_use]
    pub fn refused(&self, reason: DecodeError) -> u64 {
        self.refused[reason.index()]
    }

    /// Returns the number of messages refused for any reason.
    #[must_use]
    pub fn refused_in_all(&self) -> u64 {
        self.refused.iter().sum()
    }

    pub(crate) fn count(&mut self, counter: Counter) {
        self.add(counter, 1);
    }

    pub(crate) fn add(&mut self, counter: Counter, times: u64) {
        // The checkpoint of an earlier version has fewer counters.
        if let Some(count) = self.counts.get_mut(counter as usize) {
            *count += times;
        }
    }

    /// Returns the value of an [`ExtraCounter`].
    #[must_use]
    pub fn extra(&self, counter: ExtraCounter) -> u64 {
        self.counts.get(Counter::ALL.len() + counter as usize).copied().unwrap_or(0)
    }

    pub(crate) fn count_extra(&mut self, counter: ExtraCounter) {
        if let Some(count) = self.counts.get_mut(Counter::ALL.len() + counter as usize) {
            *count += 1;
        }
    }

    pub(crate) fn refuse(&mut self, reason: DecodeError) {
        self.refused[reason.index()] += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counter_names_are_unique() {
        let names: std::collections::BTreeSet<_> = Counter::ALL.iter().map(|c| c.name()).collect();
        assert_eq!(names.len(), Counter::ALL.len());
    }

    #[test]
    fn counting_one_event_leaves_other_counters_unchanged() {
        let mut counters = Counters::default();
        counters.count(Counter::Refutations);
        let total: u64 = Counter::ALL.iter().map(|&c| counters.get(c)).sum();
        assert_eq!((counters.get(Counter::Refutations), total), (1, 1));
    }
}
