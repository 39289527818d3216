//! Restores a replica from its file.
//!
//! Only the wall clock can measure the downtime. If it is ahead, entries seem to have expired, and no
//! peer would send them again. So the replica keeps them aside until most clocks agree.

use std::time::Duration;

use mingle_proto::Instant;

use super::Replica;
use crate::clock::millis;
use crate::items::Items;
use crate::{Change, Item, MAX_DRIFT, MergeError, Now, delta};

/// The restored entries that have a time to live, while the downtime is not confirmed.
#[derive(Debug)]
pub(super) struct Unsettled {
    /// The entries, which expire here as if there had been no downtime.
    pub(super) items: Items,
    /// The start of this run, with the wall clock at the beginning of the downtime.
    stopped: Now,
    downtime: Duration,
}

impl Default for Unsettled {
    fn default() -> Self {
        Self { items: Items::default(), stopped: Now::ORIGIN, downtime: Duration::ZERO }
    }
}

impl Replica {
    /// Merges a delta that an earlier run saved. It reports no changes. The delta had this `age` when
    /// the wall clock showed `stopped`.
    pub fn restore(&mut self, delta: &[u8], age: Duration, stopped: u64) -> Result<(), MergeError> {
        let mut delta = delta::decode(self, delta, age, usize::MAX)?;
        let downtime = Duration::from_millis(self.now.wall.saturating_sub(stopped));
        self.unsettled.stopped = Now::new(self.now.instant, stopped);
        self.unsettled.downtime = downtime;
        for item in delta.items.iter_mut().filter(|item| item.expires.is_some()) {
            // Subscribers get a gap for a message that expires early.
            if downtime > MAX_DRIFT && !item.key.is_empty() {
                self.unsettled.items.insert(item.clone());
            }
            item.expires = self.expiry_after(item, downtime);
        }
        self.apply(delta);
        self.items.take_touched();
        Ok(())
    }

    /// Corrects the expiry of restored entries if most clocks show that the downtime was shorter.
    /// Returns `true` if it did, so that the file must be written again.
    pub fn settle_downtime(&mut self) -> bool {
        if self.unsettled.items.len() == 0 || !self.clock.is_confirmed(self.now) {
            return false;
        }
        let Unsettled { items, stopped, downtime } = std::mem::take(&mut self.unsettled);
        let without_downtime = stopped.wall + millis(self.now.instant.since(stopped.instant));
        let real =
            Duration::from_millis(self.clock.time(self.now).saturating_sub(without_downtime));
        if real + MAX_DRIFT >= downtime {
            return false;
        }
        for item in items.range(..) {
            self.items.remove(item.id);
            self.items.insert(Item { expires: self.expiry_after(item, real), ..Item::clone(item) });
        }
        self.drop_old();
        self.report(Change::Expired);
        true
    }

    fn expiry_after(&self, item: &Item, downtime: Duration) -> Option<Instant> {
        let now = self.now.instant;
        item.expires.map(|at| now + at.since(now).saturating_sub(downtime))
    }
}

impl Unsettled {
    /// Drops the entries that have expired whatever the downtime was.
    pub(super) fn drop_old(&mut self, now: Instant) {
        while let Some(item) = self.items.first_to_expire().filter(|it| it.expires <= Some(now)) {
            self.items.remove(item.id);
        }
        self.items.take_touched();
    }
}
