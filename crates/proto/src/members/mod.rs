//! The table of members.

mod picking;
mod ring;
mod slot;
mod stored;
mod sums;
mod walks;

use std::collections::{BTreeSet, VecDeque};
use std::hash::{BuildHasher, Hasher};
use std::net::SocketAddr;
use std::time::Duration;

use foldhash::quality::FixedState;
use hashbrown::HashTable;
use mingle_wire::{Incarnation, State};
use serde::{Deserialize, Serialize};

use self::slot::{Position, Stamp, Standing};
pub(crate) use self::slot::{ReportedView, Slot};
use self::stored::Stored;
use self::walks::Indexes;
pub(crate) use self::walks::Walk;
use crate::law::Belief;
use crate::rng::Rng;
use crate::rtt::Rtt;
use crate::versions::Stated;
use crate::{Instant, Member, Profile};

/// An index into the table of members. It is reused after its member was removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct MemberKey(u32);

impl MemberKey {
    /// The local node.
    pub(crate) const LOCAL: Self = Self(0);

    fn index(self) -> usize {
        self.0 as usize
    }
}

/// The table of all members, with an index by name and the live members in probing order.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub(crate) struct Members {
    slots: Vec<Option<Slot>>,
    free: Vec<u32>,
    index: HashTable<u32>,
    seed: u64,
    /// The live members except the local node. Those before `cursor` were probed in this round.
    ring: Vec<MemberKey>,
    cursor: usize,
    /// The deaths of members, oldest first. Some of these members may be alive again, or removed.
    fallen: VecDeque<(Instant, MemberKey)>,
    /// The members that are dead now.
    dead: BTreeSet<MemberKey>,
    /// The dead and left members that still count towards the size, oldest first.
    recent: BTreeSet<(Stamp, MemberKey)>,
    fingerprint: u64,
    /// The versions of the members that count towards the size.
    stated: Stated,
    walks: Indexes,
}

impl Members {
    /// Creates a table with only the local node. `seed` must be random, see [`hash_of`].
    pub(crate) fn new(local: Profile, incarnation: Incarnation, seed: u64, now: Instant) -> Self {
        let mut members = Self {
            slots: Vec::new(),
            free: Vec::new(),
            index: HashTable::new(),
            seed,
            ring: Vec::new(),
            cursor: 0,
            fallen: VecDeque::new(),
            dead: BTreeSet::new(),
            recent: BTreeSet::new(),
            fingerprint: 0,
            stated: Stated::default(),
            walks: Indexes::default(),
        };
        let key = members.store(local, incarnation, now);
        assert_eq!(key, MemberKey::LOCAL, "the first slot is the local node's");
        members
    }

    /// Returns the secret seed for hashes of data from peers.
    pub(crate) fn seed(&self) -> u64 {
        self.seed
    }

    /// Returns the number of members in any state.
    pub(crate) fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Returns the size of the cluster, which scales timeouts and transmissions. It counts the
    /// local node, live members, and those that died or left recently.
    pub(crate) fn size(&self) -> usize {
        1 + self.ring.len() + self.recent.len()
    }

    /// Excludes members from the size that died or left more than `window` ago.
    pub(crate) fn expire_recent(&mut self, now: Instant, window: Duration) {
        while let Some(&(since, key)) = self.recent.first() {
            if since.counts(now, window) {
                return;
            }
            self.recent.pop_first();
            let standing = self.get(key).standing();
            self.stated.remove(standing.versions, standing.state);
        }
    }

    /// Counts every member towards the size, however long ago it died or left.
    pub(crate) fn count_all(&mut self) {
        self.stated = Stated::default();
        self.recent.clear();
        for place in 0..u32::try_from(self.slots.len()).unwrap_or(u32::MAX) {
            let key = MemberKey(place);
            if let Some(standing) = self.find_slot(key).map(Slot::standing) {
                self.count(key, standing);
            }
        }
    }

    /// Returns the number of live members, including the local node unless it has left.
    pub(crate) fn live(&self) -> usize {
        self.ring.len() + usize::from(self.local().state.is_live())
    }

    /// Returns the number of live members, without the local node.
    pub(crate) fn live_others(&self) -> usize {
        self.ring.len()
    }

    /// Returns the number of dead and left members, without the local node.
    pub(crate) fn gone(&self) -> usize {
        self.len() - 1 - self.ring.len()
    }

    /// Returns the number of dead members.
    pub(crate) fn dead(&self) -> usize {
        self.dead.len()
    }

