//! The order in which live members are probed.

use super::slot::Position;
use super::{MemberKey, Members, reserve_one};
use crate::rng::Rng;

impl Members {
    /// Adds a live member to the ring, at a random position. The order after the cursor is random
    /// anyway, so only the side of the cursor matters: members before it wait for the next round.
    pub(super) fn enter_ring(&mut self, key: MemberKey, rng: &mut Rng) {
        if key == MemberKey::LOCAL {
            return;
        }
        let probed = rng.index(self.ring.len() + 1) < self.cursor;
        reserve_one(&mut self.ring);
        self.ring.push(key);
        let last = self.ring.len() - 1;
        self.note_position(last);
        if probed {
            self.swap_ring(self.cursor, last);
            self.cursor += 1;
        }
    }

    pub(super) fn leave_ring(&mut self, key: MemberKey) {
        let Some(mut position) = self.get(key).position.get() else { return };
        // Swap it with the last probed member first, so that no other member crosses the cursor.
        if position < self.cursor {
            self.cursor -= 1;
            self.swap_ring(position, self.cursor);
            position = self.cursor;
        }
        self.swap_ring(position, self.ring.len() - 1);
        self.ring.pop();
        if let Some(slot) = &mut self.slots[key.index()] {
            slot.position = Position::NOWHERE;
        }
    }

    fn swap_ring(&mut self, a: usize, b: usize) {
        self.ring.swap(a, b);
        self.note_position(a);
        self.note_position(b);
    }

    fn note_position(&mut self, position: usize) {
        let key = self.ring[position];
        if let Some(slot) = &mut self.slots[key.index()] {
            slot.position = Position::new(position);
        }
    }

    /// Returns the next member to probe. Each round probes every live member once, in a new random
    /// order (SWIM, section 4.3). Each call is one step of a Fisher-Yates shuffle.
    pub(crate) fn next_to_probe(&mut self, rng: &mut Rng) -> Option<MemberKey> {
        if self.ring.is_empty() {
            return None;
        }
        if self.cursor >= self.ring.len() {
            self.cursor = 0;
        }
        let chosen = self.cursor + rng.index(self.ring.len() - self.cursor);
        self.swap_ring(self.cursor, chosen);
        self.cursor += 1;
        Some(self.ring[self.cursor - 1])
    }
}
