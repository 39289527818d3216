//! Where the hosts of a world are, from one LAN to a site behind a satellite.

use std::time::Duration;

use fastrand::Rng;
use mingle_test::Uplink;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    Lan,
    /// The availability zones of one region.
    Zones,
    Regions,
    /// A hub with the voters, and two sites with slow links.
    Edge,
    Satellite,
}

impl Shape {
    /// Seeds take these in turn. Their number shares no factor with those of features and churn.
    pub(crate) const TURNS: [Self; 7] =
        [Self::Lan, Self::Lan, Self::Edge, Self::Zones, Self::Regions, Self::Lan, Self::Satellite];
}

/// Site 0 is the backbone, and all other sites have equal uplinks.
#[derive(Clone, Debug)]
pub(crate) struct Topology {
    pub(crate) shape: Shape,
    pub(crate) sites: usize,
    /// `true` if members have their site as their zone.
    pub(crate) has_zones: bool,
    latency: Duration,
    bits_per_second: u64,
    queue: Duration,
    loss: f64,
}

impl Topology {
    pub(crate) fn draw(random: &mut Rng, shape: Shape) -> Self {
        let (sites, latency, megabits, queue) = match shape {
            Shape::Lan => (1, 0..=0, 1000..=1000, 0..=0),
            Shape::Zones => (3, 1..=1, 1000..=1000, 10..=10),
            Shape::Regions => (3, 15..=70, 20..=100, 20..=100),
            Shape::Edge => (3, 10..=40, 2..=8, 100..=500),
            Shape::Satellite => (2, 280..=480, 4..=20, 100..=500),
        };
        Self {
            shape,
            sites,
            has_zones: shape == Shape::Zones || (sites > 1 && random.u8(..4) > 0),
            latency: Duration::from_millis(random.u64(latency)),
            bits_per_second: 1_000_000 * random.u64(megabits),
            queue: Duration::from_millis(random.u64(queue)),
            loss: if shape == Shape::Edge && random.bool() { 0.002 } else { 0.0 },
        }
    }

    pub(crate) fn uplink(&self) -> Uplink {
        Uplink::new(self.latency).bandwidth(self.bits_per_second).queue(self.queue).loss(self.loss)
    }

    pub(crate) const fn is_distant(&self) -> bool {
        !matches!(self.shape, Shape::Lan | Shape::Zones)
    }

    pub(crate) const fn site_of(&self, host: usize, voters: usize) -> usize {
        let is_at_hub = host < voters && matches!(self.shape, Shape::Edge | Shape::Satellite);
        if is_at_hub { 0 } else { host % self.sites }
    }

    /// Returns the longest round trip between two sites, with one full queue.
    pub(crate) fn round_trip(&self) -> Duration {
        self.latency * 2 * u32::try_from(self.sites - 1).unwrap() + self.queue
    }

    /// Raises a TTL that is too short for the links. A renewal may cross the slowest one to the
    /// leader and again to a majority, and must take less than half of the lease.
    pub(crate) fn usable_ttl(&self, ttl: Duration) -> Duration {
        ttl.max(5 * self.round_trip())
    }

    /// Returns the time that a new stream needs to open, and to gain speed for a long message.
    pub(crate) fn transit(&self) -> Duration {
        15 * self.round_trip()
    }

    /// Returns the factor by which the workloads of so many members must slow down, because the manual
    /// supports only a load of half a link's bandwidth. Each member receives about 70 kbit/s.
    pub(crate) const fn overload(&self, members: u64) -> u64 {
        (2 * 70_000 * members).div_ceil(self.bits_per_second)
    }

    /// Returns the time that an uplink needs for some bytes.
    pub(crate) const fn time_for(&self, bytes: u64) -> Duration {
        Duration::from_millis(bytes * 8000 / self.bits_per_second)
    }
}
