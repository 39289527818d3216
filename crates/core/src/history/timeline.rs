use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::SystemTime;

use mingle_proto::{Change, Instant};
use mingle_wire::State;

use crate::history::event::{Event, EventKind, MemberChange};
use crate::history::member::Member;
use crate::history::recent::{History, Recent};
use crate::history::roll::{Entries, Entry, Roll};
use crate::host::Clock;
use crate::queues::fanout::{Covered, Queue, Queued, Topic};
use crate::stats::{Tallies, Tally};

/// The members as this node sees them, the last events, and the subscribers.
///
/// Only the driver writes. One lock covers members and events, so that a snapshot fits exactly
/// between two events.
#[derive(Debug)]
pub(crate) struct Timeline {
    now: RwLock<Now>,
    subscribers: Topic<Event>,
    clock: Clock,
}

#[derive(Debug)]
struct Now {
    /// The number of membership changes so far.
    version: u64,
    members: BTreeSet<ByName>,
    /// The time when each dead or left member of the view was last live. Unlike [`Member::since`], it
    /// does not depend on the wall clock.
    gone_since: BTreeMap<Arc<str>, Instant>,
    /// The members that are not in the view.
    roll: Roll,
    recent: Recent,
    health: u32,
}

/// All members at one version.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Snapshot {
    /// The number of membership changes so far.
    pub version: u64,
    /// The members, ordered by name.
    pub members: Vec<Arc<Member>>,
}

impl Timeline {
    #[expect(clippy::mutable_key_type, reason = "the order depends on names, which never change")]
    pub(crate) fn new(local: Member, clock: Clock) -> Self {
        let members = BTreeSet::from([ByName(Arc::new(local))]);
        let now = Now {
            version: 0,
            members,
            gone_since: BTreeMap::new(),
            roll: Roll::default(),
            recent: Recent::default(),
            health: 0,
        };
        Self { now: RwLock::new(now), subscribers: Topic::new(), clock }
    }

    /// Applies an event to the members, stores it, and sends it to all subscribers.
    pub(crate) fn publish(&self, tallies: &Tallies, at: SystemTime, kind: EventKind) {
        let mut now = self.write();
        let is_hidden = now.is_hidden(&kind);
        now.apply(&kind, &self.clock);
        let version = now.version;
        let event = now.recent.merge(kind, at, version);
        self.subscribers.publish(tallies, event.kind.bytes(), || event.clone());
        if !is_hidden {
            tallies.add(Tally::EventsDropped, now.recent.push(event));
        }
    }

    /// Returns the number of membership changes so far.
    pub(crate) fn version(&self) -> u64 {
        self.read().version
    }

    /// Returns the health score that was published last.
    pub(crate) fn health(&self) -> u32 {
        self.read().health
    }

    pub(crate) fn members(&self) -> Vec<Arc<Member>> {
        self.read().members()
    }

    pub(crate) fn member(&self, name: &str) -> Option<Arc<Member>> {
        self.read().members.get(name.as_bytes()).map(|ByName(member)| Arc::clone(member))
    }

    /// Returns the view, and all members that are not live, whether they are in the view or not.
    pub(crate) fn everybody(&self) -> (Vec<Arc<Member>>, Entries) {
        let (now, time) = (self.read(), self.clock.now());
        let in_view = now.gone_since.iter().filter_map(|(name, since)| {
            let ByName(member) = now.members.get(name.as_bytes())?;
            Some((name, Entry::of(member, time.since(*since))))
        });
        let gone = in_view.chain(now.roll.iter(time));
        (now.members(), gone.map(|(name, entry)| (Arc::clone(name), entry)).collect())
    }

    /// Returns `true` for a member that is dead, or that was removed from the view. A stranger is neither.
    pub(crate) fn has_failed(&self, name: &str) -> bool {
        match self.member(name) {
            Some(member) => member.state == State::Dead,
            None => self.read().roll.get(name, self.clock.now()).is_some(),
        }
    }

    /// Returns a member that has not left, and is not in the view. It may have expired.
    pub(crate) fn absent(&self, name: &str) -> Option<Entry> {
        self.read().roll.get(name, self.clock.now()).filter(|entry| !entry.has_left)
    }

    /// Notes a member, unless it is in the view. Returns `true` if that is news.
    pub(crate) fn enrol(&self, name: &str, entry: Entry) -> bool {
        let mut now = self.write();
        !now.members.contains(name.as_bytes()) && now.roll.merge(name, entry, self.clock.now())
    }

    pub(crate) fn history(&self) -> History {
        self.read().recent.read()
    }

    /// Returns the subscribers to events.
    pub(crate) const fn subscribers(&self) -> &Topic<Event> {
        &self.subscribers
    }

    /// Ends all subscriptions after the events that are still waiting.
    pub(crate) fn close(&self) {
        self.subscribers.close();
    }

    /// Takes a snapshot, and removes the items that it covers from a queue. Also returns the number of
    /// items that the reader has missed by that.
    pub(crate) fn resync<T: Queued + Covered>(
        &self,
        queue: &Queue<T>,
        tallies: &Tallies,
    ) -> (Snapshot, u64) {
        // While this lock is held, nothing is published between the two.
        let now = self.read();
        let (replaced, dropped) = queue.discard(T::is_covered);
        tallies.add(T::MISSED, replaced);
        (Snapshot { version: now.version, members: now.members() }, replaced as u64 + dropped)
    }

    fn read(&self) -> RwLockReadGuard<'_, Now> {
        self.now.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Now> {
        self.now.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Now {
    /// Returns `true` for a change of hidden tags. They are frequent, and would push the failures of
    /// members out of the history.
    fn is_hidden(&self, kind: &EventKind) -> bool {
        let EventKind::Member(MemberChange { change: Change::Renewed, member, .. }) = kind else {
            return false;
        };
        self.members.get(member.name_bytes()).is_some_and(|known| known.0.meta() != member.meta())
    }

    fn apply(&mut self, kind: &EventKind, clock: &Clock) {
        match kind {
            EventKind::Member(MemberChange { change, member, .. }) => {
                self.version += 1;
                if *change == Change::Reaped {
                    self.members.remove(member.name_bytes());
                    let now = clock.now();
                    let since = self.gone_since.remove(member.name()).unwrap_or(now);
                    self.roll.merge(member.name(), Entry::of(member, now.since(since)), now);
                    return;
                }
                if self.members.replace(ByName(Arc::clone(member))).is_none() {
                    self.roll.remove(member.name());
                }
                if member.state.is_live() {
                    self.gone_since.remove(member.name());
                } else {
                    self.gone_since.entry(member.name().into()).or_insert_with(|| clock.now());
                }
            }
            EventKind::Health { score, .. } => self.health = *score,
            _ => {}
        }
    }

    fn members(&self) -> Vec<Arc<Member>> {
        self.members.iter().map(|ByName(member)| Arc::clone(member)).collect()
    }
}

/// A member, ordered by its name.
#[derive(Debug)]
struct ByName(Arc<Member>);

impl Borrow<[u8]> for ByName {
    fn borrow(&self) -> &[u8] {
        self.0.name_bytes()
    }
}

impl Ord for ByName {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.name_bytes().cmp(other.0.name_bytes())
    }
}

impl PartialOrd for ByName {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ByName {
    fn eq(&self, other: &Self) -> bool {
        self.0.name_bytes() == other.0.name_bytes()
    }
}

impl Eq for ByName {}
