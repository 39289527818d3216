//! The coordinates of the node and of the members that it probes.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::coordinate::{Coordinate, MAX_RTT, Vivaldi};

/// The number of round-trip times whose median counts, so that one delay moves nothing.
const FILTER: usize = 3;

#[derive(Clone, Debug)]
pub(crate) struct Positions {
    pub(crate) vivaldi: Vivaldi,
    /// The last coordinate of each member, with its latest round-trip times.
    others: BTreeMap<Box<str>, (Coordinate, Vec<Duration>)>,
}

impl Positions {
    pub(crate) fn new(seed: u64) -> Self {
        Self { vivaldi: Vivaldi::new(seed), others: BTreeMap::new() }
    }

    pub(crate) fn update(&mut self, name: &str, theirs: Coordinate, rtt: Duration) {
        if rtt > MAX_RTT {
            return;
        }
        let (known, rtts) = self.others.entry(name.into()).or_default();
        *known = theirs;
        rtts.truncate(FILTER - 1);
        rtts.insert(0, rtt);
        let mut sorted = rtts.clone();
        sorted.sort_unstable();
        self.vivaldi.update(&theirs, sorted[sorted.len() / 2]);
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.others.remove(name);
    }

    pub(crate) fn others(&self) -> impl Iterator<Item = (&str, Coordinate)> {
        self.others.iter().map(|(name, &(coordinate, _))| (&**name, coordinate))
    }
}
