//! Remembers every write and delivery, and checks the promises of replicas.
//!
//! It keeps a tombstone for each removal, which the replicas do not.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mingle_proto::Instant;
use mingle_reconcile::{Change, Id, Item, Replica, Writer};
use mingle_rumor::Delivery;

use crate::swarm::Trouble;

pub(super) const KEYS: [&str; 4] = ["a/1", "a/2", "b/1", "b/2"];
/// The longest time that an entry can be in transit, which does not count as its time to live.
const LONGEST_WAY: std::time::Duration = std::time::Duration::from_secs(8);

#[derive(Default)]
pub(super) struct Ledger {
    /// The value of each entry is its index here.
    puts: Vec<Put>,
    /// Each message, with the time until which it must be delivered.
    messages: BTreeMap<Id, Instant>,
    hosts: BTreeMap<usize, Application>,
    /// `true` once a wall clock was wrong. A restart can then end a time to live early.
    pub(super) has_wrong_clocks: bool,
}

struct Put {
    id: Id,
    key: &'static str,
    at: Instant,
    expires: Option<Instant>,
    /// The writes that replaced or removed it.
    tombstones: Vec<Id>,
    is_reported_lost: bool,
}

/// Everything that the program on one host has observed.
#[derive(Default)]
struct Application {
    /// The entries, as the reported changes describe them.
    watched: BTreeMap<Arc<str>, Id>,
    delivered: BTreeSet<Id>,
    /// The last number that was delivered or reported as a gap, by writer.
    positions: BTreeMap<Writer, u64>,
    /// The number of live messages that gaps may still cover because of crashes.
    excused: usize,
}

pub(super) fn ensure(holds: bool, checker: &str, what: impl Fn() -> String) -> Result<(), Trouble> {
    if holds { Ok(()) } else { Err(Trouble { checker: checker.to_owned(), what: what() }) }
}

fn index_of(item: &Item) -> usize {
    item.value[0].into()
}

impl Ledger {
    pub(super) fn next_value(&self) -> u8 {
        u8::try_from(self.puts.len()).expect("a world has few writes")
    }

    pub(super) fn put(&mut self, replica: &Replica, id: Id, key: &'static str) {
        self.removed(replica, id, key);
        let (at, expires) = (replica.now().instant, replica.get(key).and_then(|it| it.expires));
        self.puts.push(Put { id, key, at, expires, tombstones: vec![], is_reported_lost: false });
    }

    pub(super) fn removed(&mut self, replica: &Replica, id: Id, prefix: &str) {
        for index in 0..self.puts.len() {
            let put = &self.puts[index];
            // A value that has expired here cannot be removed here. It expires on each other host.
            let exists = self.is_surely_alive(put, replica.now().instant);
            if exists && put.key.starts_with(prefix) && replica.seen().contains(put.id) {
                self.puts[index].tombstones.push(id);
            }
        }
    }

    fn is_surely_alive(&self, put: &Put, now: Instant) -> bool {
        put.expires.is_none_or(|at| self.is_surely_before(now, at))
    }

    pub(super) fn published(&mut self, id: Id, until: Instant) {
        self.messages.insert(id, until);
    }

    /// Begins a new life of a host that has no disk.
    pub(super) fn forget(&mut self, host: usize) {
        self.hosts.remove(&host);
    }

    pub(super) fn restarted(&mut self, host: usize, replica: &Replica) {
        let application = self.hosts.entry(host).or_default();
        application.watched = replica.list("").map(|it| (Arc::clone(&it.key), it.id)).collect();
        application.excused += 1;
    }

    /// Checks the entries of a host against the writes that it has seen.
    pub(super) fn check(&mut self, host: usize, replica: &mut Replica) -> Result<(), Trouble> {
        let watched = &mut self.hosts.entry(host).or_default().watched;
        for change in replica.take_changes() {
            match change {
                Change::Put(item) => _ = watched.insert(Arc::clone(&item.key), item.id),
                Change::Lost { ours, .. } => self.puts[index_of(&ours)].is_reported_lost = true,
                gone => _ = watched.remove(&gone.item().key),
            }
        }
        let is_same = replica.list("").map(|item| &item.id).eq(watched.values());
        ensure(is_same, "watch", || format!("n{host} did not report a change"))?;
        KEYS.iter().try_for_each(|key| self.check_key(host, replica, key))
    }

    fn check_key(&self, host: usize, replica: &Replica, key: &str) -> Result<(), Trouble> {
        let seen = |&id: &Id| replica.seen().contains(id);
        let is_current = |put: &Put| seen(&put.id) && !put.tombstones.iter().any(seen);
        let shown = replica.get(key).map(|item| &self.puts[index_of(item)]);
        ensure(shown.is_none_or(is_current), "resurrection", || {
            format!("n{host} has a value of {key} that was replaced or removed")
        })?;
        let now = replica.now().instant;
        let is_overdue = |at| self.is_surely_before(at + LONGEST_WAY, now);
        ensure(!shown.and_then(|put| put.expires).is_some_and(is_overdue), "expiry", || {
            format!("n{host} has a value of {key} that has expired")
        })?;
        let must_stay = |put: &&Put| !put.is_reported_lost && self.is_surely_alive(put, now);
        let current = self.puts.iter().filter(|put| put.key == key && is_current(put));
        let Some(latest) = current.rev().find(must_stay) else { return Ok(()) };
        let may_win =
            |shown: &Put| self.has_wrong_clocks || !self.is_surely_before(shown.at, latest.at);
        ensure(shown.is_some_and(may_win), "loss", || {
            format!("n{host} lacks the write {} of {key}", latest.id)
        })
    }

    /// Compares two times, allowing for the rounding of wall clocks.
    fn is_surely_before(&self, one: Instant, other: Instant) -> bool {
        !self.has_wrong_clocks && other.since(one).as_millis() > 10
    }

    pub(super) fn delivered(
        &mut self,
        host: usize,
        now: Instant,
        &Delivery { id, ref message, .. }: &Delivery,
    ) -> Result<(), Trouble> {
        let before = id.number - message.as_ref().err().unwrap_or(&1);
        let position = self.position(host, id.writer);
        ensure(before <= position, "silence", || format!("n{host} skipped messages before {id}"))?;
        let is_live = |n: &u64| self.is_surely_before(now, self.messages[&id.writer.at(*n)]);
        let live = (position + 1..=id.number).filter(is_live).count();
        let application = self.hosts.entry(host).or_default();
        application.positions.insert(id.writer, id.number.max(position));
        if message.is_err() {
            let is_excused = live <= application.excused;
            application.excused = application.excused.saturating_sub(live);
            return ensure(is_excused, "gaps", || format!("n{host} lost messages up to {id}"));
        }
        let is_next = application.delivered.range(id..id.writer.at(u64::MAX)).next().is_none();
        application.delivered.insert(id);
        ensure(is_next, "delivery", || format!("n{host} delivered {id} again, or out of order"))
    }

    fn position(&self, host: usize, writer: Writer) -> u64 {
        self.hosts.get(&host).and_then(|it| it.positions.get(&writer)).copied().unwrap_or(0)
    }

    /// Returns `true` if a host has delivered or reported each message that it has seen.
    pub(super) fn has_delivered_all(&self, host: usize, replica: &Replica) -> bool {
        let mut seen = self.messages.keys().filter(|&&id| replica.seen().contains(id));
        seen.all(|id| id.number <= self.position(host, id.writer))
    }
}
