//! If each peer costs a connection, a node gossips to a dozen neighbours and probes mostly those.
//!
//! The neighbours of a member are the alive members directly before and after it on six rings of
//! hashed names, as in Rapid (Suresh and others, 2018). Nodes with the same view
//! therefore choose each other, a claim needs few hops, and the next member replaces a suspect.

use std::collections::VecDeque;

use mingle_wire::State;
use mingle_wire::native::Part;
use serde::{Deserialize, Serialize};

use super::Node;
use crate::Member;
use crate::checkpoint::digest;
use crate::members::{MemberKey, Members, Slot};
use crate::rng::Rng;

const RINGS: usize = 6;
/// Each ring has a neighbour on both sides.
const SIDES: usize = 2 * RINGS;
/// Of the probes that do not go to a watched member, one out of this many goes to any member. So the
/// node measures the round trips to all, slowly.
const FAR_PROBE: u32 = 12;

/// The neighbours of this node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Neighbours {
    /// In the order in which they are probed.
    alive: VecDeque<MemberKey>,
    /// Suspects and recently dead members that would be neighbours if they were alive. They get
    /// gossip too, so that they can refute.
    accused: Vec<MemberKey>,
    /// For each side, the distance up to which a change of the cluster changes these lists. `None`
    /// if they have to be made again.
    range: Option<[u64; SIDES]>,
    /// The members of both lists that have not had gossip in this round.
    waiting: Vec<MemberKey>,
    /// The number of probes since the last one of any member.
    probes: u32,
}

impl Node {
    /// Returns whether the node prefers its neighbours; see [`Command::KeepNeighbours`].
    ///
    /// [`Command::KeepNeighbours`]: crate::Command::KeepNeighbours
    #[must_use]
    pub fn keeps_neighbours(&self) -> bool {
        self.neighbours.is_some()
    }

    /// Returns the members to which connections should stay open: at most twelve, and none unless
    /// the node [keeps neighbours](Node::keeps_neighbours). They only change with the view.
    pub fn neighbours(&self) -> impl Iterator<Item = Member> + '_ {
        self.neighbours.iter().flat_map(|it| &it.alive).map(|&key| self.members.member(key))
    }

    /// Begins to prefer neighbours. Without observers, failure detection relies on random probes.
    pub(super) fn keep_neighbours(&mut self) {
        if self.has_observers() {
            self.neighbours.get_or_insert_default();
        }
    }

    /// Returns whether the node hears from this member regularly.
    pub(super) fn is_near(&self, key: MemberKey) -> bool {
        self.neighbours.as_ref().is_none_or(|it| is_small(&self.members) || it.alive.contains(&key))
    }

    /// Notes that a member has come, gone or changed.
    pub(super) fn note_neighbour_change(&mut self, key: MemberKey) {
        let Some(neighbours) = &mut self.neighbours else { return };
        let Some(range) = neighbours.range else { return };
        let distances = distances(&places(self.members.local()), self.members.get(key));
        let is_in_range = distances.into_iter().zip(range).any(|(it, range)| it <= range);
        if is_in_range || is_small(&self.members) {
            neighbours.range = None;
        }
    }

    /// Finds the neighbours, if the cluster has changed near this node.
    pub(super) fn find_neighbours(&mut self) {
        if self.neighbours.as_ref().is_none_or(|it| it.range.is_some()) {
            return;
        }
        let (alive, range) = alive_neighbours(&self.members);
        let nearest = nearest(&self.members, |slot| self.may_refute(slot));
        let nearer = nearest.into_iter().zip(range).filter_map(|(nearest, range)| {
            nearest.filter(|&(distance, _)| distance < range).map(|(_, key)| key)
        });
        let Some(neighbours) = &mut self.neighbours else { return };
        // New neighbours queue up behind the others, so that churn cannot delay a probe for ever.
        neighbours.alive.retain(|key| alive.contains(key));
        for &key in &alive {
            if !neighbours.alive.contains(&key) {
                neighbours.alive.push_back(key);
            }
        }
        let accused = distinct(nearer);
        neighbours.waiting.retain(|key| alive.contains(key) || accused.contains(key));
        (neighbours.accused, neighbours.range) = (accused, Some(range));
    }

    /// Returns whether a member is suspect, or died so recently that it still gets gossip.
    fn may_refute(&self, slot: &Slot) -> bool {
        let is_recent = self.now.since(slot.since()) <= self.config.gossip_to_the_dead_time;
        slot.state == State::Suspect || slot.state == State::Dead && is_recent
    }

    /// Returns whether the node keeps neighbours, and the cluster has more members than those.
    pub(super) fn prefers_neighbours(&self) -> bool {
        self.keeps_neighbours() && !is_small(&self.members)
    }

    /// Returns the neighbour to probe now, or `None` if any member has its turn.
    pub(super) fn next_neighbour(&mut self) -> Option<MemberKey> {
        self.find_neighbours();
        // Only a probe finds a member that is gone, and that all others have forgotten.
        let far = if self.has_lasting_disagreement() { 2 } else { FAR_PROBE };
        let neighbours = self.neighbours.as_mut().filter(|_| !is_small(&self.members))?;
        neighbours.probes = (neighbours.probes + 1) % FAR_PROBE;
        if neighbours.probes.is_multiple_of(far) {
            return None;
        }
        let next = neighbours.alive.pop_front()?;
        neighbours.alive.push_back(next);
        Some(next)
    }

    /// Picks up to `count` neighbours for gossip. Each round has all of them once, in random order.
    pub(super) fn pick_neighbours(&mut self, count: usize, chosen: &mut Vec<MemberKey>) {
        self.find_neighbours();
        chosen.clear();
        let Some(mut neighbours) = self.neighbours.take() else { return };
        let Neighbours { alive, accused, waiting, .. } = &mut *neighbours;
        draw(&mut self.rng, waiting, count, chosen);
        if chosen.len() < count {
            accused.retain(|&key| self.may_refute(self.members.get(key)));
            waiting.extend(alive.iter().chain(&*accused).filter(|key| !chosen.contains(key)));
            draw(&mut self.rng, waiting, count, chosen);
        }
        self.neighbours = Some(neighbours);
    }

    /// Returns a random neighbour, or `None` if any member is as good.
    pub(super) fn random_neighbour(&mut self) -> Option<MemberKey> {
        self.find_neighbours();
        let alive = &self.neighbours.as_ref().filter(|_| self.prefers_neighbours())?.alive;
        alive.get(self.rng.index(alive.len().max(1))).copied()
    }

    /// Replaces random helpers by neighbours. The first one stays, in case all neighbours have failed.
    pub(super) fn prefer_neighbours(&mut self, helpers: &mut Vec<MemberKey>, target: MemberKey) {
        if !self.prefers_neighbours() {
            return;
        }
        self.find_neighbours();
        let alive = self.neighbours.iter().flat_map(|it| &it.alive).copied();
        let mut near: Vec<_> =
            alive.filter(|key| *key != target && !helpers.contains(key)).collect();
        let count = helpers.len();
        helpers.truncate(count.saturating_sub(near.len()).max(1));
        draw(&mut self.rng, &mut near, count, helpers);
    }

    /// Checks that no change of the cluster was missed.
    #[cfg(debug_assertions)]
    pub(super) fn check_neighbours(&self) {
        let Some(neighbours) = &self.neighbours else { return };
        let kept = distinct(neighbours.alive.iter().copied());
        assert_eq!(kept, alive_neighbours(&self.members).0, "the neighbours follow from the view");
    }
}

