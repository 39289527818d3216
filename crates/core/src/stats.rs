use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use mingle_proto::{Change, Counter, Counters, ExtraCounter, Node};
use mingle_wire::{DecodeError, OpenError, State};
use tracing::{debug, trace};

use crate::histogram::{Durations, Histogram};
pub use crate::metrics::Kind;
use crate::metrics::{self, Family, Label};

const TARGET: &str = "mingle::stats";

macro_rules! tallies {
    ($($(#[doc = $doc:literal])+ $variant:ident = $name:literal,)+) => {
        /// An event that the driver counts.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Tally {
            $($(#[doc = $doc])+ $variant,)+
        }

        impl Tally {
            const ALL: &[Self] = &[$(Self::$variant,)+];

            const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ }
            }

            const fn help(self) -> &'static str {
                match self { $(Self::$variant => concat!($($doc),+),)+ }
            }
        }
    };
}

tallies! {
    /// Datagrams received.
    DatagramsIn = "datagrams_in",
    /// Bytes of datagrams received.
    DatagramBytesIn = "datagram_bytes_in",
    /// Datagrams sent.
    DatagramsOut = "datagrams_out",
    /// Bytes of datagrams sent.
    DatagramBytesOut = "datagram_bytes_out",
    /// Datagrams that the operating system refused to send.
    DatagramsUnsent = "datagrams_unsent",
    /// Datagrams dropped by the operating system because the receive buffer was full (Linux only).
    DatagramsDropped = "datagrams_dropped",
    /// Errors while receiving datagrams.
    ReceiveErrors = "receive_errors",
    /// Bytes received on streams.
    StreamBytesIn = "stream_bytes_in",
    /// Bytes sent on streams.
    StreamBytesOut = "stream_bytes_out",
    /// Streams accepted.
    StreamsAccepted = "streams_accepted",
    /// Times that new streams had to wait because too many were open.
    StreamsDelayed = "streams_delayed",
    /// Unanswered streams closed to make room, from the source that had the most open.
    StreamsCrowdedOut = "streams_crowded_out",
    /// Errors while accepting streams.
    AcceptErrors = "accept_errors",
    /// Streams closed because the buffers of all streams had reached their limit.
    StreamsOverBudget = "streams_over_budget",
    /// Connections not attempted because too many attempts were in progress.
    DialsRefused = "dials_refused",
    /// Connections that could not be established.
    DialsFailed = "dials_failed",
    /// Streams that broke before their message was complete.
    StreamsBroken = "streams_broken",
    /// Streams that exceeded their time limit.
    StreamsTimedOut = "streams_timed_out",
    /// Encrypted streams received although this node has no key.
    EncryptedUnexpectedly = "streams_encrypted_unexpectedly",
    /// Stream messages refused before the protocol handled them.
    StreamMessagesRefused = "stream_messages_refused",
    /// Streams that this node has relayed between two other members.
    StreamsRelayed = "streams_relayed",
    /// Streams not relayed, or not accepted from a relay, because of a setting, a limit or their target.
    RelayedStreamsRejected = "relayed_streams_rejected",
    /// Copies of packets sent on streams because the link to a member loses packets.
    PacketsOnStreams = "packets_on_streams",
    /// User messages sent and acknowledged on streams that stay open.
    LaneMessagesOut = "kept_stream_messages_sent",
    /// User messages received on streams that stay open.
    LaneMessagesIn = "kept_stream_messages_received",
    /// Joins refused because of the application's version, or by the application.
    JoinsRefused = "joins_refused",
    /// Published messages received while there was no subscriber.
    PublishedUnheard = "published_unheard",
    /// Published messages dropped because a subscriber was too slow.
    PublishedMissed = "published_missed",
    /// Packets for a store that is not open here, from an unknown member, or dropped by a full queue.
    ReplicaPacketsIgnored = "replica_packets_ignored",
    /// Requests and messages refused because the application could not decode them.
    RequestsUndecodable = "requests_undecodable",
    /// User messages refused because they were for a node with another name.
    MessagesForOthers = "messages_for_others",
    /// Member changes dropped because a subscriber of `Cluster::watch` was too slow.
    WatchChangesMissed = "watch_changes_missed",
    /// User messages dropped because a subscriber was too slow.
    MessagesMissed = "messages_missed",
    /// User messages received while there was no subscriber.
    MessagesUnheard = "messages_unheard",
    /// Broadcasts dropped because a subscriber was too slow.
    BroadcastsMissed = "broadcasts_missed",
    /// Broadcasts received while there was no subscriber.
    BroadcastsUnheard = "broadcasts_unheard",
    /// Application states received while there was no subscriber.
    UserStatesUnheard = "user_states_unheard",
    /// Application states dropped because a subscriber was too slow.
    UserStatesMissed = "user_states_missed",
    /// Events dropped because a subscriber of `Cluster::events` was too slow.
    EventsMissed = "events_missed",
    /// Named events and queries dropped because a listener was too slow.
    SerfMessagesMissed = "serf_messages_missed",
    /// Answers to pings dropped because a subscriber was too slow.
    PongsMissed = "pongs_missed",
    /// Events dropped because a subscriber of `Cluster::notices` was too slow.
    NoticesMissed = "notices_missed",
    /// Events removed from the history to make room for newer ones.
    EventsDropped = "decisions_dropped",
    /// Events dropped because a subscriber of `Cluster::decisions` was too slow.
    DecisionsMissed = "decisions_missed",
    /// Expired ephemeral members that are no longer dialled, to make room for newer ones.
    RedialsDropped = "redials_dropped",
    /// Tombstones of ephemeral members dropped to make room for newer ones.
    EphemeralTombstonesDropped = "ephemeral_tombstones_dropped",
    /// Log lines suppressed because one member changed too often.
    LinesLeftOut = "log_lines_left_out",
    /// Bytes written to recordings.
    RecordedBytes = "recorded_bytes",
    /// Gaps in recordings because the disk was too slow or a message too large.
    RecordingGaps = "recording_gaps",
    /// Recordings that ended early because of an error.
    RecordingsStopped = "recordings_stopped",
    /// Successful writes of the state file.
    StateFileWrites = "state_file_writes",
    /// Failed writes of the state file.
    StateFileErrors = "state_file_errors",
}

