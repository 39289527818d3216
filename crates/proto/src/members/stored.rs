//! The table in a checkpoint, without what can be derived from the slots.

use std::collections::{BTreeSet, VecDeque};

use hashbrown::HashTable;
use mingle_wire::State;
use serde::{Deserialize, Serialize};

use super::{Indexes, MemberKey, Members, Slot, rehash};
use crate::Instant;
use crate::versions::Stated;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Stored {
    slots: Vec<Option<Slot>>,
    free: Vec<u32>,
    seed: u64,
    ring: Vec<MemberKey>,
    cursor: usize,
    fallen: VecDeque<(Instant, MemberKey)>,
    fingerprint: u64,
}

impl From<Members> for Stored {
    fn from(members: Members) -> Self {
        let Members {
            slots,
            free,
            index: _,
            seed,
            ring,
            cursor,
            fallen,
            dead: _,
            recent: _,
            fingerprint,
            stated: _,
            walks: _,
        } = members;
        Self { slots, free, seed, ring, cursor, fallen, fingerprint }
    }
}

impl From<Stored> for Members {
    fn from(stored: Stored) -> Self {
        let Stored { slots, free, seed, ring, cursor, fallen, fingerprint } = stored;
        let mut index = HashTable::with_capacity(slots.len() - free.len());
        let rehash = |&place: &u32| rehash(seed, &slots, place);
        for place in 0..u32::try_from(slots.len()).unwrap_or(u32::MAX) {
            if slots[place as usize].is_some() {
                index.insert_unique(rehash(&place), place, rehash);
            }
        }
        let mut members = Self {
            slots,
            free,
            index,
            seed,
            ring,
            cursor,
            fallen,
            dead: BTreeSet::new(),
            recent: BTreeSet::new(),
            fingerprint,
            stated: Stated::default(),
            walks: Indexes::default(),
        };
        let is_dead = |(key, slot): (MemberKey, &Slot)| (slot.state == State::Dead).then_some(key);
        members.dead = members.entries().filter_map(is_dead).collect();
        // The caller knows the time, and then excludes members that died or left long ago.
        members.count_all();
        members
    }
}
