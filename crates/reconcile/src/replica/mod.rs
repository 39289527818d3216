mod differences;
mod recent;
mod repair;
mod restart;
mod salvage;
mod times;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use mingle_proto::Instant;

use self::recent::Recent;
pub use self::repair::Repair;
pub use self::salvage::Salvage;
pub use self::times::Learned;
use crate::clock::{Clock, millis};
use crate::delta::{self, Delta, Source};
use crate::guess::Guess;
use crate::items::Items;
use crate::origins::Origins;
use crate::removed::{Interval, Removed};
use crate::{
    Change, Encoded, Format, Id, Item, MAX_WRITERS, MergeError, Now, Origin, Seen, Stamp, Writer,
    chunks, mix,
};

/// One node's copy of a map, or of a set of messages.
///
/// A write replaces or removes exactly the values that its node has seen, so a concurrent write
/// survives a removal (an observed-remove map). Among concurrent values, the highest stamp wins.
#[derive(Clone, Debug)]
pub struct Replica {
    node: Arc<str>,
    limit: usize,
    now: Now,
    clock: Clock,
    seen: Seen,
    origins: Origins,
    items: Items,
    /// The items that have probably expired. Each has the time at which that is certain.
    pub(crate) hidden: Items,
    /// The expiry of all hidden items, and of the others that no peer has confirmed since a restart.
    guesses: BTreeMap<Id, Guess>,
    /// The reading of the clocks by which the own parts of guesses were last measured.
    measured: Now,
    corrections: u64,
    returns: u64,
    expiries: u64,
    /// For each writer, the last message that was dropped for the limit, and when all those expire.
    evicted: BTreeMap<Writer, (Id, Option<Instant>)>,
    pub(crate) removed: Removed,
    /// The writers of this run, by topic.
    own: BTreeMap<Arc<str>, Writer>,
    /// The writers of earlier runs that this one may continue, by topic.
    spare: BTreeMap<Arc<str>, Writer>,
    /// The source of the next writer.
    seed: u64,
    /// The last write of an entry in this run that a peer may have received.
    shared: Option<Id>,
    restamped: Option<Id>,
    recent: Recent,
    stamps_refused: u64,
    changes: Vec<Change>,
    /// For each writer with news, the count at their start and its last write before them.
    news: BTreeMap<Writer, (u64, Id)>,
}

/// A write was refused because the replica has no room for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it needs {needed} bytes, but {used} of {limit} are in use")]
#[non_exhaustive]
pub struct Full {
    /// The additional bytes that the write needs.
    pub needed: usize,
    /// The bytes in use.
    pub used: usize,
    /// The limit, in bytes.
    pub limit: usize,
}

/// The topic of the writer of entries.
const ENTRIES: &str = "";

/// Reading.
impl Replica {
    /// Creates an empty replica for up to `limit` bytes. `seed` must be random, and new in each run.
    #[must_use]
    pub fn new(node: &str, seed: u64, limit: usize, now: Now) -> Self {
        Self {
            node: node.into(),
            limit,
            now,
            clock: Clock::default(),
            seen: Seen::default(),
            origins: Origins::default(),
            items: Items::default(),
            hidden: Items::default(),
            guesses: BTreeMap::new(),
            measured: now,
            corrections: 0,
            returns: 0,
            expiries: 0,
            evicted: BTreeMap::new(),
            removed: Removed::default(),
            own: BTreeMap::new(),
            spare: BTreeMap::new(),
            seed,
            shared: None,
            restamped: None,
            recent: Recent::default(),
            stamps_refused: 0,
            changes: Vec::new(),
            news: BTreeMap::new(),
        }
    }