/// The driver's counters. All tasks of the node write to them.
#[derive(Debug)]
pub(crate) struct Tallies {
    counts: Vec<AtomicU64>,
    unopened: Vec<AtomicU64>,
    changes: Vec<AtomicU64>,
    round_trips: Durations,
    lags: Durations,
    last_lag: AtomicU64,
    worst_lag: AtomicU64,
}

/// The values of the label `change`.
const CHANGES: [&str; 9] = [
    "joined",
    "returned",
    "suspected",
    "recovered",
    "updated",
    "renewed",
    "failed",
    "left",
    "reaped",
];

/// Returns the index in [`CHANGES`]. A member that returns from the dead is counted separately from
/// a new one, to make flapping visible.
const fn index_of(change: Change, before: Option<State>) -> usize {
    match (change, before) {
        (Change::Joined, Some(State::Dead)) => 1,
        (Change::Joined, _) => 0,
        (Change::Suspected, _) => 2,
        (Change::Recovered, _) => 3,
        (Change::Updated, _) => 4,
        (Change::Renewed, _) => 5,
        (Change::Failed, _) => 6,
        (Change::Left, _) => 7,
        (Change::Reaped, _) => 8,
    }
}

impl Tallies {
    pub(crate) fn new() -> Self {
        let zeros = |length: usize| (0..length).map(|_| AtomicU64::new(0)).collect();
        Self {
            counts: zeros(Tally::ALL.len()),
            unopened: zeros(OpenError::ALL.len()),
            changes: zeros(CHANGES.len()),
            round_trips: Durations::default(),
            lags: Durations::default(),
            last_lag: AtomicU64::default(),
            worst_lag: AtomicU64::default(),
        }
    }

    pub(crate) fn count(&self, tally: Tally) {
        self.add(tally, 1);
    }

