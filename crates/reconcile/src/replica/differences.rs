//! Finds the items in which two replicas differ although both have seen their numbers, and decides
//! the fate of each.
//!
//! Such a difference comes from a *fork*: a machine was reverted to a snapshot, and its writer has
//! used some numbers twice. An item that only one side has was either never seen by the other side,
//! or removed there. Removals leave no tombstones, so only evidence of where the fork began tells
//! these cases apart.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::Replica;
use crate::delta::{Overlap, in_order};
use crate::guess::Guess;
use crate::removed::{Interval, Removed};
use crate::{Id, Item, Writer};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// The other side has never seen it.
    Unseen,
    /// The other side has removed it.
    Removed,
    Undecided,
}

#[derive(Default)]
pub(super) struct Differences {
    /// For each writer that has forked, the first number that certainly stands for two writes.
    pub(super) forks: BTreeMap<Writer, Id>,
    pub(super) ours: Vec<(Arc<Item>, Fate)>,
    pub(super) theirs: Vec<(Arc<Item>, Option<Guess>, Fate)>,
}

/// What one side knows about an item that it lacks.
#[derive(Clone, Copy)]
enum Absence {
    /// It has another item under that number, or the number was a removal.
    Taken,
    /// This write has removed it. Both sides have seen that number.
    Removed(Id),
    /// A write that the other side has not seen yet has removed it.
    Pending,
    /// It may have expired.
    Expired,
}

/// The delay of a delta, by which a peer's expiry can precede the own one.
const SKEW: Duration = Duration::from_secs(5);

impl Replica {
    /// Compares the overlap of a peer's delta with the own items. `pending` has its other removals.
    /// `lost` is set if this node's clocks have stood still for that long since its last contact.
    pub(super) fn differences(
        &self,
        overlap: &mut Overlap,
        pending: &[Interval],
        lost: Option<Duration>,
    ) -> Differences {
        let ours = self.only_ours(overlap, pending, lost);
        let theirs = self.only_theirs(overlap);
        let mut found = Differences::default();
        let absences = ours.iter().map(|(item, absence)| (item.id, *absence));
        let absences = absences.chain(theirs.iter().map(|(item, _, absence)| (item.id, *absence)));
        let proofs = absences.filter_map(|(id, absence)| match absence {
            Absence::Taken => Some(id),
            // The side with the item has seen that number too, so it stood for another write there.
            Absence::Removed(cause) => Some(cause),
            Absence::Pending | Absence::Expired => None,
        });
        for id in proofs.chain(self.proofs_of_own_fork(overlap)) {
            found.forks.entry(id.writer).and_modify(|first| *first = id.min(*first)).or_insert(id);
        }
        let fate = |item: &Item, absence| {
            let is_forked = found.forks.get(&item.id.writer).is_some_and(|&it| it <= item.id);
            // No removal of a peer can mean a write that has followed the revert.
            let is_suspect = lost.is_some() && self.recent.contains(item.id);
            match absence {
                Absence::Pending if !is_suspect => None,
                Absence::Removed(cause) if cause.writer != item.id.writer => Some(Fate::Removed),
                _ if is_forked => Some(Fate::Unseen),
                _ => Some(Fate::Undecided),
            }
        };
        for (item, absence) in ours {
            found.ours.extend(fate(&item, absence).map(|fate| (item, fate)));
        }
        for (item, guess, absence) in theirs {
            // An item that has expired here must not return, and expires on the peer too.
            let is_left =
                |fate: &Fate| matches!(absence, Absence::Expired) && *fate != Fate::Unseen;
            let fate = fate(&item, absence).filter(|fate| !is_left(fate));
            found.theirs.extend(fate.map(|fate| (item, guess, fate)));
        }
        found
    }

    fn only_ours(
        &self,
        overlap: &mut Overlap,
        pending: &[Interval],
        lost: Option<Duration>,
    ) -> Vec<(Arc<Item>, Absence)> {
        overlap.shared.sort_unstable();
        overlap.items.sort_unstable_by_key(|(item, _)| item.id);
        let mut removed = Removed::default();
        overlap.removed.iter().chain(pending).for_each(|&interval| removed.insert(interval));
        let held = overlap.parts.values().flat_map(|&(after, last)| {
            let items = in_order(self.items.after(after), self.hidden.after(after));
            items.take_while(move |item| item.id <= last)
        });
        let absence = |item: &Item| {
            if overlap.items.binary_search_by_key(&item.id, |(it, _)| it.id).is_ok() {
                return Some(Absence::Taken);
            }
            let left = item.expires.map(|at| at.since(self.now.instant));
            Some(match (removed.cause_of(item.id), left) {
                (Some(cause), _) if self.seen.contains(cause) => Absence::Removed(cause),
                (Some(_), _) => Absence::Pending,
                (None, None) => Absence::Taken,
                // It is about to expire here too, or the answer to a probe will end its guess.
                (None, Some(left)) if lost.is_none() && left <= SKEW => return None,
                (None, Some(_)) if lost.is_none() && self.guesses.contains_key(&item.id) => {
                    return None;
                }
                (None, Some(left)) if lost.is_some_and(|it| left > it + SKEW) => Absence::Taken,
                (None, Some(_)) => Absence::Expired,
            })
        };
        let differing = held.filter(|item| overlap.shared.binary_search(&item.id).is_err());
        differing.filter_map(|item| Some((Arc::clone(item), absence(item)?))).collect()
    }

    fn only_theirs(&self, overlap: &mut Overlap) -> Vec<(Arc<Item>, Option<Guess>, Absence)> {
        let has_seen = |id: Id| overlap.parts.get(&id.writer).is_some_and(|&(_, last)| id <= last);
        let absence = |item: &Item| match self.recent.checksum(item.id) {
            // This node has written it, and has removed it since.
            Some(checksum) if checksum == item.checksum() => None,
            Some(_) => Some(Absence::Taken),
            None if self.held(item.id).is_some() => Some(Absence::Taken),
            None => Some(match self.removed.cause_of(item.id) {
                Some(cause) if has_seen(cause) => Absence::Removed(cause),
                Some(_) => Absence::Pending,
                None if item.expires.is_some() => Absence::Expired,
                None => Absence::Taken,
            }),
        };
        let items = std::mem::take(&mut overlap.items).into_iter();
        items.filter_map(|(item, guess)| absence(&item).map(|it| (item, guess, it))).collect()
    }

    /// Returns writes of this run that the peer knows differently, besides those of its items.
    fn proofs_of_own_fork(&self, overlap: &Overlap) -> impl Iterator<Item = Id> {
        let overtaken = self.last_writes().filter_map(|own| {
            let &(_, last) = overlap.parts.get(&own.writer)?;
            (last > own).then(|| own.writer.at(own.number + 1))
        });
        let is_unapplied = |it: &&Interval| self.items.range(it.first..=it.last).next().is_some();
        overlap.removed.iter().filter(is_unapplied).map(|it| it.cause).chain(overtaken)
    }
}
