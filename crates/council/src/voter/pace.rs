//! Measures the disk of a voter. A slow follower delays nothing, until the quorum needs it.

use std::sync::Arc;
use std::time::Duration;

use mingle::host::runtime::{sleep, timeout};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::{LOYALTY, Voter};

/// The longest time for a write, which has two syncs. Elections and appends time out after that.
const LIMIT: Duration = Duration::from_millis(LOYALTY);
/// The time that slow writes in a row must take before the disk counts as slow.
pub(crate) const EVIDENCE: Duration = Duration::from_secs(2);
/// The time for which a fast write makes a test unnecessary, and the pause between tests of a slow disk.
const FRESH: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
pub(super) struct Pace {
    writes: watch::Sender<Writes>,
    wanted: Arc<Notify>,
}

#[derive(Default)]
struct Writes {
    /// The duration and the end of the last write.
    last: Duration,
    ended: Option<Instant>,
    /// The duration of the slow writes since the last fast one.
    slow_for: Duration,
    /// The start of the running test.
    testing: Option<Instant>,
}

impl Pace {
    /// Notes a write that has just ended.
    pub(super) fn note(&self, began: Instant) {
        let last = began.elapsed();
        self.writes.send_modify(|writes| {
            writes.slow_for = if last > LIMIT { writes.slow_for + last } else { Duration::ZERO };
            (writes.last, writes.ended) = (last, Some(Instant::now()));
        });
        // An idle council has no further write that would show a recovery.
        if last > LIMIT {
            self.wanted.notify_one();
        }
    }

    fn was_just_fast(&self) -> bool {
        let writes = self.writes.borrow();
        writes.last <= LIMIT && writes.ended.is_some_and(|at| at.elapsed() < FRESH)
    }
}

impl Voter {
    pub(crate) fn last_write(&self) -> Duration {
        self.log.pace.writes.borrow().last
    }

    /// Returns the time that a write takes, if the disk is known to be slow.
    pub(crate) fn slow_disk(&self) -> Option<Duration> {
        let (blocked, writes) = (self.log.blocked_for(), self.log.pace.writes.borrow());
        let running = writes.testing.map_or(blocked, |began| began.elapsed().max(blocked));
        let running = if running > LIMIT { running } else { Duration::ZERO };
        (writes.slow_for + running >= EVIDENCE).then(|| writes.last.max(running))
    }

    /// Does the same as [`Voter::slow_disk`], but tests a disk that has been idle.
    pub(crate) async fn check_disk(&self) -> Option<Duration> {
        let (pace, end) = (&self.log.pace, Instant::now() + EVIDENCE + FRESH);
        let mut changes = pace.writes.subscribe();
        while self.slow_disk().is_none() && !pace.was_just_fast() && Instant::now() < end {
            pace.wanted.notify_one();
            drop(timeout(LIMIT, changes.changed()).await);
        }
        self.slow_disk()
    }

    /// Tests the disk on demand, and for as long as it is slow. A healthy idle voter writes nothing.
    pub(super) async fn test_the_disk(&self) {
        let pace = &self.log.pace;
        loop {
            pace.wanted.notified().await;
            if self.slow_disk().is_some() {
                sleep(FRESH).await;
            }
            // A running write is a test already.
            if !pace.was_just_fast() && !self.log.is_writing() {
                let began = Instant::now();
                pace.writes.send_modify(|writes| writes.testing = Some(began));
                self.disk.exercise().await;
                pace.writes.send_modify(|writes| writes.testing = None);
                pace.note(began);
            }
        }
    }
}
