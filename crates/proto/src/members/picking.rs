//! Random choices of members.

use mingle_wire::State;

use super::{MemberKey, Members, Slot};
use crate::Instant;
use crate::rng::Rng;

impl Members {
    /// Picks up to `count` random live members that pass the filter.
    pub(crate) fn pick(
        &self,
        rng: &mut Rng,
        count: usize,
        pass: impl Fn(MemberKey, &Slot) -> bool,
        chosen: &mut Vec<MemberKey>,
    ) {
        self.pick_among(self.ring.len(), rng, count, pass, chosen);
    }

    /// Picks up to `count` random members that are live, or died after `since`.
    pub(crate) fn pick_for_gossip(
        &mut self,
        rng: &mut Rng,
        count: usize,
        since: Instant,
        chosen: &mut Vec<MemberKey>,
    ) {
        while self.fallen.front().is_some_and(|&(died, _)| died < since) {
            self.fallen.pop_front();
        }
        let candidates = self.ring.len() + self.fallen.len();
        let pass = |_, slot: &Slot| slot.state != State::Left;
        self.pick_among(candidates, rng, count, pass, chosen);
    }

    /// Picks like memberlist's `kRandomNodes`: from a shuffled copy if there are few candidates,
    /// otherwise with a limited number of random draws.
    fn pick_among(
        &self,
        candidates: usize,
        rng: &mut Rng,
        count: usize,
        pass: impl Fn(MemberKey, &Slot) -> bool,
        chosen: &mut Vec<MemberKey>,
    ) {
        chosen.clear();
        let at = |i: usize| match i.checked_sub(self.ring.len()) {
            None => self.ring[i],
            Some(fallen) => self.fallen[fallen].1,
        };
        let passes = |key| self.find_slot(key).is_some_and(|slot| pass(key, slot));
        if candidates < 3 * count {
            chosen.extend((0..candidates).map(at).filter(|&key| passes(key)));
            chosen.sort_unstable();
            chosen.dedup();
            for i in (1..chosen.len()).rev() {
                chosen.swap(i, rng.index(i + 1));
            }
            chosen.truncate(count);
            return;
        }
        for _ in 0..3 * candidates {
            if chosen.len() == count {
                return;
            }
            let key = at(rng.index(candidates));
            if !chosen.contains(&key) && passes(key) {
                chosen.push(key);
            }
        }
    }

    /// Returns a random dead member. One that follows a gap in the table is a little more likely.
    pub(crate) fn pick_dead(&self, rng: &mut Rng) -> Option<MemberKey> {
        let from = MemberKey(u32::try_from(rng.index(self.slots.len())).unwrap_or_default());
        self.dead.range(from..).next().or_else(|| self.dead.first()).copied()
    }

    /// Returns all dead members, or `most` consecutive ones from a random start.
    pub(crate) fn pick_many_dead(&self, rng: &mut Rng, most: usize) -> impl Iterator<Item = &Slot> {
        let skipped = if self.dead.len() > most { rng.index(self.dead.len()) } else { 0 };
        let keys = self.dead.iter().cycle().skip(skipped).take(most.min(self.dead.len()));
        keys.map(|&key| self.get(key))
    }
}
