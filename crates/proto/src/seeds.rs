use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Instant;
use crate::members::MemberKey;

/// The maximum number of seeds that a node stores.
pub(crate) const MAX_SEEDS: usize = 4096;
/// The time for which a seed that answered counts as present, although no member is known at its
/// address. It may be a load balancer, or an address that other nodes see differently.
const SATISFIED: Duration = Duration::from_secs(600);

/// The source of a seed's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SeedKind {
    /// An operator configured it. The node dials it whenever no live member is there.
    Configured,
    /// A member was there before this node restarted. The node dials it until it gets an answer.
    Remembered,
}

/// Addresses where members should be.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Seeds(BTreeMap<SocketAddr, Seed>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Seed {
    kind: SeedKind,
    found: Found,
}

/// The last known occupant of a seed's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Found {
    Nobody,
    /// This member, when it was last announced.
    Member(MemberKey),
    /// A node that is not known as a member at this address answered at this time.
    Somebody(Instant),
    Ourselves,
    /// The seed was configured, and has not been dialled since.
    Untried,
}

impl Seeds {
    /// Adds a seed, and returns whether there was space for it. A known seed keeps its state.
    #[must_use]
    pub(crate) fn add(&mut self, address: SocketAddr, kind: SeedKind) -> bool {
        if let Some(seed) = self.0.get_mut(&address) {
            if kind == SeedKind::Configured {
                seed.kind = kind;
            }
            return true;
        }
        if self.0.len() >= MAX_SEEDS {
            return false;
        }
        self.0.insert(address, Seed { kind, found: Found::Nobody });
        true
    }

    pub(crate) fn remove(&mut self, address: SocketAddr) {
        self.0.remove(&address);
    }

    /// Removes an address from before the restart. A configured seed stays.
    pub(crate) fn remove_remembered(&mut self, address: SocketAddr) {
        if self.is_remembered(address) {
            self.remove(address);
        }
    }

    pub(crate) fn contains(&self, address: SocketAddr) -> bool {
        self.0.contains_key(&address)
    }

    /// Returns whether an address from before the restart is still missing.
    pub(crate) fn is_remembered(&self, address: SocketAddr) -> bool {
        self.0.get(&address).is_some_and(|seed| seed.kind == SeedKind::Remembered)
    }

    /// Records that a configured seed is new.
    pub(crate) fn note_untried(&mut self, address: SocketAddr) {
        self.note(address, Found::Untried);
    }

    /// Records an attempt to reach this address.
    pub(crate) fn note_dial(&mut self, address: SocketAddr) {
        if self.0.get(&address).is_some_and(|seed| seed.found == Found::Untried) {
            self.note(address, Found::Nobody);
        }
    }