    /// Returns the entry with this key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Arc<Item>> {
        self.items.values(key).last()
    }

    /// Returns the entries whose keys have this prefix, ordered by key.
    pub fn list(&self, prefix: &str) -> impl Iterator<Item = &Arc<Item>> {
        self.list_after(prefix, "")
    }

    /// Returns the part of [`Replica::list`] that comes after the key `after`.
    pub fn list_after(&self, prefix: &str, after: &str) -> impl Iterator<Item = &Arc<Item>> {
        self.items.with_prefix(prefix, after).filter_map(<[_]>::last)
    }

    pub(crate) fn held(&self, id: Id) -> Option<&Arc<Item>> {
        self.items.get(id).or_else(|| self.hidden.get(id))
    }

    /// Returns the later items of the same writer, in order.
    pub fn after(&self, id: Id) -> impl Iterator<Item = &Arc<Item>> {
        self.items.after(id)
    }

    /// Returns the writes that the replica has seen.
    #[must_use]
    pub const fn seen(&self) -> &Seen {
        &self.seen
    }

    /// Returns the last write of each writer of this run.
    pub fn last_writes(&self) -> impl Iterator<Item = Id> {
        self.own.values().map(|&writer| self.seen.last(writer))
    }

    /// Returns the description of a writer.
    #[must_use]
    pub fn origin(&self, writer: Writer) -> Option<&Arc<Origin>> {
        self.origins.get(writer)
    }

    /// Returns the number of keys, or of messages if there are no keys.
    #[must_use]
    pub fn count(&self) -> usize {
        if self.items.keys() > 0 { self.items.keys() } else { self.items.len() }
    }

    /// Returns the sum of [`Item::size`].
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.items.bytes()
    }

    /// Returns the bytes that count against [`Replica::hard_limit`]. They include hidden items.
    #[must_use]
    pub fn stored_bytes(&self) -> usize {
        self.bytes()
            + self.hidden.bytes()
            + Interval::bytes(self.removed.len(), self.seen.writers())
    }

    /// Returns about the number of bytes that [`Replica::save`] needs for all items.
    #[must_use]
    pub fn encoded_bytes(&self) -> usize {
        let items = self.items.len() + self.hidden.len();
        self.bytes() + self.hidden.bytes() - items * (Item::OVERHEAD - 16)
    }

    /// Returns the number of bytes above which local writes fail.
    #[must_use]
    pub const fn limit(&self) -> usize {
        self.limit
    }

    /// Returns the number of bytes above which deltas are refused. It is higher than the limit,
    /// because each side of a partition can fill its replicas.
    #[must_use]
    pub fn hard_limit(&self) -> usize {
        self.limit.saturating_mul(8).max(16 << 20)
    }

    /// Returns the number of bytes after which a delta is not worth reading. It has room for the
    /// ids, names and removals of all writers besides the items.
    #[must_use]
    pub fn longest_delta(&self) -> usize {
        self.hard_limit().saturating_add(64 * MAX_WRITERS)
    }

    /// Returns the changes of entries since the last call.
    pub fn take_changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    /// Returns what [`Seen::lacking`] would for a peer that has the writes up to the last call.
    pub fn take_news(&mut self) -> Vec<Id> {
        let mut news: Vec<_> = std::mem::take(&mut self.news).into_values().collect();
        news.sort_unstable();
        news.into_iter().map(|(_, before)| before).collect()
    }
}

/// Writing.
impl Replica {
    /// Sets the value of a key.
    ///
    /// # Panics
    ///
    /// Panics if the key is empty.
    pub fn put(&mut self, key: &str, value: Bytes, ttl: Option<Duration>) -> Result<Id, Full> {
        assert!(!key.is_empty(), "only messages have no key");
        self.correct_stamps();
        let old = self.items.values(key);
        let freed = old.iter().map(|item| item.size()).sum();
        self.check_room(Item::size_of(key, &value).saturating_sub(freed))?;
        let old = old.iter().chain(self.hidden.values(key)).map(|item| item.id).collect();
        let id = self.add(ENTRIES, key, value, ttl.map(|ttl| self.now.after(millis(ttl))));
        self.retire(old, id);
        Ok(id)
    }

    /// Removes a key. This is a write even if the key does not exist.
    pub fn remove(&mut self, key: &str) -> Id {
        self.remove_all(self.ids(|items| items.values(key)))
    }

    /// Removes all keys with this prefix, in one write.
    pub fn remove_prefix(&mut self, prefix: &str) -> Id {
        self.remove_all(self.ids(|items| items.with_prefix(prefix, "").flatten()))
    }

