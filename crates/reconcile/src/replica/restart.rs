//! Restores a replica from its file.
//!
//! Only the wall clock can measure the downtime, and it may have been set meanwhile. The expiry of a
//! restored item is therefore a [`Guess`], which can hide the item but never discards it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Buf;

use super::Replica;
use super::times::TOLERANCE;
use crate::clock::millis;
use crate::delta::{self, Source};
use crate::guess::Guess;
use crate::{Change, Id, Item, MergeError, Now};

impl Replica {
    /// Merges a delta that an earlier run saved, like [`Replica::replay`] and [`Replica::resume`]. The
    /// delta had this `age` when the wall clock showed `stopped`.
    pub fn restore(
        &mut self,
        mut delta: &[u8],
        age: Duration,
        stopped: u64,
    ) -> Result<(), MergeError> {
        let before = self.seen.clone();
        self.replay(&mut delta, age)?;
        self.count_downtime(stopped, |id| !before.contains(id));
        Ok(())
    }

    /// Merges a delta that an earlier run saved, `age` before its last one. Call [`Replica::resume`]
    /// after the last one.
    pub fn replay(&mut self, delta: &mut dyn Buf, age: Duration) -> Result<(), MergeError> {
        self.apply(delta::decode(self, delta, Source::File(age), None)?);
        self.items.take_touched();
        self.hidden.take_touched();
        Ok(())
    }

    /// Counts the time since the wall clock showed `stopped` against all replayed items. The only
    /// change that it reports is [`Change::Lost`], if a hidden value returns and loses.
    pub fn resume(&mut self, stopped: u64) {
        self.count_downtime(stopped, |_| true);
    }

    fn count_downtime(&mut self, stopped: u64, is_new: impl Fn(Id) -> bool) {
        let (down, back) =
            (self.now.wall.saturating_sub(stopped), stopped.saturating_sub(self.now.wall));
        let expiring = self.items.range(..).chain(self.hidden()).filter(|it| is_new(it.id));
        let expiring = Vec::from_iter(expiring.filter_map(|it| Some((it.id, it.expires?))));
        for (id, latest) in expiring {
            let exact = Guess { latest, downtime: 0, own: 0 };
            let Guess { downtime, own, latest } = self.guesses.get(&id).copied().unwrap_or(exact);
            let (downtime, own) = (downtime.saturating_add(down), own.saturating_add(down));
            self.set_guess(id, take_back(Guess { latest, downtime, own }, back));
            // One item at a time, so that the replica is never in memory twice.
            self.drop_old();
            let reported = self.changes.len();
            self.report(Change::Expired);
            let changes = self.changes.split_off(reported).into_iter();
            self.changes.extend(changes.filter(|it| matches!(it, Change::Lost { .. })));
        }
        self.measured = self.now;
    }

    /// Corrects the expiry of restored entries if the downtime was shorter than it seemed: the wall
    /// clock was set back since, or most clocks are behind it. Returns `true` if it did.
    pub fn settle_downtime(&mut self) -> bool {
        if self.guesses.is_empty() {
            return false;
        }
        let is_confirmed = self.clock.is_confirmed(self.now);
        let time = if is_confirmed { self.clock.time(self.now) } else { self.now.wall };
        let expected = self.measured.wall + millis(self.now.instant.since(self.measured.instant));
        let back = expected.saturating_sub(time);
        if back <= TOLERANCE {
            return false;
        }
        self.measured = Now::new(self.now.instant, time);
        let own = self.guesses.iter().filter(|(_, guess)| guess.own > 0);
        let corrected = Vec::from_iter(own.map(|(&id, &guess)| (id, take_back(guess, back))));
        corrected.iter().for_each(|&(id, guess)| self.set_guess(id, guess));
        self.corrections += corrected.len() as u64;
        self.drop_old();
        self.report(Change::Expired);
        !corrected.is_empty()
    }

    /// Returns the items whose time is over by a wall clock, which may be wrong.
    ///
    /// The replica saves them and passes them on, until their time is over for certain. They return
    /// if the clock is corrected, or if a peer knows that they have time left.
    pub fn hidden(&self) -> impl Iterator<Item = &Arc<Item>> {
        self.hidden.range(..)
    }

    /// Returns the last write of each writer that a later run may continue.
    pub fn writers_to_continue(&self) -> impl Iterator<Item = Id> {
        self.own.values().chain(self.spare.values()).map(|&writer| self.seen.last(writer))
    }

    /// Uses a writer of an earlier run instead of a new one, if the replica has it up to `last`.
    ///
    /// The caller must be certain that no run has ever shared a later write of this writer. Two
    /// writes would get one number otherwise, and replicas would differ without noticing it.
    pub fn continue_writer(&mut self, last: Id) {
        if let Some(origin) = self.origins.get(last.writer)
            && origin.node == self.node
            && self.seen.last(last.writer) == last
        {
            self.spare.insert(Arc::clone(&origin.topic), last.writer);
        }
    }
}

/// Shortens the downtime that the own wall clock has measured.
fn take_back(guess: Guess, millis: u64) -> Guess {
    let back = millis.min(guess.own);
    Guess { downtime: guess.downtime - back, own: guess.own - back, ..guess }
}
