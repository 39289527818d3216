use std::time::Duration;

use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng};

/// The only source of randomness in a world. It returns the same numbers on every platform.
#[derive(Clone, Debug)]
pub(crate) struct Rng(Xoshiro256PlusPlus);

impl Rng {
    pub(crate) fn new(seed: u64) -> Self {
        Self(Xoshiro256PlusPlus::seed_from_u64(seed))
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a number below `bound`, or 0 if `bound` is 0.
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        let product = u128::from(self.next()) * u128::from(bound);
        u64::try_from(product >> 64).expect("the upper half of a 128-bit product has 64 bits")
    }

    /// Returns an index below `length`.
    pub(crate) fn index(&mut self, length: usize) -> usize {
        usize::try_from(self.below(length as u64)).expect("it is below a usize")
    }

    /// Returns a number from `low` to `high`, inclusive.
    pub(crate) fn within(&mut self, low: u64, high: u64) -> u64 {
        low + self.below((high - low).saturating_add(1))
    }

    /// Returns a duration from `low` to `high`, inclusive.
    pub(crate) fn time_within(&mut self, low: Duration, high: Duration) -> Duration {
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        Duration::from_nanos(self.within(nanos(low), nanos(high).max(nanos(low))))
    }

    pub(crate) fn chance(&mut self, chance: Chance) -> bool {
        self.next() < chance.0
    }

    /// Shuffles the items.
    pub(crate) fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.index(last + 1));
        }
    }
}

/// A probability, stored as a threshold for the generator's 2^64 possible numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Chance(u64);

impl Chance {
    /// Creates a chance from a probability, clamped to the range from 0 to 1.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the share is from 0 to 1, and the cast saturates"
    )]
    pub(crate) fn of(share: f64) -> Self {
        const ALL: f64 = 18_446_744_073_709_551_616.0;
        Self((share.clamp(0.0, 1.0) * ALL) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chances_match_their_probability() {
        let mut rng = Rng::new(1);
        let hits = (0..100_000).filter(|_| rng.chance(Chance::of(0.25))).count();
        assert!((24_000..26_000).contains(&hits), "{hits}");
        assert!((0..1000).all(|_| !rng.chance(Chance::of(0.0))));
        assert!((0..1000).all(|_| rng.chance(Chance::of(1.0))));
    }

    #[test]
    fn numbers_stay_within_their_bounds() {
        let mut rng = Rng::new(2);
        let seen: std::collections::BTreeSet<_> = (0..1000).map(|_| rng.within(3, 7)).collect();
        assert_eq!(seen, (3..=7).collect());
        assert_eq!(rng.below(0), 0);
    }
}
