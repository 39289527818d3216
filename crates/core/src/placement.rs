//! Choose the members that own a key, by weight and in different zones.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use mingle::{Cluster, Target};
//!
//! let cache = |name| Cluster::builder(name).bind("127.0.0.1:0").tag("role", "cache");
//! let a = cache("a").tag("zone", "east").start().await?;
//! let mut caches = a.group(Target::tag("role", "cache"));
//! let before = caches.next_placement().await.ok_or("stopped")?;
//! assert_eq!(before.owners("user:17", 2).len(), 1);
//!
//! let b = cache("b").tag("zone", "west").tag("weight", "2").seeds([a.local_addr()]).start().await?;
//! let after = caches.next_placement().await.ok_or("stopped")?;
//! for owner in after.owners("user:17", 2) {
//!     if !before.owners("user:17", 2).iter().any(|old| old.name() == owner.name()) {
//!         assert_eq!(owner.name(), b.name()); // it needs a copy
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Nodes that see the same members agree on the owners and on their order. For a moment after a change they
//! see different members, so use a lock where only one owner may act.
//!
//! | member | result |
//! |---|---|
//! | is [leaving](Member::is_leaving), or has the [`WEIGHT`] 0 | it owns nothing |
//! | has no weight, or one that is negative or no number | its weight is 1 |
//! | has no [`ZONE`] | it shares a zone with no other member |
//! | is suspect | it keeps its keys |

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::history::member::Member;

/// The tag with the zone of a member: the machines that can fail together. Capitals do not matter.
pub const ZONE: &str = "zone";
/// The tag with a member's share of the keys, relative to the others.
pub const WEIGHT: &str = "weight";

/// Returns the zone in the tags of a member, unless it is missing or blank.
#[must_use]
pub fn zone(tags: &BTreeMap<String, String>) -> Option<&str> {
    tags.get(ZONE).map(|zone| zone.trim()).filter(|zone| !zone.is_empty())
}

/// Returns `true` if two names mean the same zone.
#[must_use]
pub fn is_same_zone(one: &str, other: &str) -> bool {
    folded(one).eq(folded(other))
}

fn folded(zone: &str) -> impl Iterator<Item = char> {
    zone.chars().flat_map(char::to_lowercase)
}

/// The owners of all keys at one moment. It is cheap to clone.
///
/// Two placements are equal if their candidates have the same names, weights and zones.
#[derive(Debug)]
pub struct Placement<T = Arc<Member>> {
    /// Ordered by zone and name.
    candidates: Arc<[Candidate<T>]>,
}

/// Something that can own keys, such as a member or an instance of a service.
#[derive(Clone, Debug)]
pub struct Candidate<T> {
    name: Box<str>,
    name_hash: u32,
    weight: f64,
    zone: Option<Box<str>>,
    /// A number for its zone within one placement.
    group: usize,
    value: T,
}

impl<T> Candidate<T> {
    /// Creates a candidate without a zone, with the weight 1. The name must be unique, and the same on all nodes.
    pub fn new(name: &str, value: T) -> Self {
        let name_hash = crc32fast::hash(name.as_bytes());
        Self { name: name.into(), name_hash, weight: 1.0, zone: None, group: 0, value }
    }

    /// Sets its share of the keys, unless the number is negative or not finite.
    #[must_use]
    pub fn weight(self, weight: f64) -> Self {
        if weight.is_finite() && weight >= 0.0 { Self { weight, ..self } } else { self }
    }

    /// Sets its zone.
    #[must_use]
    pub fn zone(self, zone: Option<&str>) -> Self {
        Self { zone: zone.map(|zone| folded(zone).collect()), ..self }
    }
}

impl Placement {
    pub(crate) fn of<'a>(members: impl Iterator<Item = &'a Arc<Member>>) -> Self {
        Self::new(members.filter(|member| !member.is_leaving()).map(|member| {
            let tags = member.tags();
            let weight = tags.get(WEIGHT).and_then(|text| text.trim().parse().ok());
            let candidate = Candidate::new(member.name(), Arc::clone(member));
            candidate.weight(weight.unwrap_or(1.0)).zone(zone(&tags))
        }))
    }
}

