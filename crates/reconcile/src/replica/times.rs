//! Asks peers how much time is left for the items whose expiry is a guess.
//!
//! A question is a list of ids. An answer repeats each with a [`Life`], or with a 0 if the peer
//! does not know. An id is its difference from the one before, or a 0 and the whole id.

use std::ops::Bound;
use std::sync::Arc;

use mingle_proto::Instant;

use super::Replica;
use crate::clock::millis;
use crate::codec::{Malformed, get_number, put_number};
use crate::guess::{Guess, Life};
use crate::{Change, Id, Item};

/// The milliseconds by which two guesses may differ without a correction.
pub(super) const TOLERANCE: u64 = 1000;

/// The result of [`Replica::learn_times`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Learned {
    /// The number of items in the answer.
    pub answered: usize,
    /// The number of those about which the peer knew better.
    pub corrected: usize,
    /// The last of them, after which the next question should continue.
    pub last: Option<Id>,
}

impl Replica {
    /// Returns the number of items whose expiry is a guess, including the hidden ones.
    #[must_use]
    pub fn guesses(&self) -> usize {
        self.guesses.len()
    }

    /// Returns the number of guesses that were corrected. A delta has no place for a correction, so
    /// a file must be written again to keep it.
    #[must_use]
    pub const fn corrections(&self) -> u64 {
        self.corrections
    }

    /// Returns the number of times that a correction has shown a hidden item again. Other values of
    /// its key may lose to it, so the file must not wait for the next write to keep that correction.
    #[must_use]
    pub const fn returns(&self) -> u64 {
        self.returns
    }

    /// Turns each expiry into a guess, because this node's clocks have stood still. That hides
    /// nothing. The answers of peers then shorten the times.
    pub fn doubt_times(&mut self) {
        for item in self.items.range(..) {
            if let Some(latest) = item.expires {
                self.guesses.entry(item.id).or_insert(Guess { latest, downtime: 0, own: 0 });
            }
        }
    }

    /// Encodes a question of up to `room` bytes about guesses. It begins after the item `after`.
    #[must_use]
    pub fn ask_times(&self, after: Option<Id>, room: usize) -> Vec<u8> {
        let (after, mut list) = (after.unwrap_or(Id::MIN), List::default());
        let later = self.guesses.range((Bound::Excluded(after), Bound::Unbounded));
        for (&id, _) in later.chain(self.guesses.range(..=after)) {
            if !list.push(id, room, |_| {}) {
                break;
            }
        }
        list.bytes
    }

    /// Answers as much of a question as fits into `room` bytes.
    pub fn answer_times(&self, mut question: &[u8], room: usize) -> Result<Vec<u8>, Malformed> {
        let (mut id, mut list) = (Id::MIN, List::default());
        while !question.is_empty() {
            id = next_id(id, &mut question)?;
            if !list.push(id, room, |out| Life::encode(self.life_of(id), out)) {
                break;
            }
        }
        Ok(list.bytes)
    }

    fn life_of(&self, id: Id) -> Option<Life> {
        if let Some(item) = self.held(id) {
            return self.life(item);
        }
        // A removal must arrive in a delta, together with the new value. A missing message may have
        // been dropped for the limit.
        let is_entry = self.origin(id.writer)?.topic.is_empty();
        let has_expired = is_entry && self.seen.contains(id) && !self.removed.contains(id);
        has_expired.then_some(Life { left: 0, downtime: None })
    }

    pub(crate) fn life(&self, item: &Item) -> Option<Life> {
        let now = self.now.instant;
        let exact = Life { left: millis(item.expires?.since(now)), downtime: None };
        Some(self.guesses.get(&item.id).map_or(exact, |guess| guess.life(now)))
    }

    /// Corrects guesses with the answer to a question that this run sent at the time `asked`.
    pub fn learn_times(&mut self, mut answer: &[u8], asked: Instant) -> Result<Learned, Malformed> {
        let (mut id, mut lives) = (Id::MIN, Vec::new());
        while !answer.is_empty() {
            id = next_id(id, &mut answer)?;
            lives.push((id, Life::decode(&mut answer)?));
        }
        let (answered, last) = (lives.len(), lives.last().map(|&(id, _)| id));
        let delay = millis(self.now.instant.since(asked));
        let known = lives.into_iter().filter_map(|(id, life)| Some((id, life?)));
        let corrected = known.filter_map(|(id, life)| self.learn(id, life, delay)).count();
        self.corrections += corrected as u64;
        self.drop_old();
        self.report(Change::Expired);
        Ok(Learned { answered, corrected, last })
    }

    /// Returns `None` if the peer does not know better.
    fn learn(&mut self, id: Id, theirs: Life, delay: u64) -> Option<()> {
        let (now, guess) = (self.now.instant, *self.guesses.get(&id)?);
        let ours = guess.life(now);
        let left = ours.left.min(theirs.left);
        let latest = guess.latest.min(self.now.after(left));
        if theirs.downtime.is_none() {
            self.guesses.remove(&id);
            self.set_expiry(id, latest);
            return Some(());
        }
        // The later of two guesses counts, because an entry should rather stay too long. Without
        // the delay, two nodes would keep extending each other's guess.
        let later = (theirs.probable() - i128::from(delay)).min(left.into());
        let is_later = later > ours.probable() + i128::from(TOLERANCE);
        if !is_later && left + TOLERANCE >= ours.left {
            return None;
        }
        let probable = if is_later { later } else { ours.probable() };
        let downtime = u64::try_from(i128::from(left) - probable).unwrap_or(0);
        let own = if is_later { 0 } else { guess.own.min(downtime) };
        self.set_guess(id, Guess { latest, downtime, own });
        Some(())
    }

    pub(super) fn set_guess(&mut self, id: Id, guess: Guess) {
        if self.set_expiry(id, guess.expiry(self.now.instant)) {
            self.guesses.insert(id, guess);
        }
    }

    /// Shows an item until this time. Returns `false` if the replica does not have it.
    fn set_expiry(&mut self, id: Id, at: Instant) -> bool {
        self.returns += u64::from(at > self.now.instant && self.hidden.get(id).is_some());
        let Some(item) = self.items.remove(id).or_else(|| self.hidden.remove(id)) else {
            return false;
        };
        self.items.insert(Arc::new(Item { expires: Some(at), ..Arc::unwrap_or_clone(item) }));
        true
    }
}

#[derive(Default)]
struct List {
    bytes: Vec<u8>,
    last: Option<Id>,
}

impl List {
    /// Appends an id and what `rest` writes. Returns `false` if the list would exceed `room` bytes.
    fn push(&mut self, id: Id, room: usize, rest: impl FnOnce(&mut Vec<u8>)) -> bool {
        let length = self.bytes.len();
        if let Some(last) = self.last.replace(id).filter(|&it| it.writer == id.writer && it < id) {
            put_number(id.number - last.number, &mut self.bytes);
        } else {
            self.bytes.push(0);
            id.encode(&mut self.bytes);
        }
        rest(&mut self.bytes);
        let fits = self.bytes.len() <= room;
        if !fits {
            self.bytes.truncate(length);
        }
        fits
    }
}

fn next_id(last: Id, bytes: &mut &[u8]) -> Result<Id, Malformed> {
    match get_number(bytes)? {
        0 => Id::get(bytes),
        step => last.plus(step),
    }
}
