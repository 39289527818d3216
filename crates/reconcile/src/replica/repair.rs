//! Makes a replica equal to a peer that has other writes under the same numbers.
//!
//! The replica gives way: it takes over the peer's items in place, and repeats under new numbers
//! what only it has. So the peer and all that agree with it need only ordinary deltas.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Buf;

use super::differences::{Differences, Fate};
use super::{ENTRIES, Replica};
use crate::clock::millis;
use crate::delta;
use crate::guess::Guess;
use crate::removed::Interval;
use crate::{Change, Id, Item, MergeError, Stamp, mix};

/// The result of [`Replica::repair`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Repair {
    /// The number of entries or messages that only one of the two replicas had.
    pub differences: usize,
    /// The dropped items that may have been removed, or may never have reached the other replica.
    pub undecided: Vec<Arc<Item>>,
    /// The id and the [alias](Item::alias) of each dropped message. It can return under another id.
    pub withdrawn: Vec<(Id, Id)>,
    /// The ids among these that now stand for other messages, in order.
    pub replaced: Vec<Id>,
    /// For each writer of this run that has reused numbers, the first of these, and the write that
    /// now stands for it and for all later ones.
    pub moved: Vec<(Id, Id)>,
}

impl Replica {
    /// Returns a hash of all visible items; `None` while messages are missing because of the limit.
    ///
    /// Its upper half covers the entries without a TTL, and is equal on all replicas that have seen
    /// the same writes. Its lower half covers the other items, which do not expire everywhere at once.
    #[must_use]
    pub fn content(&self) -> Option<u64> {
        let has_evicted = self.evicted.values().any(|(_, until)| *until > Some(self.now.instant));
        (!has_evicted).then(|| self.items.content())
    }

    /// Returns the other ids of a message: its [alias](Item::alias), and those of the copies that this
    /// replica has because of a repair.
    pub fn other_ids(&self, message: &Item) -> impl Iterator<Item = Id> {
        let (alias, writer) = (message.alias(), message.id.writer);
        let copies = self.items.with_alias(alias).chain(self.hidden.with_alias(alias));
        copies.filter(move |copy| copy.writer != writer).chain([alias])
    }