impl<T> Placement<T> {
    /// Places keys on any candidates. [`Group::placement`](crate::messaging::Group::placement) does that
    /// for members.
    pub fn new(candidates: impl IntoIterator<Item = Candidate<T>>) -> Self {
        let mut all: Vec<_> = candidates.into_iter().filter(|it| it.weight > 0.0).collect();
        all.sort_by(|one, other| (&one.zone, &one.name).cmp(&(&other.zone, &other.name)));
        for index in 1..all.len() {
            let is_apart = all[index].zone.is_none() || all[index].zone != all[index - 1].zone;
            all[index].group = all[index - 1].group + usize::from(is_apart);
        }
        Self { candidates: all.into() }
    }

    /// Returns `count` different owners of a key, or all candidates if there are fewer.
    ///
    /// A zone gets a second owner only after each zone has one, and so on. A larger `count` appends
    /// owners, and keeps the order of the others. The first owner depends only on the weights.
    pub fn owners(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<&T> {
        let key = crc32fast::hash(key.as_ref());
        let (mut best, mut of_zone) = (Best::new(count), Best::new(count));
        for zone in self.candidates.chunk_by(|one, next| one.group == next.group) {
            of_zone.limit = best.limit;
            for candidate in zone {
                of_zone.extend(Bid::unless_above(candidate, key, of_zone.limit));
            }
            best.extend(of_zone.take().zip(0..).map(|(bid, round)| Bid { round, ..bid }));
        }
        best.take().map(|bid| &bid.candidate.value).collect()
    }
}

impl<T> Clone for Placement<T> {
    fn clone(&self) -> Self {
        Self { candidates: Arc::clone(&self.candidates) }
    }
}

impl<T> PartialEq for Placement<T> {
    fn eq(&self, other: &Self) -> bool {
        fn facts<T>(candidate: &Candidate<T>) -> (&str, u64, Option<&str>) {
            (&candidate.name, candidate.weight.to_bits(), candidate.zone.as_deref())
        }
        self.candidates.iter().map(facts).eq(other.candidates.iter().map(facts))
    }
}

/// A candidate's claim to one key, by weighted rendezvous hashing (Schindelhauer and Schomaker, 2005).
struct Bid<'a, T> {
    /// The number of better bids in its zone.
    round: u32,
    /// The lowest one wins.
    cost: f64,
    hash: u64,
    candidate: &'a Candidate<T>,
}

impl<'a, T> Bid<'a, T> {
    /// Returns `None` for most bids whose cost exceeds the limit, which saves their logarithm.
    #[expect(clippy::cast_precision_loss, reason = "the numbers have at most 53 bits")]
    fn unless_above(candidate: &'a Candidate<T>, key: u32, limit: f64) -> Option<Self> {
        let hash = hash(candidate.name_hash, key);
        let uniform = (hash >> 11 | 1) as f64 / (1_u64 << 53) as f64;
        // The negative logarithm is at least `1 - uniform`. The factor 2 leaves room for rounding.
        if (1.0 - uniform) / 2.0 > limit * candidate.weight {
            return None;
        }
        // The logarithm of the standard library can differ between platforms.
        Some(Self { round: 0, cost: -libm::log(uniform) / candidate.weight, hash, candidate })
    }

    /// Orders the better bid first.
    fn compare(&self, other: &Self) -> Ordering {
        let tie = || (other.hash, &other.candidate.name).cmp(&(self.hash, &self.candidate.name));
        self.round.cmp(&other.round).then(self.cost.total_cmp(&other.cost)).then_with(tie)
    }
}

/// The best bids so far.
struct Best<'a, T> {
    count: usize,
    bids: Vec<Bid<'a, T>>,
    /// No bid with a higher cost can be among them.
    limit: f64,
}

impl<'a, T> Best<'a, T> {
    const fn new(count: usize) -> Self {
        Self { count, bids: Vec::new(), limit: f64::INFINITY }
    }

    fn extend(&mut self, bids: impl IntoIterator<Item = Bid<'a, T>>) {
        self.bids.extend(bids);
        if self.bids.len() / 2 > self.count {
            let (_, dropped, _) = self.bids.select_nth_unstable_by(self.count, Bid::compare);
            if dropped.round == 0 {
                self.limit = self.limit.min(dropped.cost);
            }
            self.bids.truncate(self.count);
        }
    }

