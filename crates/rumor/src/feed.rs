//! The pushes to one neighbour that travel on a stream.
//!
//! They do not wait for each other's acknowledgements, so distance does not limit their rate. The
//! stream provides order and congestion control.

use std::collections::VecDeque;
use std::time::Duration;

use mingle_proto::Instant;

/// The longest delta that is pushed, in bytes. Neighbours pull longer ones.
pub(crate) const MAX_DELTA: usize = 64 << 10;
/// The size up to which deltas share a push. The receiver must be able to pass them on as one.
pub(crate) const BATCH: usize = MAX_DELTA / 4;
/// The most bytes without an acknowledgement. They are sent twice if the feed times out.
const WINDOW: usize = 256 << 10;
/// The time for one byte on the slowest link that must not time out, which has 128 kbit/s.
const BYTE_TIME: Duration = Duration::from_micros(62);

#[derive(Clone, Debug, Default)]
pub(crate) struct Feed {
    /// The count and the size of each push without an acknowledgement.
    pushes: VecDeque<(u64, usize)>,
    /// The time of the last progress, and the time that the next acknowledgement may take.
    wait: Option<(Instant, Duration)>,
}

impl Feed {
    /// Returns the count of the last push in transit.
    pub(crate) fn last(&self) -> Option<u64> {
        self.pushes.back().map(|&(count, _)| count)
    }

    /// Returns the number of bytes that may follow now.
    pub(crate) fn room(&self) -> usize {
        WINDOW.saturating_sub(self.pushes.iter().map(|(_, size)| size).sum())
    }

    /// `timeout` is that of a packet. A stream may have to be opened first.
    pub(crate) fn add(&mut self, count: u64, size: usize, now: Instant, timeout: Duration) {
        if self.pushes.is_empty() {
            self.wait = Some((now, 4 * timeout));
        }
        self.pushes.push_back((count, size));
    }

    pub(crate) fn acknowledge(&mut self, acknowledged: u64, now: Instant) {
        while self.pushes.front().is_some_and(|&(count, _)| count <= acknowledged) {
            self.pushes.pop_front();
            self.wait = self.wait.map(|(_, timeout)| (now, timeout));
        }
    }

    /// Returns the time of the next acknowledgement on a fast link.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.wait.filter(|_| !self.pushes.is_empty()).map(|(since, timeout)| since + timeout)
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        let &(_, size) = self.pushes.front()?;
        Some(self.due()? + BYTE_TIME * u32::try_from(size).ok()?)
    }
}