    /// Adds a message that is kept for some time.
    ///
    /// # Panics
    ///
    /// Panics unless the topic has 1 to 255 bytes.
    pub fn publish(&mut self, topic: &str, message: Bytes, keep: Duration) -> Result<Id, Full> {
        assert!((1..=255).contains(&topic.len()), "a topic has 1 to 255 bytes");
        self.check_room(Item::size_of("", &message))?;
        Ok(self.add(topic, "", message, Some(self.now.after(millis(keep)))))
    }

    fn check_room(&self, needed: usize) -> Result<(), Full> {
        // Hidden items only count against the hard limit, because they have probably expired.
        for (used, limit) in [(self.bytes(), self.limit), (self.stored_bytes(), self.hard_limit())]
        {
            if needed > limit.saturating_sub(used) {
                return Err(Full { needed, used, limit });
            }
        }
        Ok(())
    }

    fn add(&mut self, topic: &str, key: &str, value: Bytes, expires: Option<Instant>) -> Id {
        let (id, stamp) = (self.next_id(topic), self.clock.stamp(self.now));
        let origin = Arc::clone(self.origin(id.writer).expect("each writer has an origin"));
        let item = Item { id, stamp, origin, key: key.into(), value, expires };
        self.recent.describe(id, self.items.insert(Arc::new(item)));
        id
    }

    fn next_id(&mut self, topic: &str) -> Id {
        let writer = self.own.get(topic).copied().unwrap_or_else(|| self.add_writer(topic.into()));
        let id = writer.at(self.seen.last(writer).number + 1);
        self.see(id);
        self.recent.add(id);
        id
    }

    fn see(&mut self, id: Id) {
        self.news.entry(id.writer).or_insert((self.seen.count(), self.seen.last(id.writer)));
        self.seen.extend_to(id);
    }

    fn add_writer(&mut self, topic: Arc<str>) -> Writer {
        let writer = self.spare.remove(&topic).unwrap_or_else(|| {
            self.seed = mix(self.seed);
            Writer(self.seed)
        });
        if *topic == *ENTRIES {
            self.shared = Some(self.seen.last(writer));
        }
        self.own.insert(Arc::clone(&topic), writer);
        let origin = Origin { node: Arc::clone(&self.node), topic };
        self.origins.add(writer, Arc::new(origin));
        writer
    }

    fn remove_all(&mut self, old: Vec<Id>) -> Id {
        let id = self.next_id(ENTRIES);
        self.recent.describe(id, 0);
        self.retire(old, id);
        id
    }

    /// Removes items because of a local write.
    fn retire(&mut self, mut old: Vec<Id>, cause: Id) {
        self.discard(&old);
        // Expiry and concurrent removals leave intervals without an item between them. Join those.
        // An entry is missing here only if all nodes must drop it, so none is removed by mistake.
        let items = self.items.len() + self.hidden.len();
        if self.removed.len() > 2 * (items + self.seen.writers()) {
            old.extend(self.removed.iter().map(|interval| interval.first));
        }
        for id in old {
            let writer = id.writer;
            let before = self.ids(|items| items.range(writer.at(0)..id).next_back());
            let first = writer.at(before.iter().max().map_or(1, |id| id.number + 1));
            let next = self.ids(|items| items.after(id).next()).into_iter().min();
            let last = next.map_or(self.seen.last(writer), |id| writer.at(id.number - 1));
            self.removed.insert(Interval { first, last, cause });
        }
        self.report(Change::Removed);
    }

