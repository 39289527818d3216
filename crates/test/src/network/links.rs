//! The condition of the links between hosts.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use crate::shared::Millis;

/// The delay of a healthy network.
pub(crate) const DELAY: RangeInclusive<Millis> = 1..=10;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Cut {
    Partition,
    OneWay,
    /// Only packets, in one direction.
    Packets,
}

#[derive(Clone, Debug)]
pub(crate) struct Links {
    pub(crate) delay: RangeInclusive<Millis>,
    /// The share of packets and segments that get lost.
    pub(crate) loss: f64,
    pub(crate) unplugged: BTreeSet<IpAddr>,
    pub(super) powered: BTreeSet<IpAddr>,
    /// Pairs of source and destination.
    cuts: BTreeSet<(IpAddr, IpAddr)>,
    packet_cuts: BTreeSet<(IpAddr, IpAddr)>,
}

impl Default for Links {
    fn default() -> Self {
        Self {
            delay: DELAY,
            loss: 0.0,
            unplugged: BTreeSet::new(),
            powered: BTreeSet::new(),
            cuts: BTreeSet::new(),
            packet_cuts: BTreeSet::new(),
        }
    }
}

impl Links {
    pub(crate) fn cut(&mut self, from: IpAddr, to: IpAddr, how: Cut) {
        match how {
            Cut::Partition => self.cuts.extend([(from, to), (to, from)]),
            Cut::OneWay => self.cuts.extend([(from, to)]),
            Cut::Packets => self.packet_cuts.extend([(from, to)]),
        }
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
        from == to || (is_up(from) && is_up(to) && !self.cuts.contains(&(from, to)))
    }

    pub(super) fn passes_packets(&self, from: IpAddr, to: IpAddr) -> bool {
        self.passes(from, to) && !self.packet_cuts.contains(&(from, to))
    }
}
