//! The members that are not in the view: reaped ones, those from before a restart, and those that only peers know.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_proto::Instant;
use mingle_wire::{Incarnation, State};
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::member::Member;

/// The most members of each [`Class`] to remember.
pub(crate) const MAX_ENTRIES: usize = 10_000;
/// The most ephemeral members to remember after they have expired or left.
const MAX_EXPIRED: usize = 1024;
/// How long an ephemeral member is remembered after it has expired or left.
const EXPIRED_RETENTION: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Debug, Default)]
pub(crate) struct Roll {
    records: BTreeMap<Arc<str>, Record>,
    /// The names of each [`Class`], in the order of eviction.
    queues: [BTreeSet<(Millis, Arc<str>)>; 3],
}

/// Each class has its own limit, so that churn in one class never evicts a member of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// A permanent member that has not left.
    Absent,
    /// A permanent member that has left or was removed.
    Departed,
    Ephemeral,
}

/// The last knowledge about a member. It is sent to peers with postcard, so it cannot grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) address: SocketAddr,
    pub(crate) incarnation: Incarnation,
    /// `true` if it has left or was removed. The entry then keeps peers that missed that from bringing it back.
    pub(crate) has_left: bool,
    /// The grace period of an ephemeral member; `None` for a permanent member.
    pub(crate) grace: Option<Duration>,
    /// How long the member is known to have been gone; zero for a live member.
    pub(crate) downtime: Duration,
}

/// Entries with the names of their members.
pub(crate) type Entries = Vec<(Arc<str>, Entry)>;

/// A time on the node's monotonic clock. It is negative before the node's start.
type Millis = i64;

#[derive(Clone, Copy, Debug)]
struct Record {
    entry: Entry,
    /// The time at which the entry's downtime was current.
    noted: Instant,
}

impl Entry {
    /// Describes a permanent member that has not left, and whose downtime is unknown.
    pub(crate) const fn new(address: SocketAddr, incarnation: Incarnation) -> Self {
        Self { address, incarnation, has_left: false, grace: None, downtime: Duration::ZERO }
    }

    pub(crate) fn of(member: &Member, downtime: Duration) -> Self {
        Self {
            address: member.address(),
            incarnation: member.incarnation,
            has_left: member.state == State::Left,
            grace: member.grace_period(),
            downtime,
        }
    }

    pub(crate) const fn class(&self) -> Class {
        match (self.grace, self.has_left) {
            (Some(_), _) => Class::Ephemeral,
            (None, true) => Class::Departed,
            (None, false) => Class::Absent,
        }
    }

    /// Returns `true` for an ephemeral member that has been dead for its whole grace period.
    pub(crate) fn has_expired(&self) -> bool {
        !self.has_left && self.grace.is_some_and(|grace| self.downtime >= grace)
    }

    /// Returns `true` if commands for all members must wait for this member.
    pub(crate) fn counts(&self) -> bool {
        !self.has_left && !self.has_expired()
    }

    /// Orders entries by the law of beliefs. Older peers describe every member as permanent, so at the
    /// same incarnation an entry with a grace period is the better informed one.
    const fn rank(&self) -> (Incarnation, bool, bool) {
        (self.incarnation, self.has_left, self.grace.is_some())
    }
}

impl Record {
    fn at(self, now: Instant) -> Entry {
        Entry { downtime: self.entry.downtime.saturating_add(now.since(self.noted)), ..self.entry }
    }

    /// Returns the time at which the member disappeared or, if it is ephemeral, stops counting.
    fn end(self) -> Millis {
        let grace = self.entry.grace.filter(|_| !self.entry.has_left).unwrap_or_default();
        let since = millis(self.noted.since(Instant::ORIGIN)) - millis(self.entry.downtime);
        since.saturating_add(millis(grace))
    }

    /// Returns `true` for an ephemeral member that stopped counting at least `time` ago.
    fn has_ended_for(self, time: Duration, now: Instant) -> bool {
        let now = millis(now.since(Instant::ORIGIN));
        self.entry.grace.is_some() && self.end().saturating_add(millis(time)) <= now
    }
}

fn millis(time: Duration) -> Millis {
    Millis::try_from(time.as_millis()).unwrap_or(Millis::MAX)
}

impl Roll {
    pub(crate) fn iter(&self, now: Instant) -> impl Iterator<Item = (&Arc<str>, Entry)> {
        let records = self.records.iter();
        let records = records.filter(move |(_, it)| !it.has_ended_for(EXPIRED_RETENTION, now));
        records.map(move |(name, record)| (name, record.at(now)))
    }

    pub(crate) fn get(&self, name: &str, now: Instant) -> Option<Entry> {
        self.records.get(name).map(|record| record.at(now))
    }