    pub(crate) fn add(&self, tally: Tally, times: usize) {
        let times = u64::try_from(times).unwrap_or(u64::MAX);
        self.counts[tally as usize].fetch_add(times, Ordering::Relaxed);
    }

    #[cfg(test)]
    pub(crate) fn get(&self, tally: Tally) -> u64 {
        self.counts[tally as usize].load(Ordering::Relaxed)
    }

    /// Replaces a count with one from the operating system.
    pub(crate) fn set(&self, tally: Tally, count: u64) {
        self.counts[tally as usize].store(count, Ordering::Relaxed);
    }

    /// Counts a datagram that was passed to the socket, and logs the result.
    pub(crate) fn sent(
        &self,
        result: io::Result<()>,
        length: usize,
        to: SocketAddr,
    ) -> io::Result<()> {
        match &result {
            Ok(()) => {
                trace!(target: TARGET, %to, length, "packet out");
                self.count(Tally::DatagramsOut);
                self.add(Tally::DatagramBytesOut, length);
            }
            Err(error) => {
                debug!(target: TARGET, %to, %error, "sending a packet failed");
                self.count(Tally::DatagramsUnsent);
            }
        }
        result
    }

    pub(crate) fn unopened(&self, reason: OpenError, times: u32) {
        self.unopened[reason.index()].fetch_add(times.into(), Ordering::Relaxed);
    }

    /// Counts a change of a member.
    pub(crate) fn changed(&self, change: Change, before: Option<State>) {
        self.changes[index_of(change, before)].fetch_add(1, Ordering::Relaxed);
    }

    /// Counts the answer to a direct ping.
    pub(crate) fn answered(&self, rtt: Duration) {
        self.round_trips.add(rtt);
    }

    /// Counts a timer of the node that fired with this delay.
    pub(crate) fn fired(&self, lag: Duration) {
        self.lags.add(lag);
        let microseconds = u64::try_from(lag.as_micros()).unwrap_or(u64::MAX);
        self.last_lag.store(microseconds, Ordering::Relaxed);
        self.worst_lag.fetch_max(microseconds, Ordering::Relaxed);
    }
}

/// A counter or gauge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stat {
    /// The name, in snake case. It does not change between versions.
    pub name: &'static str,
    /// The label value, in snake case, if the value is counted by reason or by change.
    pub reason: Option<&'static str>,
    /// The description, in one line.
    pub help: &'static str,
    /// The kind, which determines whether the value can decrease.
    pub kind: Kind,
    /// The value.
    pub value: u64,
}

/// All counters, gauges and histograms of a node at one moment, in a fixed order. Values with the
/// same name are next to each other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    stats: Vec<Stat>,
    /// The values of each replica, with its name, which a [`Stat`] has no place for.
    replicas: Vec<(Stat, String)>,
    histograms: Vec<Histogram>,
}

impl Stats {
    /// Iterates over the counters and gauges, except for those of [replicas](crate::Cluster::replicas).
    pub fn iter(&self) -> impl Iterator<Item = &Stat> {
        self.stats.iter()
    }

    /// Iterates over the histograms.
    pub fn histograms(&self) -> impl Iterator<Item = &Histogram> {
        self.histograms.iter()
    }