    /// Selects among all items that peers may still hold.
    fn ids<'a, I>(&'a self, select: impl Fn(&'a Items) -> I) -> Vec<Id>
    where
        I: IntoIterator<Item = &'a Arc<Item>>,
    {
        [&self.items, &self.hidden].into_iter().flat_map(select).map(|it| it.id).collect()
    }

    fn discard(&mut self, ids: &[Id]) {
        for &id in ids {
            self.items.remove(id);
            self.hidden.remove(id);
            self.guesses.remove(&id);
        }
    }

    /// Notes the changes of all touched keys. `gone` describes a key that no longer has a value.
    fn report(&mut self, gone: fn(Arc<Item>) -> Change) {
        let mut lost = self.returning_losers();
        self.discard(&lost);
        self.hidden.take_touched();
        for (key, before) in self.items.take_touched() {
            let before = before.last();
            let Some((winner, losers)) = self.items.values(&key).split_last() else {
                self.changes.extend(before.cloned().map(gone));
                continue;
            };
            // A repair can put another value under the same id.
            if before.is_none_or(|it| (it.id, &it.value) != (winner.id, &winner.value)) {
                self.changes.push(Change::Put(Arc::clone(winner)));
            }
            for ours in losers.iter().filter(|item| item.origin.node == self.node) {
                lost.push(ours.id);
                let (ours, winner) = (Arc::clone(ours), Arc::clone(winner));
                self.changes.push(Change::Lost { ours, winner });
            }
        }
        // A value that has lost here must not appear on any node.
        if !lost.is_empty() {
            self.remove_all(lost);
        }
    }

    /// Returns the values that have lost here, but would win now, or could after they were hidden.
    ///
    /// Until then they stay, so that their writers see the conflict, report it, and remove them.
    fn returning_losers(&self) -> Vec<Id> {
        let mut returning = Vec::new();
        for (key, before) in self.items.touched() {
            let Some((_, losers @ [_, ..])) = before.split_last() else { continue };
            let (winner, losers) = (self.get(key).map(|it| it.id), losers.iter().map(|it| it.id));
            if losers.clone().any(|id| Some(id) == winner || self.hidden.get(id).is_some()) {
                returning.extend(losers);
            }
        }
        returning
    }
}

/// Exchanging deltas.
impl Replica {
    /// Encodes the result of [`Seen::lacking`] for a peer of any version; `None` if it exceeds `room`
    /// bytes.
    pub fn share(&mut self, lacking: &[Id], room: usize) -> Option<Vec<u8>> {
        self.share_as(Format::V1, lacking, room).map(Encoded::into_vec)
    }

    /// Encodes like [`Replica::share`], in a format that the peer reads.
    pub fn share_as(&mut self, format: Format, lacking: &[Id], room: usize) -> Option<Encoded> {
        let delta = delta::encode(self, lacking, format, room)?;
        self.shared = self.own.get(ENTRIES).map(|&writer| self.seen.last(writer));
        Some(delta)
    }

    /// Returns `true` if a delta for `lacking` may have gaps that other replicas can still fill,
    /// because this one has dropped messages for its limit.
    #[must_use]
    pub fn has_evicted(&self, lacking: &[Id]) -> bool {
        lacking.iter().any(|after| {
            let evicted = self.evicted.get(&after.writer);
            evicted.is_some_and(|(last, until)| last > after && *until > Some(self.now.instant))
        })
    }

    /// Merges the delta of a peer. It must answer a digest of this run.
    pub fn merge(&mut self, mut delta: &[u8]) -> Result<(), MergeError> {
        self.merge_pieces(&mut delta)
    }

    /// Merges like [`Replica::merge`], and consumes the bytes as it reads them.
    pub fn merge_pieces(&mut self, delta: &mut dyn Buf) -> Result<(), MergeError> {
        self.merge_aged([(Duration::ZERO, delta)])
    }

    /// Merges deltas that follow each other as if they were one, up to the first that is refused.
    ///
    /// A value that one of them adds and a later one removes therefore makes no other value lose.
    pub fn merge_all(&mut self, deltas: &[&[u8]]) -> Result<(), MergeError> {
        self.merge_aged(deltas.iter().map(|&delta| (Duration::ZERO, delta)))
    }

    /// Merges like [`Replica::merge_all`]. Each delta comes with the least time since it was encoded,
    /// which counts against the TTLs in it.
    pub fn merge_aged(
        &mut self,
        deltas: impl IntoIterator<Item = (Duration, impl Buf)>,
    ) -> Result<(), MergeError> {
        self.merge_delayed(deltas, Duration::ZERO).map(drop)
    }

