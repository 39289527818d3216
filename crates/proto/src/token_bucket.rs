use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Instant;

/// Limits how often something may happen: `MOST` times at once, and then once in a while. It limits
/// the damage that one broken node can do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TokenBucket<const MOST: u32> {
    left: u32,
    since: Instant,
}

impl<const MOST: u32> Default for TokenBucket<MOST> {
    fn default() -> Self {
        Self::new(Instant::ORIGIN)
    }
}

impl<const MOST: u32> TokenBucket<MOST> {
    pub(crate) fn new(now: Instant) -> Self {
        Self { left: MOST, since: now }
    }

    /// Takes a token, and returns whether there was one. `refill` is the time until a new token is
    /// added.
    #[must_use]
    pub(crate) fn take(&mut self, now: Instant, refill: Duration) -> bool {
        let is_left = self.count(now, refill) > 0;
        self.left = self.left.saturating_sub(1);
        is_left
    }

    /// Returns the number of tokens.
    pub(crate) fn count(&mut self, now: Instant, refill: Duration) -> u32 {
        while self.left < MOST && now.since(self.since) >= refill {
            (self.left, self.since) = (self.left + 1, self.since + refill);
        }
        if self.left == MOST {
            self.since = now;
        }
        self.left
    }

    /// Puts back a token.
    pub(crate) fn refund(&mut self) {
        self.left = (self.left + 1).min(MOST);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const REFILL: Duration = Duration::from_secs(5);

    #[test]
    fn wrong_accusations_empty_the_bucket_which_refills_slowly() {
        let mut bucket = TokenBucket::<8>::new(Instant::ORIGIN);
        let now = Instant::from_millis(60_000);
        for _ in 0..8 {
            assert!(bucket.take(now, REFILL));
        }
        assert!(!bucket.take(now, REFILL));
        assert!(!bucket.take(now + 4 * SECOND, REFILL));
        assert!(bucket.take(now + 5 * SECOND, REFILL));
        assert!(!bucket.take(now + 9 * SECOND, REFILL));
        let accusations = (10..1000).filter(|&s| bucket.take(now + s * SECOND, REFILL)).count();
        assert!((197..=199).contains(&accusations), "{accusations}");
    }

    #[test]
    fn right_accusations_do_not_empty_the_bucket() {
        let mut bucket = TokenBucket::<8>::new(Instant::ORIGIN);
        for _ in 0..100 {
            assert!(bucket.take(Instant::ORIGIN, REFILL));
            bucket.refund();
        }
    }
}
