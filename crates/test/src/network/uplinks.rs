//! The links between sites, with their latency, bandwidth, queue and loss.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use fastrand::Rng;

use crate::shared::{Millis, millis};

/// The link between a [`Site`](crate::Site) and the backbone. Each direction has its own queue and
/// the full bandwidth.
#[derive(Clone, Copy, Debug, PartialEq)]
#[must_use]
pub struct Uplink {
    latency: Duration,
    bits_per_second: Option<u64>,
    queue: Duration,
    loss: f64,
}

impl Uplink {
    /// Creates a link with this one-way latency, unlimited bandwidth and no loss.
    pub const fn new(latency: Duration) -> Self {
        Self { latency, bits_per_second: None, queue: Duration::from_millis(100), loss: 0.0 }
    }

    /// Limits the bandwidth, which all packets and streams share. IP headers count too.
    ///
    /// # Panics
    ///
    /// Panics if the bandwidth is 0.
    #[track_caller]
    pub const fn bandwidth(self, bits_per_second: u64) -> Self {
        assert!(bits_per_second > 0, "the bandwidth is 0; use `World::partition` for an outage");
        Self { bits_per_second: Some(bits_per_second), ..self }
    }

    /// Drops packets that would wait longer than this for the link. Default: 100 ms.
    pub const fn queue(self, queue: Duration) -> Self {
        Self { queue, ..self }
    }

    /// Drops this share of packets at random.
    ///
    /// # Panics
    ///
    /// Panics unless the share is between 0 and 1.
    #[track_caller]
    pub fn loss(self, share: f64) -> Self {
        assert!((0.0..=1.0).contains(&share), "the loss is {share}; use 0.05 for 5 %");
        Self { loss: share, ..self }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Direction {
    Out,
    In,
}

#[derive(Clone, Copy, Debug, Default)]
struct Queue {
    busy_until: Duration,
    bytes: u64,
}

/// The uplinks of all sites, by the number of the site.
#[derive(Debug, Default)]
pub(crate) struct Uplinks {
    links: Vec<(Uplink, [Queue; 2])>,
    sites: BTreeMap<IpAddr, usize>,
}

impl Uplinks {
    pub(crate) fn add(&mut self, uplink: Uplink) -> usize {
        self.links.push((uplink, Default::default()));
        self.links.len() - 1
    }

    pub(crate) fn set(&mut self, site: usize, uplink: Uplink) {
        self.links[site].0 = uplink;
    }

    pub(crate) fn place(&mut self, host: IpAddr, site: usize) {
        self.sites.insert(host, site);
    }

    pub(crate) fn bytes(&self, site: usize, direction: Direction) -> u64 {
        self.links[site].1[direction as usize].bytes
    }

    pub(super) fn separate(&self, one: IpAddr, other: IpAddr) -> bool {
        self.sites.get(&one) != self.sites.get(&other)
    }

    fn route(&self, from: IpAddr, to: IpAddr) -> impl Iterator<Item = (usize, Direction)> + use<> {
        let hops = [(from, Direction::Out), (to, Direction::In)]
            .map(|(host, direction)| Some((*self.sites.get(&host)?, direction)));
        self.separate(from, to).then_some(hops).into_iter().flatten().flatten()
    }

    /// Returns the time that an empty packet would take now.
    pub(super) fn delay(&self, now: Millis, from: IpAddr, to: IpAddr) -> Millis {
        let delays = self.route(from, to).map(|(site, direction)| {
            let (link, queues) = &self.links[site];
            millis(link.latency) + millis(queues[direction as usize].busy_until).saturating_sub(now)
        });
        delays.sum()
    }

    /// Sends a packet, and returns the time that it takes; `None` if it is dropped.
    ///
    /// The packet enters both queues of its route immediately, which saves an event for each packet.
    pub(super) fn cross(
        &mut self,
        now: Millis,
        (from, to): (IpAddr, IpAddr),
        bytes: usize,
        random: &mut Rng,
    ) -> Option<Millis> {
        let start = Duration::from_millis(now);
        for (site, direction) in self.route(from, to) {
            let (link, queues) = &mut self.links[site];
            let queue = &mut queues[direction as usize];
            if queue.busy_until.saturating_sub(start) > link.queue || random.f64() < link.loss {
                return None;
            }
            let nanos = link.bits_per_second.map_or(0, |rate| bytes as u64 * 8_000_000_000 / rate);
            queue.busy_until = queue.busy_until.max(start) + Duration::from_nanos(nanos);
            queue.bytes += bytes as u64;
        }
        Some(self.delay(now, from, to))
    }
}
