//! Limits the work that messages cause.

use std::ops::Add;
use std::time::Duration;

/// The bytes of new messages in a second, each of which makes the node send many packets. Serf's own
/// gossip carries about 3 kB of them.
pub(crate) const BYTES: usize = 128 << 10;
const PERIOD: Duration = Duration::from_secs(1);

/// Allows costs of `LIMIT` in each second. `T` is the instant of the caller's clock.
#[derive(Clone, Debug)]
pub struct Budget<T, const LIMIT: usize> {
    until: Option<T>,
    spent: usize,
    pub(crate) refused: u64,
}

impl<T, const LIMIT: usize> Default for Budget<T, LIMIT> {
    fn default() -> Self {
        Self { until: None, spent: 0, refused: 0 }
    }
}

impl<T: Copy + Ord + Add<Duration, Output = T>, const LIMIT: usize> Budget<T, LIMIT> {
    /// Returns `false`, and counts that, if there is no room for this cost now.
    pub fn spend(&mut self, now: T, cost: usize) -> bool {
        if self.until.is_none_or(|until| now >= until) {
            (self.until, self.spent) = (Some(now + PERIOD), 0);
        }
        let has_room = self.spent + cost <= LIMIT;
        if has_room {
            self.spent += cost;
        } else {
            self.refused += 1;
        }
        has_room
    }
}