    /// Returns the value with this name, or the sum if it is counted by reason, change or replica.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<u64> {
        let mut named =
            self.labelled().map(|(stat, _)| stat).filter(|stat| stat.name == name).peekable();
        named.peek()?;
        Some(named.map(|stat| stat.value).sum())
    }

    /// Returns the value with this name for one reason, change or replica.
    #[must_use]
    pub fn get_reason(&self, name: &str, reason: &str) -> Option<u64> {
        let is_meant = |(stat, label): &(&Stat, Option<(_, &str)>)| {
            stat.name == name && label.is_some_and(|(_, value)| value == reason)
        };
        self.labelled().find(is_meant).map(|(stat, _)| stat.value)
    }

    /// Returns all values in Prometheus' text format, with the names that the agent uses.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = mingle::Cluster::builder("a").bind("127.0.0.1:0").start().await?;
    /// let page = cluster.stats().await.prometheus();
    /// assert!(page.contains("\nmingle_members_live 1\n"));
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn prometheus(&self) -> String {
        metrics::prometheus(&self.families(|_| true))
    }

    /// Returns the metrics whose names are wanted. This is for the agent, and may change with any version.
    #[doc(hidden)]
    #[must_use]
    pub fn families(&self, is_wanted: fn(&str) -> bool) -> Vec<Family> {
        let all = Vec::from_iter(self.labelled().filter(|(stat, _)| is_wanted(stat.name)));
        let families = all.chunk_by(|one, other| one.0.name == other.0.name).map(|samples| {
            let Stat { name, help, kind, .. } = *samples[0].0;
            samples.iter().fold(Family::new(name, help, kind), |family, (stat, label)| {
                family.with(label.map(|(name, it)| Label::new(name, it.to_owned())), stat.value)
            })
        });
        families.chain(self.histograms.iter().map(Family::from)).collect()
    }

    /// Returns each value with the name and the text of its label.
    fn labelled(&self) -> impl Iterator<Item = (&Stat, Option<(&'static str, &str)>)> {
        let label = |stat: &Stat| if stat.name == "changes" { "change" } else { "reason" };
        let own = self.stats.iter().map(move |it| (it, it.reason.map(|text| (label(it), text))));
        own.chain(self.replicas.iter().map(|(stat, name)| (stat, Some(("replica", &**name)))))
    }

    /// Adds a value of a feature, unless a newer instance of the feature has done so. This is for mingle's
    /// own crates, and may change with any version.
    #[doc(hidden)]
    pub fn report(&mut self, kind: Kind, name: &'static str, help: &'static str, value: u64) {
        if self.get(name).is_none() {
            self.stats.push(Stat { name, reason: None, help, kind, value });
        }
    }

    pub(crate) fn add_replica(&mut self, replica: &str, stat: Stat) {
        self.replicas.push((stat, replica.to_owned()));
    }

    pub(crate) fn gauge(&mut self, name: &'static str, help: &'static str, value: u64) {
        self.stats.push(Stat { name, reason: None, help, kind: Kind::Gauge, value });
    }

    pub(crate) fn counter(&mut self, name: &'static str, help: &'static str, value: u64) {
        self.stats.push(Stat { name, reason: None, help, kind: Kind::Counter, value });
    }

    fn reason(&mut self, name: &'static str, reason: &'static str, help: &'static str, value: u64) {
        let reason = Some(reason);
        self.stats.push(Stat { name, reason, help, kind: Kind::Counter, value });
    }

    /// Adds the values of the protocol. `seeds` has the addresses of each configured seed.
    pub(crate) fn add_node(&mut self, node: &Node, seeds: &[BTreeSet<SocketAddr>]) {
        let size = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        self.gauge("members", "Known members, in any state.", size(node.member_count()));
        self.gauge("tombstones", "Remembered names of forgotten members.", size(node.buried()));
        let live = node.live_count();
        self.gauge("members_live", "Live members, including this node.", size(live));
        let suspected = node.suspected();
        self.gauge("members_suspected", "Suspect members.", size(suspected));
        let degraded = node.degraded_links().count();
        let help = "Live members that do not respond to direct packets.";
        self.gauge("members_degraded", help, size(degraded));
        self.gauge("view_version", "Membership changes so far.", node.view_version());
        let help = "A hash of the live members; equal on nodes with the same view.";
        self.gauge("view_fingerprint", help, node.view_fingerprint());
        let help = "Health score of this node; 0 is healthy.";
        self.gauge("health_score", help, node.health().into());
        let help = "1 while this node keeps waiting for a CPU.";
        self.gauge("starved", help, node.is_starved().into());
        let help = "1 while flap damping keeps this node out of the cluster.";
        self.gauge("resting", help, node.rest().is_some().into());
        let (agreeing, reporting) = node.agreement();
        let help = "Live members that reported the same view as this node's; only mingle nodes do.";
        self.gauge("view_agreeing", help, size(agreeing));
        let help = "Live members that reported which view they have.";
        self.gauge("view_told", help, size(reporting));
        let missing = node.missing();
        self.gauge("missing_failed", "Members that failed without leaving.", size(missing.failed));
        let missing_seeds: BTreeSet<_> = node.missing_seeds().collect();
        let is_missing = |addresses: &&BTreeSet<_>| addresses.is_subset(&missing_seeds);
        let help = "Configured seeds without a live member at any of their addresses.";
        self.gauge("missing_seeds", help, size(seeds.iter().filter(is_missing).count()));
        let help = "Members from before the restart, and expired ephemeral members, that the node still dials.";
        self.gauge("missing_remembered", help, size(missing.remembered));
        self.gauge("claims_queued", "Claims waiting to be gossiped.", size(node.queued()));
        self.add_counters(node.counters());
    }

    fn add_counters(&mut self, counters: &Counters) {
        for &counter in Counter::ALL {
            self.counter(counter.name(), counter.help().trim(), counters.get(counter));
        }
        for &counter in ExtraCounter::ALL {
            self.counter(counter.name(), counter.help().trim(), counters.extra(counter));
        }
        for &reason in DecodeError::ALL {
            let help = "Messages that could not be decoded, by reason.";
            self.reason("messages_refused", reason.as_str(), help, counters.refused(reason));
        }
    }

    pub(crate) fn add_driver(&mut self, tallies: &Tallies) {
        for &tally in Tally::ALL {
            let value = tallies.counts[tally as usize].load(Ordering::Relaxed);
            self.counter(tally.name(), tally.help().trim(), value);
        }
        for &reason in OpenError::ALL {
            let help = "Packets and stream messages that could not be opened, by reason.";
            let value = tallies.unopened[reason.index()].load(Ordering::Relaxed);
            self.reason("envelopes_refused", reason.as_str(), help, value);
        }
        for (change, count) in CHANGES.into_iter().zip(&tallies.changes) {
            let help = "Changes of members, by kind of change.";
            self.reason("changes", change, help, count.load(Ordering::Relaxed));
        }
        self.add_lags(tallies);
        let help = "Round trip times of direct pings.";
        self.histograms.push(tallies.round_trips.read("round_trip_seconds", help));
    }

    fn add_lags(&mut self, tallies: &Tallies) {
        let last = tallies.last_lag.load(Ordering::Relaxed);
        self.gauge("loop_lag_microseconds", "Delay of the last timer of this node.", last);
        let worst = tallies.worst_lag.load(Ordering::Relaxed);
        let help = "Longest delay of a timer of this node.";
        self.gauge("loop_lag_max_microseconds", help, worst);
        self.histograms
            .push(tallies.lags.read("loop_lag_seconds", "Delays of timers of this node."));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHANGED: [Change; 8] = [
        Change::Joined,
        Change::Suspected,
        Change::Recovered,
        Change::Updated,
        Change::Renewed,
        Change::Failed,
        Change::Left,
        Change::Reaped,
    ];

    #[test]
    fn changes_are_counted_by_name() {
        for change in CHANGED {
            assert_eq!(CHANGES[index_of(change, Some(State::Alive))], change.as_str());
        }
        assert_eq!(CHANGES[index_of(Change::Joined, None)], "joined");
        assert_eq!(CHANGES[index_of(Change::Joined, Some(State::Left))], "joined");
        assert_eq!(CHANGES[index_of(Change::Joined, Some(State::Dead))], "returned");
    }

    #[test]
    fn the_last_and_the_longest_delay_are_reported() {
        let tallies = Tallies::new();
        for millis in [3, 20, 5] {
            tallies.fired(Duration::from_millis(millis));
        }
        let mut stats = Stats::default();
        stats.add_driver(&tallies);
        assert_eq!(stats.get("loop_lag_microseconds"), Some(5_000));
        assert_eq!(stats.get("loop_lag_max_microseconds"), Some(20_000));
        let mut histograms = stats.histograms();
        let lags = histograms.find(|histogram| histogram.name == "loop_lag_seconds").unwrap();
        assert_eq!((lags.count, lags.sum), (3, Duration::from_millis(28)));
    }
}
