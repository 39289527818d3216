//! The checksum that says which members have received a broadcast.

use std::iter::Sum;
use std::ops::AddAssign;

use serde::{Deserialize, Serialize};

/// A checksum of the names of the members that have received a broadcast, in any order.
///
/// Since version 4 of the second dialect, it can follow a
/// [`Native::Through`](crate::native::Native::Through). Different sets of names have the same
/// checksum with a probability of 1 in 2^64.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receivers(u64);

/// The length of a `Through` without the checksum, in bytes.
const THROUGH_LENGTH: usize = 10;

impl Receivers {
    /// Returns the checksum of one member: the FNV-1a hash of its name, mixed as in `SplitMix64`.
    /// Without the mixing, the sums of similar names would often be equal.
    #[must_use]
    pub fn of(name: &str) -> Self {
        let hash = name.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
        });
        let hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        Self(hash ^ (hash >> 31))
    }

    /// Appends the checksum to an encoded `Through`.
    pub fn append(self, through: &mut Vec<u8>) {
        through.extend_from_slice(&self.0.to_be_bytes());
    }

    /// Reads the checksum from an encoded `Through`. A packet without one names no member.
    #[must_use]
    pub fn read(through: &[u8]) -> Self {
        let bytes = through.get(THROUGH_LENGTH..).and_then(<[u8]>::first_chunk);
        Self(bytes.copied().map_or(0, u64::from_be_bytes))
    }
}

impl AddAssign for Receivers {
    fn add_assign(&mut self, other: Self) {
        self.0 = self.0.wrapping_add(other.0);
    }
}

impl Sum for Receivers {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        Self(all.map(|receivers| receivers.0).fold(0, u64::wrapping_add))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::native::Native;

    #[test]
    fn all_pairs_of_similar_names_have_different_checksums() {
        let of = |number| Receivers::of(&format!("web-{number}"));
        let pairs = (0..200).flat_map(|first| (0..first).map(move |second| [first, second]));
        let sums =
            BTreeSet::from_iter(pairs.map(|pair| pair.map(of).into_iter().sum::<Receivers>().0));
        assert_eq!(sums.len(), 200 * 199 / 2);
    }

    #[test]
    fn the_checksum_follows_a_packet_that_older_nodes_still_decode() {
        let (through, mut packet) = (Native::Through { ticket: 1, reached: 2 }, Vec::new());
        through.encode(&mut packet);
        assert_eq!(Receivers::read(&packet), Receivers::default());
        Receivers::of("a").append(&mut packet);
        assert_eq!(Native::decode(&packet), Ok(through));
        assert_eq!(
            Receivers::read(&packet),
            Receivers(0x02c0_bdbf_4814_20f8),
            "members must agree on the hash"
        );
    }
}
