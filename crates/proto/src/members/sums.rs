//! The hashes with which two nodes compare their views.

use mingle_wire::differences::{BUCKETS, Ranges};
use mingle_wire::{Incarnation, State};

use super::{Members, Slot};
use crate::Profile;

impl Members {
    pub(crate) fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// Returns the fingerprint of the same view without the local node.
    pub(crate) fn fingerprint_of_others(&self) -> u64 {
        self.fingerprint.wrapping_sub(self.local().fingerprint())
    }

    /// Returns a hash of the live members in each bucket of the ranges. Unlike the fingerprint, it
    /// tells suspects from alive members, because views carry suspicions too.
    pub(crate) fn sums(&self, ranges: &Ranges) -> Vec<u64> {
        let mut sums = vec![0_u64; ranges.len() * BUCKETS];
        for slot in self.iter() {
            let Some(bucket) = ranges.bucket_of(slot.place()) else { continue };
            let share = slot.fingerprint().rotate_left(u32::from(slot.state == State::Suspect));
            sums[bucket] = sums[bucket].wrapping_add(share);
        }
        sums
    }
}

impl Slot {
    pub(super) fn fingerprint(&self) -> u64 {
        if self.state.is_live() { fingerprint(&self.profile, self.incarnation) } else { 0 }
    }
}

/// Returns a live member's share in the fingerprint of a view. The fingerprint is a sum, so that it
/// does not depend on the order of members, and one change does not hash the others again. The hash
/// is the same on all platforms, and mixed so that sums differ. Suspicion does not change it.
fn fingerprint(profile: &Profile, incarnation: Incarnation) -> u64 {
    let bytes = profile.as_bytes();
    let start = (bytes.len() as u64) << 32 | u64::from(incarnation.get());
    let mut z = bytes.chunks(8).fold(start, |hash, chunk| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        let product = (hash ^ u64::from_le_bytes(word)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        product ^ (product >> 32)
    });
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
