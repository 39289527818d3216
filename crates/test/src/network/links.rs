//! The condition of the links between hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use crate::shared::Millis;

/// The delay of a healthy network.
pub(crate) const DELAY: RangeInclusive<Millis> = 1..=10;

/// The traffic that an [`Outage`](crate::Outage) drops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cut {
    /// Everything, in both directions.
    Partition,
    /// Everything, in one direction.
    OneWay,
    /// Only packets, in one direction.
    Packets,
    /// Only the segments of streams, in one direction. That stalls the streams in both directions.
    Streams,
    /// Only new connections, in one direction, like a stateful firewall. Open streams keep working.
    Connections,
    /// Packets and writes to streams of more than 1,200 bytes, in one direction, like a small MTU.
    LongPackets,
    /// Two thirds of all packets and segments, in one direction.
    HeavyLoss,
}

/// The most bytes that pass [`Cut::LongPackets`].
const SMALL_MTU: usize = 1200;

#[derive(Clone, Debug)]
pub(crate) struct Links {
    pub(crate) delay: RangeInclusive<Millis>,
    /// The share of packets and segments that get lost.
    pub(crate) loss: f64,
    pub(crate) unplugged: BTreeSet<IpAddr>,
    pub(super) powered: BTreeSet<IpAddr>,
    /// The time before which nothing new arrives at a host.
    pub(crate) held_until: BTreeMap<IpAddr, Millis>,
    /// The faults of links by their source, their destination and the number of their outage.
    cuts: BTreeMap<(IpAddr, IpAddr, u64), Cut>,
}

impl Default for Links {
    fn default() -> Self {
        Self {
            delay: DELAY,
            loss: 0.0,
            unplugged: BTreeSet::new(),
            powered: BTreeSet::new(),
            held_until: BTreeMap::new(),
            cuts: BTreeMap::new(),
        }
    }
}

impl Links {
    pub(crate) fn cut(&mut self, from: IpAddr, to: IpAddr, how: Cut, outage: u64) {
        self.cuts.insert((from, to, outage), how);
        if how == Cut::Partition {
            self.cuts.insert((to, from, outage), how);
        }
    }

    pub(crate) fn end_outage(&mut self, outage: u64) {
        self.cuts.retain(|&(_, _, cause), _| cause != outage);
    }

    pub(crate) fn heal(&mut self) {
        self.cuts.clear();
    }

    pub(super) fn has(&self, from: IpAddr, to: IpAddr, kinds: &[Cut]) -> bool {
        let cuts = || self.cuts.range((from, to, 0)..=(from, to, u64::MAX));
        from != to && !self.cuts.is_empty() && cuts().any(|(_, how)| kinds.contains(how))
    }

    /// Fails as the system does without a route.
    pub(super) fn check_interface(&self, from: IpAddr, to: IpAddr) -> io::Result<()> {
        if from != to && self.unplugged.contains(&from) {
            return Err(io::ErrorKind::NetworkUnreachable.into());
        }
        Ok(())
    }

    /// Returns `true` if the segments of streams pass.
    pub(super) fn passes(&self, from: IpAddr, to: IpAddr) -> bool {
        self.passes_unless(from, to, Cut::Streams)
    }

    pub(super) fn passes_packet(&self, from: IpAddr, to: IpAddr, bytes: usize) -> bool {
        self.passes_unless(from, to, Cut::Packets) && bytes <= self.mtu(from, to)
    }

    pub(super) fn mtu(&self, from: IpAddr, to: IpAddr) -> usize {
        if self.has(from, to, &[Cut::LongPackets]) { SMALL_MTU } else { usize::MAX }
    }

    fn passes_unless(&self, from: IpAddr, to: IpAddr, filter: Cut) -> bool {
        let is_up = |host| self.powered.contains(&host) && !self.unplugged.contains(&host);
        let is_cut = || self.has(from, to, &[Cut::Partition, Cut::OneWay, filter]);
        from == to || (is_up(from) && is_up(to) && !is_cut())
    }
}