    /// Merges like [`Replica::merge_aged`] deltas that may have been in transit for `delay`. Stops
    /// before one with an item that may have expired meanwhile, and then returns `false`.
    pub fn merge_delayed(
        &mut self,
        deltas: impl IntoIterator<Item = (Duration, impl Buf)>,
        delay: Duration,
    ) -> Result<bool, MergeError> {
        let mut results = deltas.into_iter().map(|(age, mut it)| self.admit(&mut it, age, delay));
        let result = results.find(|result| *result != Ok(true)).unwrap_or(Ok(true));
        self.report(Change::Removed);
        result
    }

    fn admit(
        &mut self,
        delta: &mut dyn Buf,
        age: Duration,
        delay: Duration,
    ) -> Result<bool, MergeError> {
        let delta = delta::decode(self, delta, Source::Peer(age), None)?;
        let is_stale = |it: &Arc<Item>| it.expires.is_some_and(|at| at <= self.now.instant + delay);
        if !delay.is_zero() && delta.items.iter().any(is_stale) {
            return Ok(false);
        }
        self.check_size(&delta)?;
        self.apply(delta);
        Ok(true)
    }

    fn check_size(&self, delta: &Delta) -> Result<(), MergeError> {
        let intervals = Interval::bytes(self.removed.len() + delta.removed.len(), delta.writers);
        let stored = self.bytes() + self.hidden.bytes() + delta.bytes + intervals;
        let excess = stored.saturating_sub(self.hard_limit().max(self.stored_bytes()));
        if excess > 0 && excess > self.freed_by(&delta.removed) {
            return Err(MergeError::TooLarge);
        }
        Ok(())
    }

    /// Returns the bytes of the items in these intervals, which may overlap.
    fn freed_by(&self, intervals: &[Interval]) -> usize {
        let mut disjoint = Removed::default();
        intervals.iter().for_each(|&interval| disjoint.insert(interval));
        let within = |it: Interval| {
            self.items.range(it.first..=it.last).chain(self.hidden.range(it.first..=it.last))
        };
        disjoint.iter().flat_map(within).map(|item| item.size()).sum()
    }

    /// Encodes all writes after those in `lacking` for the node's own disk.
    #[must_use]
    pub fn save(&self, lacking: &[Id]) -> Vec<u8> {
        self.save_shared(lacking).into_vec()
    }

    /// Encodes like [`Replica::save`], without copying keys and values.
    #[must_use]
    pub fn save_shared(&self, lacking: &[Id]) -> Encoded {
        delta::encode(self, lacking, Format::V2, usize::MAX).expect("there is no limit")
    }

    /// Encodes like [`Replica::save_shared`], as consecutive deltas, so that damage to one of them
    /// leaves the others readable. All but the last have at least `bytes`, and end soon after.
    #[must_use]
    pub fn save_in_chunks(&self, lacking: &[Id], bytes: usize) -> Vec<Encoded> {
        delta::encode(self, lacking, Format::V2, bytes)
            .map_or_else(|| chunks::encode(self, lacking, bytes), |whole| vec![whole])
    }

    fn apply(&mut self, Delta { heads, items, guesses, removed, .. }: Delta) {
        for (last, origin) in heads {
            // A delta continues a writer of this run if it is forged, or if the machine was reverted.
            self.own.retain(|_, writer| *writer != last.writer);
            self.spare.retain(|_, writer| *writer != last.writer);
            self.origins.add(last.writer, origin);
            self.see(last);
        }
        let time = self.clock.time(self.now);
        for item in items {
            self.stamps_refused += u64::from(!self.clock.observe(item.stamp, time));
            self.items.insert(item);
        }
        self.guesses.extend(guesses);
        for interval in removed {
            self.discard(&self.ids(|items| items.range(interval.first..=interval.last)));
            self.removed.insert(interval);
        }
        self.drop_old();
    }
}

/// Time.
impl Replica {
    /// Sets the time, and drops the items that have expired.
    pub fn advance(&mut self, now: Now) {
        self.now = now;
        self.settle_downtime();
        self.drop_old();
        self.report(Change::Expired);
    }

