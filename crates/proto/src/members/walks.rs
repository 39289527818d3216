//! Visits the members in their order on the ring of hashed names.

use std::collections::BTreeSet;

use mingle_wire::State;

use super::{MemberKey, Members, Slot};

/// A direction on the ring, and the members to visit.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Walk {
    /// Forwards, over the members that can observe others.
    Observers,
    /// Backwards, over the live members.
    Predecessors,
}

impl Walk {
    const ALL: [Self; 2] = [Self::Observers, Self::Predecessors];

    fn includes(self, slot: &Slot) -> bool {
        match self {
            Self::Observers => slot.can_observe(),
            Self::Predecessors => slot.state.is_live(),
        }
    }

    fn position(self, slot: &Slot) -> u32 {
        match self {
            Self::Observers => slot.place(),
            Self::Predecessors => slot.place().wrapping_neg(),
        }
    }
}

type Index = BTreeSet<(u32, MemberKey)>;

/// The sorted members of each [`Walk`].
///
/// A mass failure needs many walks at once, and searching all members for each would delay timers.
/// A stable cluster needs none, so the indexes are built on demand.
pub(super) type Indexes = [Option<Index>; Walk::ALL.len()];

impl Members {
    /// Returns the members that follow this one, nearest first.
    pub(crate) fn walk(&mut self, walk: Walk, from: MemberKey) -> impl Iterator<Item = MemberKey> {
        let start = (walk.position(self.get(from)), MemberKey::LOCAL);
        let index = self.walks[walk as usize].take().unwrap_or_else(|| self.build_index(walk));
        let index = &*self.walks[walk as usize].insert(index);
        let around = index.range(start..).chain(index.range(..start));
        around.map(|&(_, key)| key).filter(move |&key| key != from)
    }

    /// Frees the indexes behind [`Self::walk`].
    pub(crate) fn release_walks(&mut self) {
        self.walks = Indexes::default();
    }

    fn build_index(&self, walk: Walk) -> Index {
        let included = self.entries().filter(|(_, slot)| walk.includes(slot));
        included.map(|(key, slot)| (walk.position(slot), key)).collect()
    }

    /// Updates the indexes after a member was added or changed.
    pub(super) fn update_walks(&mut self, key: MemberKey) {
        for (walk, index) in Walk::ALL.into_iter().zip(&mut self.walks) {
            let (Some(index), Some(slot)) = (index, &self.slots[key.index()]) else { continue };
            let entry = (walk.position(slot), key);
            if walk.includes(slot) {
                index.insert(entry);
            } else {
                index.remove(&entry);
            }
        }
    }
}

impl Slot {
    /// Returns whether the member can observe others. It must understand doubts, and the next one
    /// takes over from a suspect.
    pub(crate) fn can_observe(&self) -> bool {
        self.state == State::Alive && self.profile.versions().dialect() >= Some(1)
    }
}

#[cfg(test)]
mod tests {
    use mingle_wire::{Address, Alive, Delegate, Incarnation, Ip, Mark, Versions};
    use proptest::{collection, prop_assert_eq, proptest};

    use super::*;
    use crate::law::Belief;
    use crate::rng::Rng;
    use crate::{Instant, Profile};

    fn profile(number: u8, mark: Mark) -> Profile {
        let alive = Alive {
            incarnation: Incarnation::FIRST,
            node: &format!("n{number}"),
            address: Address { ip: Ip::V4([127, 0, 0, number]), port: 1 },
            meta: b"",
            versions: Versions::ours(Delegate::NONE, mark),
        };
        Profile::of(&alive, 1)
    }

    /// Sorts the other members that have a distance by it.
    fn search(
        members: &Members,
        from: MemberKey,
        distance: impl Fn(&Slot) -> Option<u32>,
    ) -> Vec<MemberKey> {
        let others = members.entries().filter(|(key, _)| *key != from);
        let mut found = Vec::from_iter(others.filter_map(|(key, it)| Some((distance(it)?, key))));
        found.sort_unstable();
        found.into_iter().map(|(_, key)| key).collect()
    }

    proptest! {
        #[test]
        fn a_walk_finds_what_a_search_of_all_members_finds(
            steps in collection::vec((0u8..7, 1u8..20), 0..200)
        ) {
            let (now, incarnation, mut rng) = (Instant::ORIGIN, Incarnation::FIRST, Rng::new(1));
            let mut members = Members::new(profile(0, Mark::Mingle), incarnation, 7, now);
            for (step, number) in steps {
                let key = members.find(&format!("n{number}")).unwrap_or_else(|| {
                    members.insert(profile(number, Mark::Mingle), incarnation, now, &mut rng)
                });
                match step {
                    0 => members.release_walks(),
                    1 => members.set_profile(key, profile(number, Mark::Plain), incarnation),
                    2 => members.set_profile(key, profile(number, Mark::Mingle), incarnation),
                    3 if !members.get(key).state.is_live() => drop(members.remove(key)),
                    _ => {
                        let state = [State::Alive, State::Suspect, State::Dead][usize::from(step % 3)];
                        members.set_belief(key, Belief { incarnation, state }, now, &mut rng);
                    }
                }
                let of = if members.contains(key) { key } else { MemberKey::LOCAL };
                let there = members.get(of).place();
                let observers = search(&members, of, |slot| {
                    slot.can_observe().then(|| slot.place().wrapping_sub(there))
                });
                prop_assert_eq!(Vec::from_iter(members.walk(Walk::Observers, of)), observers);
                let before = search(&members, of, |slot| {
                    slot.state.is_live().then(|| there.wrapping_sub(slot.place()))
                });
                prop_assert_eq!(Vec::from_iter(members.walk(Walk::Predecessors, of)), before);
            }
        }
    }
}
