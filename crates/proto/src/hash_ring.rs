use mingle_wire::native::Part;

use crate::members::MemberKey;

/// The other members, ordered by the hashes of their names. Broadcasts are forwarded along this
/// ring.
///
/// It is built when the first broadcast arrives, so it costs nothing otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HashRing {
    is_built: bool,
    places: Vec<(u32, MemberKey)>,
}

/// A member that receives a broadcast next, and the part of the ring that it must forward it to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Share {
    pub(crate) to: MemberKey,
    pub(crate) part: Part,
    /// The number of members in the part, including the receiver.
    pub(crate) count: usize,
}

impl HashRing {
    pub(crate) fn of(places: impl Iterator<Item = (u32, MemberKey)>) -> Self {
        let mut places = Vec::from_iter(places);
        places.sort_unstable();
        Self { is_built: true, places }
    }

    pub(crate) const fn is_built(&self) -> bool {
        self.is_built
    }

    /// Adds or removes a member.
    pub(crate) fn set(&mut self, member: (u32, MemberKey), is_in: bool) {
        match self.places.binary_search(&member) {
            Err(index) if is_in => self.places.insert(index, member),
            Ok(index) if !is_in => _ = self.places.remove(index),
            Ok(_) | Err(_) => {}
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.places.len()
    }

    /// Splits a part into at most `most` shares of about equal size. Together they cover the whole
    /// part. The members in `without` are not the receiver of any share.
    pub(crate) fn shares(&self, part: Part, most: usize, without: &[MemberKey]) -> Vec<Share> {
        let begin = self.places.partition_point(|&(place, _)| place < part.first);
        let end = self.places.partition_point(|&(place, _)| place <= part.last);
        // A part may wrap around the end of the ring.
        let count = if part.first <= part.last { end - begin } else { end + self.len() - begin };
        let at = |index: usize| self.places[(begin + index) % self.len()];
        let each = count.div_ceil(most).max(1);
        let mut shares: Vec<Share> = Vec::new();
        for from in (0..count).step_by(each) {
            let to = (from + each).min(count);
            let Some(first) = (from..to).find(|&index| !without.contains(&at(index).1)) else {
                continue;
            };
            let (place, key) = at(first);
            if let Some(before) = shares.last_mut().filter(|before| before.part.last != place) {
                // Leave no gap before this share: the receiver may know members there that have
                // just joined.
                before.part.last = place.wrapping_sub(1);
            }
            let part = Part { first: place, last: at(to - 1).0 };
            shares.push(Share { to: key, part, count: to - first });
        }
        if let Some(last) = shares.last_mut() {
            last.part.last = part.last;
        }
        shares
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::test_util::keys;

    fn ring(places: &[u32]) -> HashRing {
        HashRing::of(places.iter().copied().zip(keys(u16::try_from(places.len()).unwrap())))
    }

    /// Forwards a broadcast as nodes do, and counts how often each member receives it.
    fn hand_on(
        ring: &HashRing,
        part: Part,
        without: &[MemberKey],
        reached: &mut BTreeMap<MemberKey, u32>,
    ) {
        for share in ring.shares(part, 3, without) {
            *reached.entry(share.to).or_default() += 1;
            hand_on(ring, share.part, &[without, &[share.to]].concat(), reached);
        }
    }

    #[test]
    fn every_member_in_a_part_is_reached_once() {
        for count in [1, 2, 3, 4, 9, 40] {
            let places: Vec<u32> = (0..count).map(|i| i * 0x0100_0001).collect();
            let ring = ring(&places);
            for first in [0, 1, 0x0200_0002, u32::MAX] {
                let mut reached = BTreeMap::new();
                let origin = keys(1)[0];
                let all = Part { first, last: first.wrapping_sub(1) };
                hand_on(&ring, all, &[origin], &mut reached);
                assert_eq!(reached.len(), places.len() - 1, "{count} from {first}");
                assert!(reached.values().all(|&times| times == 1), "{reached:?}");
            }
        }
    }

    #[test]
    fn members_with_equal_hashes_are_all_reached() {
        let ring = ring(&[5, 7, 7, 7, 7, 7, 9]);
        let mut reached = BTreeMap::new();
        hand_on(&ring, Part { first: 6, last: 5 }, &[], &mut reached);
        assert_eq!(reached.len(), 7);
    }

    #[test]
    fn an_empty_part_has_no_shares() {
        assert_eq!(HashRing::default().shares(Part { first: 1, last: 0 }, 8, &[]), []);
        assert_eq!(ring(&[5, 7]).shares(Part { first: 8, last: 4 }, 8, &[]), []);
    }
}
