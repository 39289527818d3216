//! The protocol versions that members use, and those that all of them understand.

use std::collections::BTreeMap;

use mingle_wire::{State, Versions};

/// The version bytes that members advertise, with their numbers. Nearly always all are the same.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stated(BTreeMap<Versions, Count>);

/// The number of members that advertise the same versions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Count {
    all: u32,
    alive: u32,
}

impl Stated {
    pub(crate) fn add(&mut self, versions: Versions, state: State) {
        let count = self.0.entry(versions).or_default();
        count.all += 1;
        count.alive += u32::from(state == State::Alive);
    }

    /// Removes one member's versions.
    pub(crate) fn remove(&mut self, versions: Versions, state: State) {
        let count = self.0.get_mut(&versions).expect("these versions were added before");
        count.all -= 1;
        count.alive -= u32::from(state == State::Alive);
        if count.all == 0 {
            self.0.remove(&versions);
        }
    }

    /// Returns the versions that members advertise.
    pub(crate) fn all(&self) -> impl Iterator<Item = Versions> + '_ {
        self.0.keys().copied()
    }

    /// Returns the versions that live members advertise, without suspects.
    pub(crate) fn alive(&self) -> impl Iterator<Item = Versions> + '_ {
        self.0.iter().filter(|(_, count)| count.alive > 0).map(|(&versions, _)| versions)
    }

    /// Returns the range of versions that all live members understand.
    pub(crate) fn understood(&self) -> Understood {
        let mut understood = Understood::default();
        self.alive().for_each(|versions| understood.narrow(versions));
        understood
    }
}

/// The ranges of versions that a group of nodes understands: memberlist's, and the application's.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Understood {
    protocol: (u8, u8),
    delegate: (u8, u8),
}

impl Default for Understood {
    fn default() -> Self {
        Self { protocol: (0, u8::MAX), delegate: (0, u8::MAX) }
    }
}

impl Understood {
    /// Narrows the ranges to what another member understands.
    pub(crate) fn narrow(&mut self, Versions([pmin, pmax, _, dmin, dmax, _]): Versions) {
        self.protocol = (self.protocol.0.max(pmin), self.protocol.1.min(pmax));
        self.delegate = (self.delegate.0.max(dmin), self.delegate.1.min(dmax));
    }

    /// Returns whether the group understands a node with these versions.
    pub(crate) fn includes(&self, Versions([_, _, pcur, _, _, dcur]): Versions) -> bool {
        (self.protocol.0..=self.protocol.1).contains(&pcur)
            && (self.delegate.0..=self.delegate.1).contains(&dcur)
    }
}

#[cfg(test)]
mod tests {
    use mingle_wire::{Delegate, Mark};

    use super::*;

    #[test]
    fn nodes_of_every_dialect_understand_each_other() {
        let ours = Versions::current(Delegate::SERF, Mark::Mingle);
        let released = Versions([1, 0x85, 2, 2, 5, 5]);
        let go = Versions([1, 5, 2, 2, 5, 5]);
        let mut understood = Understood::default();
        [ours, released, go].into_iter().for_each(|versions| understood.narrow(versions));
        assert!([ours, released, go].into_iter().all(|versions| understood.includes(versions)));
    }
}