    /// Removes all bids, and returns the best in order.
    fn take(&mut self) -> impl Iterator<Item = Bid<'a, T>> {
        self.bids.sort_unstable_by(Bid::compare);
        self.bids.drain(..).take(self.count)
    }
}

/// Returns SplitMix64 of the CRC-32 of a name and that of a key. Other versions and other programs must
/// get the same numbers, so it never changes.
pub(crate) fn hash(name: u32, key: u32) -> u64 {
    mingle_reconcile::mix(u64::from(name) << 32 | u64::from(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a placement of the numbers below `size`, each with a weight and a zone.
    fn placement(size: u32, of: impl Fn(u32) -> (f64, Option<&'static str>)) -> Placement<u32> {
        Placement::new((0..size).map(|number| {
            let (weight, zone) = of(number);
            Candidate::new(&format!("node-{number}"), number).weight(weight).zone(zone)
        }))
    }

    fn keys() -> impl Iterator<Item = String> {
        (0..10_000).map(|number| format!("user:{number}"))
    }

    #[test]
    fn with_equal_weights_the_first_owner_has_the_highest_hash() {
        let placement = placement(10, |number| (3.0, Some(["a", "b"][number as usize % 2])));
        for key in keys() {
            let crc = |text: &str| crc32fast::hash(text.as_bytes());
            let highest = (0..10).max_by_key(|it| hash(crc(&format!("node-{it}")), crc(&key)));
            assert_eq!(placement.owners(&key, 3).first().copied(), highest.as_ref());
        }
        let released = 0x0e10_8936_cab6_b7ea;
        assert_eq!(hash(crc32fast::hash(b"a"), 1), released, "every version gets the same number");
    }

    #[test]
    fn shares_follow_the_weights_and_a_join_moves_only_its_own_keys() {
        let weighted = |size| placement(size, |number| (f64::from(number), None));
        let (before, after, mut owned) = (weighted(9), weighted(10), [0.0; 10]);
        for key in keys() {
            let (old, new) = (before.owners(&key, 2), after.owners(&key, 2));
            owned[*new[0] as usize] += 1.0;
            let stayed: Vec<_> = new.into_iter().filter(|&&owner| owner != 9).collect();
            assert!(old.starts_with(&stayed), "{key} has moved between old members");
        }
        for (weight, owned) in (0_u32..).zip(owned) {
            let expected = 10_000.0 * f64::from(weight) / 45.0;
            assert!((owned - expected).abs() <= 5.0 * expected.sqrt(), "{weight}: {owned}");
        }
    }

    #[test]
    fn each_zone_gets_an_owner_before_any_gets_another() {
        let zones = [Some("ä"), Some("Ä"), Some("ä"), Some("b"), Some("b"), None, None];
        let placement = placement(7, |number| (1.0, zones[number as usize]));
        let zone = |owner: &&u32| [0, 0, 0, 1, 1, 2, 3][**owner as usize];
        for key in keys().take(500) {
            let all = placement.owners(&key, usize::MAX);
            let mut zones: Vec<_> = all.iter().map(zone).collect();
            zones[..4].sort_unstable();
            zones[4..6].sort_unstable();
            assert_eq!(zones, [0, 1, 2, 3, 0, 1, 0]);
            (0..7).for_each(|count| assert_eq!(placement.owners(&key, count), all[..count]));
        }
    }

    #[test]
    fn few_owners_are_the_first_of_all() {
        let zones = [None, Some("a"), Some("b"), Some("c"), Some("d"), Some("e"), Some("f")];
        for zones in [&zones[..1], &zones[1..2], &zones[1..3], &zones[1..], &zones] {
            let weight = |number: u32| 10_f64.powi((number % 5).cast_signed() - 2);
            let placement = placement(60, |it| (weight(it), zones[it as usize % zones.len()]));
            for key in keys().take(100) {
                let all = placement.owners(&key, usize::MAX);
                (0..8).for_each(|count| assert_eq!(placement.owners(&key, count), all[..count]));
            }
        }
    }

    #[test]
    fn a_weight_that_is_no_share_counts_as_one() {
        let odd = [f64::NAN, f64::INFINITY, -1.0];
        assert_eq!(placement(3, |it| (odd[it as usize], None)), placement(3, |_| (1.0, None)));
        assert!(placement(3, |_| (0.0, None)).owners("key", 1).is_empty());
    }
}
