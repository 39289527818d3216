//! Limits the work that messages cause, because each new one makes the node send many packets.

use std::time::Duration;

use mingle_proto::Instant;

/// The bytes of new messages in a second. Serf's own gossip carries about 3 kB of them.
pub(crate) const BYTES: usize = 128 << 10;
const PERIOD: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default)]
pub(crate) struct Budget {
    since: Option<Instant>,
    spent: usize,
    pub(crate) refused: u64,
}

impl Budget {
    /// Returns `false`, and counts that, if there is no room for so many bytes now.
    pub(crate) fn spend(&mut self, now: Instant, bytes: usize) -> bool {
        if self.since.is_none_or(|since| now.since(since) >= PERIOD) {
            (self.since, self.spent) = (Some(now), 0);
        }
        let has_room = self.spent + bytes <= BYTES;
        if has_room {
            self.spent += bytes;
        } else {
            self.refused += 1;
        }
        has_room
    }
}