    /// Drops expired items, and hides those whose expiry is only a guess. Above the limit it also
    /// drops messages early, but never entries.
    fn drop_old(&mut self) {
        let now = self.now.instant;
        let is_due = |item: &&Item, bytes: usize, limit: usize| {
            item.expires <= Some(now) || (item.key.is_empty() && bytes > limit)
        };
        while let Some(item) =
            self.items.first_to_expire().filter(|it| is_due(it, self.bytes(), self.limit))
        {
            let item = self.items.remove(item.id).expect("it was just found");
            if item.expires > Some(now) {
                let (last, until) = self.evicted.entry(item.id.writer).or_insert((item.id, None));
                (*last, *until) = (item.id.max(*last), item.expires.max(*until));
            }
            if let Some(guess) = self.guesses.get(&item.id) {
                let expires = Some(guess.latest);
                self.hidden.insert(Arc::new(Item { expires, ..Arc::unwrap_or_clone(item) }));
            } else {
                self.expiries += u64::from(item.expires <= Some(now));
            }
        }
        while let Some(item) = (self.hidden.first_to_expire())
            .filter(|it| is_due(it, self.bytes() + self.hidden.bytes(), self.limit))
        {
            self.expiries += u64::from(item.expires <= Some(now));
            self.discard(&[item.id]);
        }
    }

    /// Returns the time that was set last.
    #[must_use]
    pub const fn now(&self) -> Now {
        self.now
    }

    /// Returns the time at which the next item expires.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Instant> {
        self.items.first_to_expire()?.expires
    }

    /// Returns the number of items whose time has ended for certain. A file must note that, or they
    /// return if the wall clock is set back after a crash.
    #[must_use]
    pub const fn expiries(&self) -> u64 {
        self.expiries
    }

    /// Notes the wall clock of a peer. `peer` is any number that distinguishes it from others.
    pub fn compare_clock(&mut self, peer: u64, wall: u64) {
        let before = self.clock.time(self.now);
        self.clock.compare(peer, Now::new(self.now.instant, wall));
        let time = self.clock.time(self.now);
        if Stamp::at(time).is_ahead_of(before) {
            let shifted = |old: Stamp| Stamp::at(time.min(old.millis() + time - before));
            self.restamp(|old| Some(shifted(old)).filter(|&new| new > old));
        }
        self.correct_stamps();
    }

    /// Returns the milliseconds by which the wall clock is ahead of most peers, or 0 if it is within
    /// [`MAX_DRIFT`](crate::MAX_DRIFT). The number is negative if the clock is behind.
    #[must_use]
    pub fn clock_error(&self) -> i64 {
        self.now.wall.cast_signed() - self.clock.time(self.now).cast_signed()
    }

    /// Returns the number of received stamps that were too far ahead to advance the clock.
    #[must_use]
    pub const fn stamps_refused(&self) -> u64 {
        self.stamps_refused
    }

    /// Returns the last write that repeated an entry with a corrected stamp.
    #[must_use]
    pub const fn restamped(&self) -> Option<Id> {
        self.restamped
    }

    /// Writes the entries again that were stamped by a clock that was ahead.
    fn correct_stamps(&mut self) {
        let time = self.clock.time(self.now);
        if self.clock.set_back(time) {
            self.restamp(|old| old.is_ahead_of(time).then_some(Stamp::at(time)));
        }
    }

    /// Writes each entry again that no peer has received, if `corrected` returns a stamp for it.
    fn restamp(&mut self, corrected: impl Fn(Stamp) -> Option<Stamp>) {
        let Some(&writer) = self.own.get(ENTRIES) else { return };
        // A peer may have removed an entry that it received, and a new write would bring it back.
        let shared = self.shared.filter(|id| id.writer == writer).unwrap_or(writer.at(0));
        for item in self.items.after(shared).cloned().collect::<Vec<_>>() {
            let Some(stamp) = corrected(item.stamp) else { continue };
            let id = self.next_id(ENTRIES);
            self.items.insert(Arc::new(Item { id, stamp, ..Item::clone(&item) }));
            self.retire(vec![item.id], id);
            self.restamped = Some(id);
        }
    }
}

#[cfg(test)]
mod tests;
