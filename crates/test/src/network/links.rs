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
}

/// A source, a destination, and the number of the outage that has cut the link between them.
type CutLinks = BTreeSet<(IpAddr, IpAddr, u64)>;

fn is_cut(links: &CutLinks, from: IpAddr, to: IpAddr) -> bool {
    !links.is_empty() && links.range((from, to, 0)..=(from, to, u64::MAX)).next().is_some()
}

#[derive(Clone, Debug)]
pub(crate) struct Links {
    pub(crate) delay: RangeInclusive<Millis>,
    /// The share of packets and segments that get lost.
    pub(crate) loss: f64,
    pub(crate) unplugged: BTreeSet<IpAddr>,
    pub(super) powered: BTreeSet<IpAddr>,
    /// The time before which nothing new arrives at a host.
    pub(crate) held_until: BTreeMap<IpAddr, Millis>,
    cuts: CutLinks,
    packet_cuts: CutLinks,
}

impl Default for Links {
    fn default() -> Self {
        Self {
            delay: DELAY,
            loss: 0.0,
            unplugged: BTreeSet::new(),
            powered: BTreeSet::new(),
            held_until: BTreeMap::new(),
            cuts: BTreeSet::new(),
            packet_cuts: BTreeSet::new(),
        }
    }
}

impl Links {
    pub(crate) fn cut(&mut self, from: IpAddr, to: IpAddr, how: Cut, outage: u64) {
        match how {
            Cut::Partition => self.cuts.extend([(from, to, outage), (to, from, outage)]),
            Cut::OneWay => self.cuts.extend([(from, to, outage)]),
            Cut::Packets => self.packet_cuts.extend([(from, to, outage)]),
        }
    }

    pub(crate) fn end_outage(&mut self, outage: u64) {
        self.cuts.retain(|&(_, _, cause)| cause != outage);
        self.packet_cuts.retain(|&(_, _, cause)| cause != outage);
    }

    pub(crate) fn heal(&mut self) {
        self.cuts.clear();
        self.packet_cuts.clear();
    }

    /// Fails as the system does without a route.
    pub(super) fn check_interface(&self, from: IpAddr, to: IpAddr) -> io::Result<()> {
        if from != to && self.unplugged.contains(&from) {
            return Err(io::ErrorKind::NetworkUnreachable.into());
        }
        Ok(())
    }

    pub(super) fn passes(&self, from: IpAddr, to: IpAddr) -> bool {
        let is_up = |host| self.powered.contains(&host) && !self.unplugged.contains(&host);
        from == to || (is_up(from) && is_up(to) && !is_cut(&self.cuts, from, to))
    }

    pub(super) fn passes_packets(&self, from: IpAddr, to: IpAddr) -> bool {
        self.passes(from, to) && !is_cut(&self.packet_cuts, from, to)
    }
}
