//! Recovers the readable writes that follow the damage in a file.
//!
//! A replica that had seen those writes would also claim to have seen the lost ones before them, and
//! peers would take the missing entries for removed. So they wait outside the replica while it
//! pulls. The entries that no peer has are then written again, with their original stamps.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Buf;

use super::{ENTRIES, Replica};
use crate::delta::{self, Source};
use crate::guess::Guess;
use crate::origins::Origins;
use crate::removed::Removed;
use crate::{Change, Id, Item, MergeError, Seen};

/// Writes from a corrupt file: [`Replica::salvage`].
#[derive(Clone, Debug, Default)]
pub struct Salvage {
    seen: Seen,
    origins: Origins,
    items: BTreeMap<Id, (Arc<Item>, Option<Guess>)>,
    removed: Removed,
}

impl Salvage {
    /// Returns the numbers of the writes without their content, which suffice for [`Replica::lacks`].
    #[must_use]
    pub fn outline(&self) -> Self {
        Self { seen: self.seen.clone(), ..Self::default() }
    }

    /// Returns `true` if `seen` includes all of these writes.
    #[must_use]
    pub fn is_within(&self, seen: &Seen) -> bool {
        self.seen.since(0).all(|(_, last)| seen.contains(last))
    }
}

impl Replica {
    /// Reads a delta like [`Replica::replay`], but into `salvage`. Earlier deltas may be missing.
    /// The last delta of the file was saved when the wall clock showed `stopped`.
    pub fn salvage(
        &self,
        salvage: &mut Salvage,
        delta: &mut dyn Buf,
        age: Duration,
        stopped: u64,
    ) -> Result<(), MergeError> {
        let delta = delta::decode(self, delta, Source::File(age), Some(&salvage.origins))?;
        for (last, origin) in delta.heads {
            salvage.origins.add(last.writer, origin);
            salvage.seen.extend_to(last);
        }
        let (guesses, down) =
            (BTreeMap::from_iter(delta.guesses), self.now.wall.saturating_sub(stopped));
        for item in delta.items {
            let exact = item.expires.map(|latest| Guess { latest, downtime: 0, own: 0 });
            let guess = guesses.get(&item.id).copied().or(exact).map(|it| Guess {
                downtime: it.downtime.saturating_add(down),
                own: it.own.saturating_add(down),
                ..it
            });
            salvage.items.insert(item.id, (item, guess));
        }
        for interval in delta.removed {
            let removed = salvage.items.range(interval.first..=interval.last).map(|(&id, _)| id);
            for id in Vec::from_iter(removed) {
                salvage.items.remove(&id);
            }
            salvage.removed.insert(interval);
        }
        Ok(())
    }

    /// Returns `true` if `salvage` has writes that this replica has not seen.
    #[must_use]
    pub fn lacks(&self, salvage: &Salvage) -> bool {
        !salvage.is_within(&self.seen)
    }

    /// Repeats the salvaged writes that this replica has not seen.
    ///
    /// Call it only after pulling from every peer that may have them. A peer that has removed one of
    /// the entries would otherwise receive it again.
    pub fn adopt(&mut self, Salvage { seen, origins, items, removed }: Salvage) {
        let intervals = removed.iter().filter(|interval| !self.seen.contains(interval.cause));
        let old = intervals.flat_map(|it| self.ids(|items| items.range(it.first..=it.last)));
        let old = Vec::from_iter(old);
        if !old.is_empty() {
            self.remove_all(old);
        }
        let time = self.clock.time(self.now);
        for (id, (item, guess)) in items {
            if !self.seen.contains(id) {
                self.clock.observe(item.stamp, time);
                self.repeat(Arc::unwrap_or_clone(item), guess);
            }
        }
        for (_, last) in seen.since(0) {
            if let Some(origin) = origins.get(last.writer).filter(|it| *it.topic != *ENTRIES)
                && !self.seen.contains(last)
            {
                self.origins.add(last.writer, Arc::clone(origin));
                self.see(last);
            }
        }
        self.drop_old();
        self.report(Change::Removed);
    }

    fn repeat(&mut self, mut item: Item, guess: Option<Guess>) {
        let old = self.ids(|items| items.values(&item.key));
        // Messages keep their ids, so none is delivered twice, and subscribers see lost ones as gaps.
        if !item.key.is_empty() {
            if self.get(&item.key).is_some_and(|present| present.stamp >= item.stamp) {
                return;
            }
            item.id = self.next_id(ENTRIES);
            item.origin = Arc::clone(self.origin(item.id.writer).expect("it has just written"));
        }
        let id = item.id;
        item.expires = guess.map(|guess| guess.expiry(self.now.instant));
        self.guesses.extend(guess.map(|guess| (id, guess)));
        self.items.insert(Arc::new(item));
        if !old.is_empty() {
            self.retire(old, id);
        }
    }
}
