//! What a node knows about each peer: its version, its distance, and whether it has the replica.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use mingle_proto::Instant;
use mingle_reconcile::mix;

/// The listed peers and the contacts.
pub(crate) type Directory = BTreeMap<SocketAddr, Peer>;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Peer {
    pub(crate) version: Version,
    /// Only known for [`Version::Reporting`].
    pub(crate) zone: Zone,
    pub(crate) rtt: Option<Rtt>,
    pub(crate) role: Role,
    /// The number of checks since its last message, and the earliest time for the next one.
    pub(crate) unanswered: u8,
    pub(crate) check_at: Option<Instant>,
    /// `true` if this node has had all of the peer's writes at some time.
    pub(crate) is_pulled: bool,
    /// The remoteness that it has reported as a gateway, and the last one reported to it.
    pub(crate) remoteness: Option<u16>,
    pub(crate) told: Option<u16>,
    /// `true` if it reads the hash of the content in a reply.
    pub(crate) compares: bool,
    pub(crate) clock: Option<Reading>,
}

/// The relation of a peer's wall clock to this node's monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    /// The difference in milliseconds, in the messages that had the least delay.
    pub(crate) offset: i64,
    /// The time of the last of those.
    pub(crate) confirmed: Instant,
    /// The time of the first message since then.
    pub(crate) late_since: Option<Instant>,
    /// `true` while it rests on one message, whose delay may have been long.
    pub(crate) is_single: bool,
}

/// The messages that a peer understands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Version {
    /// mingle 0.2, which receives no extension.
    Plain,
    #[default]
    Extended,
    /// mingle 0.5, which also receives reports, and resumes transfers.
    Reporting,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Role {
    #[default]
    Other,
    /// It has chosen this node as its parent.
    Child,
    /// It has not opened the replica.
    Absent,
}

/// The hash of a zone's name. Nodes without a zone share the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Zone(u64);

impl Zone {
    /// All versions must get the same number.
    pub(crate) fn named(name: Option<&str>) -> Self {
        let letters = name.unwrap_or_default().chars().flat_map(char::to_lowercase);
        Self(letters.fold(0, |hash, letter| mix(hash ^ u64::from(letter))))
    }
}

/// The number of unanswered checks after which the tree bypasses a peer.
pub(crate) const UNREACHABLE: u8 = 5;

impl Peer {
    pub(crate) fn may_be_parent(&self) -> bool {
        self.role != Role::Absent && self.unanswered < UNREACHABLE
    }
}

/// A smoothed round-trip time with its mean deviation (RFC 6298).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rtt {
    pub(crate) mean: Duration,
    deviation: Duration,
    /// The shortest sample, which is the distance without queues.
    pub(crate) least: Duration,
}

/// The longest sample. A longer one comes from a paused process.
pub(crate) const MAX_RTT: Duration = Duration::from_secs(3);
/// The least margin of a timeout, for the resolution of timers.
const MARGIN: Duration = Duration::from_millis(1);

impl Rtt {
    pub(crate) fn add(estimate: &mut Option<Self>, sample: Duration) {
        let sample = sample.min(MAX_RTT);
        let first = Self { mean: sample, deviation: sample / 4, least: sample };
        *estimate = Some(estimate.map_or(first, |Self { mean, deviation, least }| Self {
            mean: (mean * 7 + sample) / 8,
            deviation: (deviation * 3 + mean.abs_diff(sample)) / 4,
            least: least.min(sample),
        }));
    }

    /// Returns a tighter timeout than that of TCP, because a needless retry costs only two packets.
    pub(crate) fn timeout(self) -> Duration {
        self.mean + (self.deviation * 2).max(MARGIN)
    }
}

/// The distances from this node to its peers.
#[derive(Clone, Copy)]
pub(crate) struct Distances<'a> {
    pub(crate) directory: &'a Directory,
    pub(crate) own: Zone,
    /// The estimate over all peers, for those that have not been measured.
    pub(crate) usual: Option<Rtt>,
}

/// The timeout for packets until a round trip has been measured.
const FIRST_TIMEOUT: Duration = Duration::from_millis(200);
/// The difference between round trips that a busy LAN can cause.
const NOISE: Duration = Duration::from_millis(10);

impl Distances<'_> {
    pub(crate) fn is_in_other_zone(self, peer: SocketAddr) -> bool {
        self.directory
            .get(&peer)
            .is_some_and(|it| it.version == Version::Reporting && it.zone != self.own)
    }

    pub(crate) fn measured(self, peer: SocketAddr) -> Option<Rtt> {
        self.directory.get(&peer)?.rtt
    }

    /// Returns the mean round trip, or zero before the first sample.
    pub(crate) fn round_trip(self, peer: SocketAddr) -> Duration {
        self.measured(peer).or(self.usual).map_or(Duration::ZERO, |rtt| rtt.mean)
    }

    pub(crate) fn timeout(self, peer: SocketAddr) -> Duration {
        self.measured(peer).or(self.usual).map_or(FIRST_TIMEOUT, Rtt::timeout)
    }

    /// Returns `true` if `peer` is on this node's side of the link to `other`. Zones decide that
    /// where they differ, and round trips otherwise.
    pub(crate) fn is_closer(self, peer: SocketAddr, other: SocketAddr) -> bool {
        let rtts = self.measured(peer).zip(self.measured(other));
        !self.is_in_other_zone(peer)
            && (self.is_in_other_zone(other)
                || rtts.is_some_and(|(near, far)| 2 * near.least + NOISE < far.least))
    }
}
