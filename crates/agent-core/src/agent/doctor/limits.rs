//! The time limits of an examination. They follow the distance to each member, whatever the profile.

use std::time::Duration;

use mingle::Cluster;

/// The delay that full queues add to a round trip: 500 ms in each direction.
const QUEUES: Duration = Duration::from_secs(1);
/// The longest supported round trip, with full queues.
const LONGEST_TRIP: Duration = Duration::from_secs(1).saturating_add(QUEUES);
/// The time that an agent may spend on its checks.
pub(super) const CHECKS: Duration = Distance(LONGEST_TRIP).exchange();

/// The round trip time to allow for.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Distance(Duration);

impl Distance {
    /// Returns the distance to the farthest of these members that is alive.
    pub(super) fn to(cluster: &Cluster, names: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        Self::of(cluster.round_trip(names))
    }

    /// The queues may have filled since the last ping, but those of a LAN are short.
    fn of(typical: Duration) -> Self {
        Self(if typical.is_zero() { typical } else { LONGEST_TRIP.min(typical + QUEUES) })
    }

    /// Returns the time for a request on a new connection. The handshakes of TCP, TLS, WebSocket and
    /// the stream take a round trip each, and TCP repeats a lost first packet after a second.
    pub(super) const fn exchange(self) -> Duration {
        Duration::from_secs(2).saturating_add(self.0.saturating_mul(5))
    }

    /// Returns the time for a report. A nearby member may be testing the path to a distant one, and a
    /// test takes up to a second longer than its limit.
    pub(super) fn report(self) -> Duration {
        self.exchange() + CHECKS + Duration::from_secs(1)
    }

    /// Returns the time for an election: the votes, and then the leader's first entry.
    pub(super) fn election(self) -> Duration {
        Duration::from_secs(1) + 2 * self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Distance {
        Distance::of(Duration::from_millis(ms))
    }

    #[test]
    fn a_request_has_time_for_its_handshakes_behind_full_queues() {
        for (distance, trip_ms) in [(at(30), 1030), (at(1000), 2000)] {
            assert!(distance.exchange() > 5 * Duration::from_millis(trip_ms), "{trip_ms}");
        }
    }

    #[test]
    fn a_blocked_path_on_a_lan_is_found_quickly() {
        assert!(at(0).exchange() < Duration::from_secs(3));
    }

    #[test]
    fn a_nearby_member_has_time_to_test_a_distant_one() {
        assert!(at(0).report() > at(60_000).exchange() + Duration::from_secs(1));
    }
}