    /// Returns the versions of the members that count towards the size.
    pub(crate) fn stated(&self) -> &Stated {
        &self.stated
    }

    pub(crate) fn local(&self) -> &Slot {
        self.get(MemberKey::LOCAL)
    }

    /// # Panics
    ///
    /// Panics if the member was removed. Callers of [`Self::remove`] must drop their keys.
    pub(crate) fn get(&self, key: MemberKey) -> &Slot {
        self.find_slot(key).expect("keys of reaped members are not kept")
    }

    /// Returns whether the key belongs to a member.
    pub(crate) fn contains(&self, key: MemberKey) -> bool {
        self.find_slot(key).is_some()
    }

    fn find_slot(&self, key: MemberKey) -> Option<&Slot> {
        self.slots.get(key.index())?.as_ref()
    }

    pub(crate) fn member(&self, key: MemberKey) -> Member {
        self.get(key).member()
    }

    pub(crate) fn find(&self, name: &str) -> Option<MemberKey> {
        self.find_bytes(name.as_bytes())
    }

    /// Finds a member by the bytes of its name.
    pub(crate) fn find_bytes(&self, name: &[u8]) -> Option<MemberKey> {
        let is_named = |&slot: &u32| slot_in(&self.slots, slot).profile.name_bytes() == name;
        let found = self.index.find(hash_of(self.seed, name), is_named);
        found.map(|&slot| MemberKey(slot))
    }

