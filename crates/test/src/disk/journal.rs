//! State with changes that a crash can undo.

use std::collections::VecDeque;
use std::fmt::Debug;

use crate::shared::Millis;

/// The content of a file, or the names on a disk.
pub(super) trait State: Clone + Debug + Default {
    type Change: Debug;

    fn apply(&mut self, change: &Self::Change);
}

#[derive(Debug)]
pub(super) struct Journal<S: State> {
    /// The state that programs see.
    pub(super) present: S,
    /// The state without the pending changes.
    durable: S,
    pending: VecDeque<Pending<S::Change>>,
}

#[derive(Debug)]
struct Pending<C> {
    change: C,
    /// The end of the call that has made it. Blocking work runs at once, so this can be in the future.
    made: Millis,
    /// The end of the first sync after it.
    synced: Millis,
}

/// The time after which Linux writes a change to the disk by itself.
const WRITEBACK: Millis = 30_000;

impl<C> Pending<C> {
    const fn is_durable(&self, now: Millis) -> bool {
        self.synced <= now || self.made + WRITEBACK <= now
    }
}

impl<S: State> Journal<S> {
    pub(super) fn new() -> Self {
        Self { present: S::default(), durable: S::default(), pending: VecDeque::new() }
    }

    pub(super) fn change(&mut self, change: S::Change, now: Millis, made: Millis) {
        while self.pending.front().is_some_and(|first| first.is_durable(now)) {
            self.pending.pop_front().inspect(|first| self.durable.apply(&first.change));
        }
        self.present.apply(&change);
        self.pending.push_back(Pending { change, made, synced: Millis::MAX });
    }

    /// Makes some changes durable from this time on.
    pub(super) fn sync(&mut self, time: Millis, is_covered: impl Fn(&S::Change) -> bool) {
        for pending in self.pending.iter_mut().filter(|pending| is_covered(&pending.change)) {
            (pending.made, pending.synced) = (pending.made.min(time), pending.synced.min(time));
        }
    }

    /// Undoes the calls that a killed process had not made yet.
    pub(super) fn interrupt(&mut self, now: Millis) {
        let before = self.pending.len();
        self.pending.retain(|pending| pending.made <= now);
        for pending in self.pending.iter_mut().filter(|pending| pending.synced > now) {
            pending.synced = Millis::MAX;
        }
        if self.pending.len() < before {
            // It keeps the capacity, so that a kill frees only the memory of the process.
            self.present.clone_from(&self.durable);
            self.pending.iter().for_each(|pending| self.present.apply(&pending.change));
        }
    }

    /// Keeps the durable changes, and lets `tear` apply any part of the others.
    pub(super) fn lose_power(&mut self, now: Millis, mut tear: impl FnMut(&mut S, &S::Change)) {
        for pending in self.pending.drain(..).filter(|pending| pending.made <= now) {
            if pending.is_durable(now) {
                self.durable.apply(&pending.change);
            } else {
                tear(&mut self.durable, &pending.change);
            }
        }
        self.present = self.durable.clone();
    }
}