    pub(crate) fn untried(&self) -> impl Iterator<Item = SocketAddr> {
        self.0.iter().filter(|(_, seed)| seed.found == Found::Untried).map(|(&address, _)| address)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records that a live member is at this address.
    pub(crate) fn note_member(&mut self, address: SocketAddr, key: MemberKey) {
        self.note(address, Found::Member(key));
    }

    /// Records that the address is this node's own.
    pub(crate) fn note_ourselves(&mut self, address: SocketAddr) {
        self.note(address, Found::Ourselves);
    }

    /// Records that this node answered itself through another address. The next attempt may reach
    /// another node, if the address belongs to a load balancer.
    pub(crate) fn note_detour(&mut self, address: SocketAddr, now: Instant) {
        self.note(address, Found::Somebody(now));
    }

    /// Returns the next time when an answer without a known member becomes too old to count.
    pub(crate) fn next_expiry(&self, now: Instant) -> Option<Instant> {
        let expiries = self.0.values().filter_map(|seed| match seed.found {
            Found::Somebody(answered) => Some(answered + SATISFIED),
            Found::Nobody | Found::Member(_) | Found::Ourselves | Found::Untried => None,
        });
        expiries.filter(|&expiry| expiry > now).min()
    }

    /// Records an answer from this address, unless a member is known there.
    pub(crate) fn note_answer(&mut self, address: SocketAddr, now: Instant) {
        if self.0.get(&address).is_some_and(|seed| !matches!(seed.found, Found::Member(_))) {
            self.note(address, Found::Somebody(now));
        }
    }

    /// Forgets all answers without a known member. The nodes that gave them may be gone.
    pub(crate) fn doubt_answers(&mut self) {
        for seed in self.0.values_mut() {
            if let Found::Somebody(_) = seed.found {
                seed.found = Found::Nobody;
            }
        }
    }

    fn note(&mut self, address: SocketAddr, found: Found) {
        match self.0.get_mut(&address) {
            Some(seed) if seed.kind == SeedKind::Configured => seed.found = found,
            Some(_) => self.remove(address),
            None => {}
        }
    }

    /// Returns the seeds of this kind without a live member. `lives` returns whether a member is
    /// live at an address.
    pub(crate) fn missing(
        &self,
        kind: SeedKind,
        now: Instant,
        lives: impl Fn(MemberKey, SocketAddr) -> bool,
    ) -> impl Iterator<Item = SocketAddr> {
        let missing = move |&(&address, seed): &(&SocketAddr, &Seed)| match seed.found {
            _ if seed.kind != kind => false,
            Found::Nobody | Found::Untried => true,
            Found::Member(key) => !lives(key, address),
            Found::Somebody(answered) => now.since(answered) >= SATISFIED,
            Found::Ourselves => false,
        };
        self.0.iter().filter(missing).map(|(&address, _)| address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_util::keys;

    fn address(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    fn missing(seeds: &Seeds, kind: SeedKind, now: Instant) -> Vec<u16> {
        seeds.missing(kind, now, |_, address| address.port() == 1).map(|a| a.port()).collect()
    }

    #[test]
    fn configured_seeds_are_missing_without_a_live_member() {
        let (mut seeds, key) = (Seeds::default(), keys(1)[0]);
        for port in 1..=4 {
            assert!(seeds.add(address(port), SeedKind::Configured));
        }
        let now = Instant::from_millis(5_000);
        assert_eq!(missing(&seeds, SeedKind::Configured, now), [1, 2, 3, 4]);
        seeds.note_member(address(1), key);
        seeds.note_member(address(2), key);
        seeds.note_ourselves(address(3));
        seeds.note_answer(address(4), now);
        assert_eq!(missing(&seeds, SeedKind::Configured, now), [2]);
        assert_eq!(missing(&seeds, SeedKind::Configured, now + SATISFIED), [2, 4]);
    }

    #[test]
    fn remembered_seeds_are_dropped_after_the_first_answer() {
        let (mut seeds, key) = (Seeds::default(), keys(1)[0]);
        for port in 1..=4 {
            assert!(seeds.add(address(port), SeedKind::Remembered));
        }
        seeds.note_member(address(2), key);
        seeds.note_ourselves(address(3));
        seeds.note_answer(address(4), Instant::ORIGIN);
        assert_eq!(missing(&seeds, SeedKind::Remembered, Instant::ORIGIN), [1]);
        assert!(
            seeds.add(address(1), SeedKind::Configured),
            "a configured seed replaces a remembered one"
        );
        assert_eq!(missing(&seeds, SeedKind::Remembered, Instant::ORIGIN), [0_u16; 0]);
        seeds.remove(address(1));
        assert!(seeds.is_empty());
    }

    #[test]
    fn the_number_of_seeds_is_limited() {
        let mut seeds = Seeds::default();
        for port in 1..=4096 {
            assert!(seeds.add(address(port), SeedKind::Remembered));
        }
        assert!(!seeds.add(address(5000), SeedKind::Configured));
        assert!(seeds.add(address(1), SeedKind::Configured));
    }
}