    /// Returns all members, in the order of their slots.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Slot> + '_ {
        self.slots.iter().flatten()
    }

    /// Returns all members with their keys.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (MemberKey, &Slot)> + Clone {
        let slots = (0..).map(MemberKey).zip(&self.slots);
        slots.filter_map(|(key, slot)| Some((key, slot.as_ref()?)))
    }

    /// Finds the live member at this address. This searches the whole ring.
    pub(crate) fn find_live_at(&self, address: SocketAddr) -> Option<MemberKey> {
        let is_there = |&key: &MemberKey| self.get(key).profile.address().socket_addr() == address;
        self.ring.iter().copied().find(is_there)
    }

    /// Adds a new live member, at a random position of the probing order (SWIM, section 4.3).
    pub(crate) fn insert(
        &mut self,
        profile: Profile,
        incarnation: Incarnation,
        now: Instant,
        rng: &mut Rng,
    ) -> MemberKey {
        debug_assert!(self.find(profile.name()).is_none(), "the name is already in the table");
        let key = self.store(profile, incarnation, now);
        self.enter_ring(key, rng);
        key
    }

    /// Reserves space for `count` members in total.
    pub(crate) fn reserve(&mut self, count: usize) {
        self.slots.reserve_exact(count.saturating_sub(self.slots.len()));
        self.ring.reserve_exact(count.saturating_sub(self.ring.len()));
        let (seed, slots) = (self.seed, &self.slots);
        let missing = count.saturating_sub(self.index.len());
        self.index.reserve(missing, |&slot| rehash(seed, slots, slot));
    }

    fn store(&mut self, profile: Profile, incarnation: Incarnation, now: Instant) -> MemberKey {
        let slot = Slot {
            profile,
            since: Stamp::of(now),
            incarnation,
            profile_incarnation: incarnation,
            position: Position::NOWHERE,
            last_ack: Stamp::default(),
            state: State::Alive,
            reported_view: ReportedView::Nothing,
            rtt: Rtt::default(),
        };
        self.fingerprint = self.fingerprint.wrapping_add(slot.fingerprint());
        let (standing, hash) = (slot.standing(), hash_of(self.seed, slot.profile.name_bytes()));
        let place = match self.free.pop() {
            Some(place) => place,
            None => self.grow(),
        };
        self.slots[place as usize] = Some(slot);
        let (slots, seed) = (&self.slots, self.seed);
        self.index.insert_unique(hash, place, |&other| rehash(seed, slots, other));
        self.count(MemberKey(place), standing);
        self.update_walks(MemberKey(place));
        MemberKey(place)
    }

    /// Counts a member towards the size.
    fn count(&mut self, key: MemberKey, standing: Standing) {
        if key != MemberKey::LOCAL && !standing.state.is_live() {
            self.recent.insert((standing.since, key));
        }
        self.stated.add(standing.versions, standing.state);
    }

    /// Stops counting a member towards the size. Returns whether it counted before.
    fn discount(&mut self, key: MemberKey, standing: Standing) -> bool {
        let counts = key == MemberKey::LOCAL
            || standing.state.is_live()
            || self.recent.remove(&(standing.since, key));
        if counts {
            self.stated.remove(standing.versions, standing.state);
        }
        counts
    }

    /// Adds an empty slot.
    fn grow(&mut self) -> u32 {
        reserve_one(&mut self.slots);
        self.slots.push(None);
        u32::try_from(self.slots.len() - 1).expect("Config::check bounds max_members far below")
    }

    /// Removes a dead or left member.
    pub(crate) fn remove(&mut self, key: MemberKey) -> Member {
        assert!(key != MemberKey::LOCAL, "the local node cannot be removed");
        let hash = hash_of(self.seed, self.get(key).profile.name_bytes());
        let entry = self.index.find_entry(hash, |&slot| slot == key.0);
        entry.expect("every member is in the index").remove();
        self.leave_ring(key);
        self.dead.remove(&key);
        let slot = self.slots[key.index()].take().expect("the member was found above");
        self.fingerprint = self.fingerprint.wrapping_sub(slot.fingerprint());
        self.discount(key, slot.standing());
        self.free.push(key.0);
        slot.member()
    }

    /// Sets the state and incarnation of a member. Its `since` only changes with the state.
    pub(crate) fn set_belief(
        &mut self,
        key: MemberKey,
        belief: Belief,
        now: Instant,
        rng: &mut Rng,
    ) {
        let before = self.get(key).state;
        self.change(key, |slot| {
            slot.state = belief.state;
            slot.incarnation = belief.incarnation;
            if before != belief.state {
                slot.since = Stamp::of(now);
                slot.reported_view = ReportedView::Nothing;
            }
        });
        if belief.state == State::Dead {
            self.dead.insert(key);
        } else if before == State::Dead {
            self.dead.remove(&key);
        }
        match (before.is_live(), belief.state.is_live()) {
            (true, false) => self.fall(key, belief.state, now),
            (false, true) => self.enter_ring(key, rng),
            (true, true) | (false, false) => {}
        }
    }

    /// Replaces the profile of a member.
    pub(crate) fn set_profile(&mut self, key: MemberKey, profile: Profile, of: Incarnation) {
        self.change(key, |slot| {
            if slot.profile.address() != profile.address() {
                slot.rtt = Rtt::default();
            }
            slot.profile = profile;
            slot.profile_incarnation = of;
        });
    }

    /// Records that the profile was confirmed at a later incarnation.
    pub(crate) fn confirm_profile(&mut self, key: MemberKey, of: Incarnation) {
        let slot = self.slots[key.index()].as_mut().expect("keys of reaped members are not kept");
        slot.profile_incarnation = of;
    }

    /// Stores what an ack reported about its sender's view.
    pub(crate) fn note_reported_view(&mut self, key: MemberKey, reported_view: ReportedView) {
        let slot = self.slots[key.index()].as_mut().expect("keys of reaped members are not kept");
        slot.reported_view = reported_view;
    }

    /// Stores the time of an answer from a member.
    pub(crate) fn record_contact(&mut self, key: MemberKey, now: Instant) {
        let slot = self.slots[key.index()].as_mut().expect("keys of reaped members are not kept");
        slot.last_ack = Stamp::of(now);
    }

    pub(crate) fn rtt_mut(&mut self, key: MemberKey) -> &mut Rtt {
        let slot = self.slots[key.index()].as_mut().expect("keys of reaped members are not kept");
        &mut slot.rtt
    }

    fn change(&mut self, key: MemberKey, change: impl FnOnce(&mut Slot)) {
        let slot = self.slots[key.index()].as_mut().expect("keys of reaped members are not kept");
        self.fingerprint = self.fingerprint.wrapping_sub(slot.fingerprint());
        let before = slot.standing();
        change(slot);
        self.fingerprint = self.fingerprint.wrapping_add(slot.fingerprint());
        let after = slot.standing();
        // A member that no longer counts does not count again just because its versions changed.
        if before != after && (self.discount(key, before) || before.state != after.state) {
            self.count(key, after);
        }
        self.update_walks(key);
    }

    fn fall(&mut self, key: MemberKey, state: State, now: Instant) {
        self.leave_ring(key);
        if state != State::Dead {
            return;
        }
        self.fallen.push_back((now, key));
        if self.fallen.len() > 2 * self.len() + 16 {
            let slots = &self.slots;
            let is_dead = |key: MemberKey| matches!(slots.get(key.index()), Some(Some(slot)) if slot.state == State::Dead);
            self.fallen.retain(|&(_, key)| is_dead(key));
        }
    }

    /// Compares the fingerprint and every index with the slots.
    #[cfg(any(test, debug_assertions))]
    pub(crate) fn check(&self) {
        let sum = self.iter().fold(0u64, |sum, slot| sum.wrapping_add(slot.fingerprint()));
        assert_eq!(sum, self.fingerprint, "the fingerprint is the sum over live members");
        let counts = |(key, slot): &(MemberKey, &Slot)| {
            let is_recent = self.recent.contains(&(slot.since, *key));
            assert!(!is_recent || !slot.state.is_live() && *key != MemberKey::LOCAL);
            is_recent || slot.state.is_live() || *key == MemberKey::LOCAL
        };
        let mut stated = Stated::default();
        for (_, slot) in self.entries().filter(counts) {
            stated.add(slot.profile.versions(), slot.state);
        }
        assert_eq!(stated, self.stated, "the versions are those of the members that count");
        assert_eq!(self.entries().filter(counts).count(), self.size(), "every member counts once");
        assert_eq!(self.index.len(), self.len(), "every member is in the index once");
        assert!(self.cursor <= self.ring.len());
        for (position, &key) in self.ring.iter().enumerate() {
            let slot = self.get(key);
            assert_eq!(slot.position.get(), Some(position), "slots know their positions");
            assert!(
                slot.state.is_live() && key != MemberKey::LOCAL,
                "only live others are in the ring"
            );
        }
        let is_dead =
            |&place: &usize| matches!(&self.slots[place], Some(slot) if slot.state == State::Dead);
        let dead = (1..self.slots.len()).filter(is_dead);
        assert!(dead.eq(self.dead.iter().map(|key| key.index())), "`dead` has all dead members");
        let live = self.iter().skip(1).filter(|slot| slot.state.is_live()).count();
        assert_eq!(live, self.ring.len(), "all live others are in the ring");
        for (key, slot) in self.entries() {
            assert_eq!(self.find_bytes(slot.profile.name_bytes()), Some(key), "the index finds it");
            assert!(slot.profile_incarnation <= slot.incarnation);
        }
    }
}