/// Returns whether all members are neighbours.
fn is_small(members: &Members) -> bool {
    members.live_others() <= SIDES
}

/// Returns the neighbours, and the distance of the one on each side.
fn alive_neighbours(members: &Members) -> (Vec<MemberKey>, [u64; SIDES]) {
    let is_alive = |slot: &Slot| slot.state == State::Alive;
    if is_small(members) {
        let alive = others(members).filter(|(_, slot)| is_alive(slot));
        return (alive.map(|(key, _)| key).collect(), [u64::MAX; SIDES]);
    }
    let nearest = nearest(members, is_alive);
    let range = nearest.map(|nearest| nearest.map_or(u64::MAX, |(distance, _)| distance));
    (distinct(nearest.into_iter().flatten().map(|(_, key)| key)), range)
}

/// Returns for each side the nearest member that passes the filter, with its distance.
fn nearest(members: &Members, pass: impl Fn(&Slot) -> bool) -> [Option<(u64, MemberKey)>; SIDES] {
    let here = places(members.local());
    let mut nearest = [None; SIDES];
    for (key, slot) in others(members).filter(|(_, slot)| pass(slot)) {
        for (nearest, distance) in nearest.iter_mut().zip(distances(&here, slot)) {
            if nearest.is_none_or(|(shortest, _)| distance < shortest) {
                *nearest = Some((distance, key));
            }
        }
    }
    nearest
}

fn others(members: &Members) -> impl Iterator<Item = (MemberKey, &Slot)> {
    members.entries().filter(|(key, _)| *key != MemberKey::LOCAL)
}

/// Returns a member's distance backwards and forwards on each ring.
fn distances(here: &[u64; RINGS], slot: &Slot) -> [u64; SIDES] {
    let there = places(slot);
    std::array::from_fn(|side| {
        let forwards = there[side / 2].wrapping_sub(here[side / 2]);
        if side % 2 == 0 { forwards.wrapping_neg() } else { forwards }
    })
}

/// Returns a member's position on each ring. The first ring has the order of the observers' ring, so
/// that the watched member is a neighbour.
fn places(slot: &Slot) -> [u64; RINGS] {
    let mut rng = Rng::new(digest(slot.profile.name_bytes()));
    let mut places = [(); RINGS].map(|()| rng.next());
    places[0] = (u64::from(Part::place_of(slot.profile.name())) << 32) | (places[0] >> 32);
    places
}

fn distinct(keys: impl Iterator<Item = MemberKey>) -> Vec<MemberKey> {
    let mut keys: Vec<_> = keys.collect();
    keys.sort_unstable();
    keys.dedup();
    keys
}

/// Moves random members to `chosen`, until that has `count` or none is left.
fn draw(rng: &mut Rng, from: &mut Vec<MemberKey>, count: usize, chosen: &mut Vec<MemberKey>) {
    while chosen.len() < count && !from.is_empty() {
        chosen.push(from.swap_remove(rng.index(from.len())));
    }
}
