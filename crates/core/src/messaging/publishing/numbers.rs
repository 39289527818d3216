use std::sync::atomic::{AtomicU64, Ordering};

use mingle_wire::messaging::Audience;

/// The numbers of the messages that this node publishes.
#[derive(Debug)]
pub(crate) struct Numbers {
    pub(super) run: u64,
    last: [AtomicU64; 2],
}

impl Numbers {
    /// `run` is a random number.
    pub(crate) fn new(run: u64) -> Self {
        Self { run, last: [AtomicU64::new(0), AtomicU64::new(0)] }
    }

    pub(super) fn next(&self, audience: Audience) -> u64 {
        let last = &self.last[usize::from(audience != Audience::All)];
        last.fetch_add(1, Ordering::Relaxed) + 1
    }
}