/// Makes room for one more entry. Tables grow by an eighth instead of doubling, to save memory.
fn reserve_one<T>(table: &mut Vec<T>) {
    if table.len() == table.capacity() {
        table.reserve_exact((table.len() / 8).max(8));
    }
}

fn slot_in(slots: &[Option<Slot>], slot: u32) -> &Slot {
    slots[slot as usize].as_ref().expect("the index has only occupied slots")
}

fn rehash(seed: u64, slots: &[Option<Slot>], slot: u32) -> u64 {
    hash_of(seed, slot_in(slots, slot).profile.name_bytes())
}

/// Hashes bytes that a peer chose. The random seed keeps peers from finding collisions, which would
/// slow down the index or make new claims look like duplicates.
pub(crate) fn hash_of(seed: u64, bytes: &[u8]) -> u64 {
    let mut hasher = FixedState::with_seed(seed).build_hasher();
    hasher.write(bytes);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_util::profile;
    use proptest::{collection, prop_assert_eq, proptest};

    fn table() -> (Members, Rng) {
        let local = profile("local", 1);
        (Members::new(local, Incarnation::FIRST, 7, Instant::ORIGIN), Rng::new(1))
    }

    fn belief(state: State, incarnation: u32) -> Belief {
        Belief { incarnation: Incarnation::new(incarnation).unwrap(), state }
    }

    fn add(members: &mut Members, rng: &mut Rng, i: u16) -> MemberKey {
        members.insert(profile(&format!("n{i}"), i + 1), Incarnation::FIRST, Instant::ORIGIN, rng)
    }

    #[test]
    fn every_member_is_probed_once_per_round() {
        let (mut members, mut rng) = table();
        let keys: BTreeSet<_> = (1..=20).map(|i| add(&mut members, &mut rng, i)).collect();
        while members.cursor < members.ring.len() {
            members.next_to_probe(&mut rng);
        }
        for _ in 0..3 {
            let round: Vec<_> = (0..20).map(|_| members.next_to_probe(&mut rng).unwrap()).collect();
            assert_eq!(round.iter().copied().collect::<BTreeSet<_>>(), keys);
        }
    }

    #[test]
    fn gossip_goes_to_live_and_recently_dead_members_but_not_to_left_ones() {
        let (mut members, mut rng) = table();
        let keys: Vec<_> = (1..=4).map(|i| add(&mut members, &mut rng, i)).collect();
        let at = Instant::from_millis;
        members.set_belief(keys[0], belief(State::Dead, 1), at(10), &mut rng);
        members.set_belief(keys[1], belief(State::Left, 1), at(10), &mut rng);
        members.set_belief(keys[2], belief(State::Suspect, 1), at(10), &mut rng);
        let mut chosen = Vec::new();
        members.pick_for_gossip(&mut rng, 9, at(5), &mut chosen);
        chosen.sort();
        assert_eq!(chosen, [keys[0], keys[2], keys[3]]);
        members.pick_for_gossip(&mut rng, 9, at(11), &mut chosen);
        chosen.sort();
        assert_eq!(chosen, [keys[2], keys[3]]);
    }

    #[test]
    fn dead_and_left_members_count_towards_the_size_for_a_limited_time() {
        let (mut members, mut rng) = table();
        let keys: Vec<_> = (1..=3).map(|i| add(&mut members, &mut rng, i)).collect();
        let at = Instant::from_millis;
        let size_at = |members: &mut Members, now| {
            members.expire_recent(at(now), Duration::from_secs(30));
            members.check();
            members.size()
        };
        members.set_belief(keys[0], belief(State::Dead, 1), at(1_000), &mut rng);
        members.set_belief(keys[1], belief(State::Left, 1), at(2_000), &mut rng);
        assert_eq!(size_at(&mut members, 31_000), 4);
        assert_eq!(size_at(&mut members, 31_100), 3);
        assert_eq!(size_at(&mut members, 32_100), 2);
        members.set_belief(keys[0], belief(State::Alive, 2), at(40_000), &mut rng);
        assert_eq!(size_at(&mut members, 40_000), 3);
        members.remove(keys[1]);
        assert_eq!(size_at(&mut members, 40_000), 3);
        members.count_all();
        assert_eq!(members.size(), members.len());
    }

    #[test]
    fn picked_members_are_distinct_and_pass_the_filter() {
        let (mut members, mut rng) = table();
        let keys: Vec<_> = (1..=50).map(|i| add(&mut members, &mut rng, i)).collect();
        let mut chosen = Vec::new();
        for _ in 0..100 {
            members.pick(&mut rng, 3, |key, _| key != keys[0], &mut chosen);
            chosen.sort();
            chosen.dedup();
            assert_eq!(chosen.len(), 3);
            assert!(!chosen.contains(&keys[0]));
        }
    }

    #[test]
    fn fingerprints_are_equal_exactly_if_the_live_members_are() {
        let (mut a, mut rng) = table();
        let (mut b, _) = table();
        let first = add(&mut a, &mut rng, 1);
        add(&mut a, &mut rng, 2);
        add(&mut b, &mut rng, 2);
        assert_ne!(a.fingerprint(), b.fingerprint());
        let other = add(&mut b, &mut rng, 1);
        assert_eq!(a.fingerprint(), b.fingerprint());
        a.set_belief(first, belief(State::Suspect, 1), Instant::ORIGIN, &mut rng);
        assert_eq!(a.fingerprint(), b.fingerprint());
        a.set_belief(first, belief(State::Dead, 1), Instant::ORIGIN, &mut rng);
        assert_ne!(a.fingerprint(), b.fingerprint());
        b.set_belief(other, belief(State::Left, 1), Instant::ORIGIN, &mut rng);
        assert_eq!(a.fingerprint(), b.fingerprint());
    }

    proptest! {
        #[test]
        fn every_index_matches_the_slots_after_any_history(
            steps in collection::vec((0u8..5, 0u16..30, 1u32..5), 0..200)
        ) {
            let (mut members, mut rng) = table();
            for (step, who, incarnation) in steps {
                let name = format!("n{who}");
                let now = Instant::from_millis(u64::from(incarnation));
                match (members.find(&name), step) {
                    (None, _) => { add(&mut members, &mut rng, who); }
                    (Some(key), 0) if !members.get(key).state.is_live() => { members.remove(key); }
                    (Some(_), 0 | 4) => { members.next_to_probe(&mut rng); }
                    (Some(key), step) => {
                        let state = [State::Alive, State::Suspect, State::Dead][usize::from(step) - 1];
                        let incarnation = members.get(key).incarnation.get().max(incarnation);
                        members.set_belief(key, belief(state, incarnation), now, &mut rng);
                    }
                }
                members.expire_recent(now, Duration::from_millis(1));
                members.check();
            }
            let copy: Members = Stored::from(members.clone()).into();
            copy.check();
            prop_assert_eq!(copy.len(), members.len());
        }
    }
}