    /// Takes an entry if it is newer, or if its member has been gone for longer. Returns `true` if it was taken.
    pub(crate) fn merge(&mut self, name: &str, entry: Entry, now: Instant) -> bool {
        let order = |entry: Entry| (entry.rank(), entry.downtime);
        if self.get(name, now).map(order) >= Some(order(entry)) {
            return false;
        }
        self.remove(name);
        let (name, record) = (Arc::<str>::from(name), Record { entry, noted: now });
        self.queues[entry.class() as usize].insert((record.end(), Arc::clone(&name)));
        self.records.insert(Arc::clone(&name), record);
        self.evict(entry.class(), now);
        self.records.contains_key(&name)
    }

    fn evict(&mut self, class: Class, now: Instant) {
        let queue = &mut self.queues[class as usize];
        while let Some((_, name)) = queue.first() {
            let retention =
                if queue.len() > MAX_EXPIRED { Duration::ZERO } else { EXPIRED_RETENTION };
            let is_obsolete = self.records[name].has_ended_for(retention, now);
            if !is_obsolete && queue.len() <= MAX_ENTRIES {
                return;
            }
            if !is_obsolete && class != Class::Departed {
                warn!(
                    target: "mingle::history::roll",
                    member = &**name,
                    "too many members are absent, so this one no longer counts; remove those that are gone with force-leave"
                );
            }
            self.records.remove(name);
            queue.pop_first();
        }
    }

    pub(crate) fn remove(&mut self, name: &str) {
        if let Some((name, record)) = self.records.remove_entry(name) {
            self.queues[record.entry.class() as usize].remove(&(record.end(), name));
        }
        if self.records.is_empty() {
            // After a restart it has had all members.
            *self = Self::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant::ORIGIN;
    const GRACE: Duration = Duration::from_secs(60);

    fn entry(incarnation: u32, has_left: bool) -> Entry {
        let incarnation = Incarnation::new(incarnation).unwrap();
        Entry { has_left, ..Entry::new(([10, 0, 0, 1], 1).into(), incarnation) }
    }

    fn ephemeral(downtime: Duration) -> Entry {
        Entry { grace: Some(GRACE), downtime, ..entry(1, false) }
    }

    #[test]
    fn only_a_later_run_brings_back_a_member_that_has_left() {
        let mut roll = Roll::default();
        let merged = [(5, false), (4, true), (5, true), (5, false), (6, false)]
            .map(|(number, has_left)| roll.merge("a", entry(number, has_left), START));
        assert_eq!(merged, [true, false, true, false, true]);
    }

    #[test]
    fn members_that_leave_do_not_push_out_an_absent_one() {
        let mut roll = Roll::default();
        roll.merge("absent", entry(1, false), START);
        for number in 0..2 * MAX_ENTRIES {
            roll.merge(&number.to_string(), entry(1, true), START);
        }
        assert_eq!(roll.get("absent", START), Some(entry(1, false)));
        assert_eq!(roll.iter(START).count(), MAX_ENTRIES + 1);
    }

    #[test]
    fn ephemeral_churn_is_bounded_and_evicts_no_member_that_matters() {
        let mut roll = Roll::default();
        roll.merge("absent", entry(1, false), START);
        roll.merge("departed", entry(1, true), START);
        roll.merge("in-grace", ephemeral(Duration::ZERO), START);
        for number in 0..2 * MAX_ENTRIES {
            let entry = Entry { has_left: number % 2 == 0, ..ephemeral(GRACE) };
            roll.merge(&number.to_string(), entry, START);
        }
        assert_eq!(roll.records.len(), MAX_EXPIRED + 2);
        for name in ["absent", "departed", "in-grace"] {
            assert!(roll.get(name, START).is_some(), "{name}");
        }
        for number in 0..2 * MAX_ENTRIES {
            roll.merge(&format!("new-{number}"), ephemeral(Duration::ZERO), START);
        }
        assert_eq!(roll.records.len(), MAX_ENTRIES + 2);
        let next_day = START + GRACE + EXPIRED_RETENTION;
        let names: Vec<_> = roll.iter(next_day).map(|(name, _)| &**name).collect();
        assert_eq!(names, ["absent", "departed"]);
    }

    #[test]
    fn peers_can_shorten_a_grace_period_but_never_restart_it() {
        let mut roll = Roll::default();
        roll.merge("a", ephemeral(Duration::ZERO), START);
        roll.merge("a", ephemeral(GRACE / 2), START);
        let end = START + GRACE / 2;
        assert!(roll.get("a", START + GRACE / 3).unwrap().counts());
        assert!(!roll.merge("a", ephemeral(Duration::ZERO), end));
        assert!(!roll.merge("a", entry(1, false), end), "an older peer calls it permanent");
        assert!(roll.get("a", end).unwrap().has_expired());
    }
}