    /// Merges a delta of this `age`, and repairs the differences among the writes that it repeats.
    ///
    /// The delta answers an empty digest, or [`Replica::trusted_digest`]. In the second case, `lost` is
    /// the time for which this node's clocks have stood still.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use mingle_reconcile::{Digest, Now, Replica};
    ///
    /// // Like a reverted machine, both use the same writer.
    /// let [mut a, mut b] = [1, 1].map(|seed| Replica::new("a", seed, 1 << 20, Now::ORIGIN));
    /// a.put("before", "1".into(), None)?;
    /// b.put("after", "2".into(), None)?;
    /// assert_eq!(a.seen().whole_digest(), b.seen().whole_digest());
    /// assert_ne!(a.content(), b.content());
    ///
    /// let all = a.seen().lacking(&Digest::default()).expect("the digest is whole");
    /// let delta = a.share(&all, usize::MAX).expect("there is no limit");
    /// assert_eq!(b.repair(&mut &delta[..], Duration::ZERO, None)?.differences, 2);
    /// assert_eq!(b.count(), 2);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn repair(
        &mut self,
        delta: &mut dyn Buf,
        age: Duration,
        lost: Option<Duration>,
    ) -> Result<Repair, MergeError> {
        let mut delta = delta::decode_with_overlap(self, delta, age)?;
        self.check_size(&delta)?;
        let mut overlap = delta.overlap.take().unwrap_or_default();
        let mut found = self.differences(&mut overlap, &delta.removed, lost);
        let differences = found.ours.len() + found.theirs.len();
        if differences == 0 && found.forks.is_empty() {
            self.apply(delta);
            self.report(Change::Removed);
            return Ok(Repair::default());
        }
        let mut repair = Repair { differences, ..Repair::default() };
        let forked = self.retire_forked(&found);
        let unseen = self.withdraw(&mut found, &forked, lost, &mut repair);
        let removed = self.take_over(found.theirs, &mut repair);
        // The peer has other removals under the numbers of the own ones.
        let bases = self.recent.bases().filter(|base| found.forks.contains_key(&base.writer));
        let bases = bases.filter(|_| lost.is_some());
        let reissued = Vec::from_iter(bases.flat_map(|base| self.removed.caused_after(base)));
        for interval in overlap.removed {
            self.discard(&self.ids(|items| items.range(interval.first..=interval.last)));
            self.removed.insert(interval);
        }
        self.apply(delta);
        if !(removed.is_empty() && reissued.is_empty()) {
            let cause = self.next_id(ENTRIES);
            reissued.into_iter().for_each(|it| self.removed.insert(Interval { cause, ..it }));
            self.retire(removed, cause);
        }
        self.write_again(unseen, lost);
        self.conclude(forked, lost, &mut repair);
        Ok(repair)
    }

    /// Stops using the writers of this run that have forked. Returns their topics and forks.
    fn retire_forked(&mut self, found: &Differences) -> Vec<(Arc<str>, Id)> {
        self.spare.retain(|_, writer| !found.forks.contains_key(writer));
        let forked = self.own.iter().filter_map(|(topic, writer)| {
            found.forks.get(writer).map(|&first| (Arc::clone(topic), first))
        });
        let forked = Vec::from_iter(forked);
        self.own.retain(|_, writer| !found.forks.contains_key(writer));
        forked
    }

    /// Takes out the items that only this replica has, and returns those that it must write again.
    fn withdraw(
        &mut self,
        found: &mut Differences,
        forked: &[(Arc<str>, Id)],
        lost: Option<Duration>,
        repair: &mut Repair,
    ) -> Vec<(Arc<Item>, Option<Guess>)> {
        let mut ours = std::mem::take(&mut found.ours);
        // The peer lacks the numbers of the last entries, but their stamps need the correction too.
        if let Some(&(_, first)) = forked.iter().find(|(it, _)| lost.is_some() && **it == *ENTRIES)
        {
            let known = BTreeSet::from_iter(ours.iter().map(|(item, _)| item.id));
            let later = self.items.after(first).filter(|item| !known.contains(&item.id));
            ours.extend(later.map(|item| (Arc::clone(item), Fate::Unseen)));
        }
        let mut unseen = Vec::new();
        for (item, fate) in ours {
            let guess = self.guesses.get(&item.id).copied().filter(|guess| guess.downtime > 0);
            self.discard(&[item.id]);
            if item.key.is_empty() {
                repair.withdrawn.push((item.id, item.alias()));
                repair.replaced.extend((fate == Fate::Unseen).then_some(item.id));
            }
            // A message names its publisher, so no other node can repeat it.
            let may_repeat = !item.key.is_empty() || item.origin.node == self.node;
            match fate {
                Fate::Unseen if may_repeat => unseen.push((item, guess)),
                Fate::Unseen | Fate::Undecided => repair.undecided.push(item),
                Fate::Removed => {}
            }
        }
        unseen
    }

    /// Adds the items that only the peer has. Returns those that the peer must remove instead.
    fn take_over(
        &mut self,
        theirs: Vec<(Arc<Item>, Option<Guess>, Fate)>,
        repair: &mut Repair,
    ) -> Vec<Id> {
        let (mut removed, time) = (Vec::new(), self.clock.time(self.now));
        for (item, guess, fate) in theirs {
            if fate == Fate::Unseen {
                self.removed.cut(item.id, item.id);
                self.clock.observe(item.stamp, time);
                self.guesses.extend(guess.map(|guess| (item.id, guess)));
                self.items.insert(item);
            } else {
                removed.push(item.id);
                repair.undecided.extend((fate == Fate::Undecided).then_some(item));
            }
        }
        removed
    }

    fn write_again(&mut self, unseen: Vec<(Arc<Item>, Option<Guess>)>, lost: Option<Duration>) {
        let mut obsolete = Vec::new();
        for (item, guess) in unseen {
            let (topic, mut stamp) = (&item.origin.topic, item.stamp);
            if item.key.is_empty() {
                // Some peers may have received it already. They recognise it by its alias.
                if self.own.get(topic).is_none_or(|it| it.family() != item.id.writer.family()) {
                    self.seed = mix(self.seed);
                    self.own.remove(topic);
                    self.spare.insert(Arc::clone(topic), item.id.writer.relative(self.seed));
                }
            } else {
                stamp = self.true_stamp(&item, lost);
                // A third replica may have the entry under its old number.
                obsolete.extend(self.held(item.id).is_none().then_some(item.id));
                if self.get(&item.key).is_some_and(|present| present.stamp >= stamp) {
                    continue;
                }
            }
            let (old, id) = (self.ids(|items| items.values(&item.key)), self.next_id(topic));
            let origin = Arc::clone(self.origin(id.writer).expect("it has just written"));
            self.guesses.extend(guess.map(|guess| (id, guess)));
            self.items.insert(Arc::new(Item { id, stamp, origin, ..Item::clone(&item) }));
            if !old.is_empty() {
                self.retire(old, id);
            }
            self.restamped = Some(id);
        }
        if !obsolete.is_empty() {
            self.remove_all(obsolete);
        }
    }

    /// Returns the stamp that a recent write would have if the clock had not stood still.
    fn true_stamp(&self, item: &Item, lost: Option<Duration>) -> Stamp {
        let lost = millis(lost.filter(|_| self.recent.contains(item.id)).unwrap_or_default());
        // Somebody may have corrected the clock or the stamp already.
        let present = self.clock.latest_time(self.now);
        Stamp::at(item.stamp.millis().saturating_add(lost).min(present)).max(item.stamp)
    }

    fn conclude(
        &mut self,
        forked: Vec<(Arc<str>, Id)>,
        lost: Option<Duration>,
        repair: &mut Repair,
    ) {
        repair.undecided.retain(|item| {
            self.get(&item.key).is_none_or(|present| present.stamp < self.true_stamp(item, lost))
        });
        for (topic, first) in forked {
            // A confirmation of this write covers the repeated ones.
            let last = match self.own.get(&topic) {
                _ if *topic == *ENTRIES => self.remove_all(Vec::new()),
                Some(&writer) => self.seen.last(writer),
                None => continue,
            };
            repair.moved.push((first, last));
        }
        // No delta describes the changes in place, so the file is replaced before peers see any of this.
        (self.corrections, self.returns) = (self.corrections + 1, self.returns + 1);
        let last = self.own.get(ENTRIES).map(|&writer| self.seen.last(writer));
        self.restamped = last.or(self.restamped);
        self.drop_old();
        self.report(Change::Removed);
    }
}
