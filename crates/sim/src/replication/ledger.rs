//! Remembers every write and delivery, and checks the promises of replicas.
//!
//! It keeps a tombstone for each removal, which the replicas do not.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mingle_proto::Instant;
use mingle_reconcile::{Change, Id, Item, Replica, Writer};
use mingle_rumor::Delivery;

use super::life::{Clocks, Life, ROUNDING};
use crate::swarm::Trouble;

pub(super) const KEYS: [&str; 4] = ["a/1", "a/2", "b/1", "b/2"];

#[derive(Default)]
pub(super) struct Ledger {
    /// The value of each entry is its index here.
    puts: Vec<Put>,
    messages: BTreeMap<Id, Life>,
    hosts: BTreeMap<usize, Application>,
    pub(super) clocks: Clocks,
}

struct Put {
    id: Id,
    key: &'static str,
    at: Instant,
    life: Life,
    /// The writes that replaced or removed it.
    tombstones: Vec<Id>,
    /// `true` if it has met a concurrent write on some host, and lost.
    has_lost: bool,
}

/// Everything that the program on one host has observed.
#[derive(Default)]
struct Application {
    /// The entries, as the reported changes describe them.
    watched: BTreeMap<Arc<str>, Id>,
    /// The values that have lost here, each with `true` once the host has had nothing left to save.
    losers: BTreeMap<usize, bool>,
    /// The values that the replica had at the last check, if some of them were hidden.
    with_hidden: Vec<Arc<Item>>,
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

/// Returns the values of all keys, including those that have lost.
fn values(replica: &Replica) -> impl Iterator<Item = &Arc<Item>> {
    let items = replica.seen().since(0).flat_map(|(_, last)| replica.after(last.writer.at(0)));
    items.filter(|item| !item.key.is_empty())
}

fn lives<'a>(
    puts: &'a mut [Put],
    messages: &'a mut BTreeMap<Id, Life>,
) -> impl Iterator<Item = (Id, &'a mut Life)> {
    let messages = messages.iter_mut().map(|(&id, life)| (id, life));
    puts.iter_mut().map(|put| (put.id, &mut put.life)).chain(messages)
}

impl Ledger {
    pub(super) fn next_value(&self) -> u8 {
        u8::try_from(self.puts.len()).expect("a world has few writes")
    }

    pub(super) fn put(&mut self, replica: &Replica, id: Id, key: &'static str) {
        self.removed(replica, id, key);
        let (at, expires) = (replica.now().instant, replica.get(key).and_then(|it| it.expires));
        let life = Life::until(expires);
        self.puts.push(Put { id, key, at, life, tombstones: vec![], has_lost: false });
    }

    pub(super) fn removed(&mut self, replica: &Replica, id: Id, prefix: &str) {
        for put in &mut self.puts {
            // A value that has expired here cannot be removed here. It expires on each other host.
            let exists = put.life.is_running(replica.now().instant);
            if exists && put.key.starts_with(prefix) && replica.seen().contains(put.id) {
                put.tombstones.push(id);
            }
        }
    }

    pub(super) fn published(&mut self, id: Id, until: Instant) {
        self.messages.insert(id, Life::until(Some(until)));
    }

    /// Begins a new life of a host that has no disk.
    pub(super) fn forget(&mut self, host: usize) {
        self.hosts.remove(&host);
        lives(&mut self.puts, &mut self.messages).for_each(|(_, life)| life.forgotten_by(host));
    }

    pub(super) fn restarted(&mut self, host: usize, replica: &Replica) {
        for (id, life) in lives(&mut self.puts, &mut self.messages) {
            if replica.seen().contains(id) {
                life.restored_by(host, &self.clocks);
            } else {
                life.forgotten_by(host);
            }
        }
        let application = self.hosts.entry(host).or_default();
        application.watched = replica.list("").map(|it| (Arc::clone(&it.key), it.id)).collect();
        application.losers.retain(|_, is_saved| *is_saved);
        application.with_hidden.clear();
        application.excused += 1;
    }

    /// Notes that a host has nothing left to save, so that no crash lets it forget a conflict or an
    /// expiry.
    pub(super) fn saved(&mut self, host: usize, now: Instant) {
        self.puts.iter_mut().for_each(|put| put.life.saved_by(host, now));
        self.hosts.entry(host).or_default().losers.values_mut().for_each(|it| *it = true);
    }

    /// Checks the entries of a host against the writes that it has seen.
    pub(super) fn check(&mut self, host: usize, replica: &mut Replica) -> Result<(), Trouble> {
        let mut conflicts = Vec::new();
        let watched = &mut self.hosts.entry(host).or_default().watched;
        for change in replica.take_changes() {
            match change {
                Change::Put(item) => _ = watched.insert(Arc::clone(&item.key), item.id),
                Change::Lost { ours, winner } => conflicts.push((ours, winner)),
                gone => _ = watched.remove(&gone.item().key),
            }
        }
        let is_same = replica.list("").map(|item| &item.id).eq(watched.values());
        ensure(is_same, "watch", || format!("n{host} did not report a change"))?;
        let all = lives(&mut self.puts, &mut self.messages);
        all.filter(|(id, _)| replica.seen().contains(*id)).for_each(|(_, life)| life.seen_by(host));
        conflicts.extend(values(replica).filter_map(|value| {
            let winner = replica.get(&value.key).filter(|winner| winner.id != value.id)?;
            Some((Arc::clone(value), Arc::clone(winner)))
        }));
        conflicts.iter().try_for_each(|(loser, winner)| self.lost(host, loser, winner))?;
        self.note_brief_conflicts(host, replica);
        KEYS.iter().try_for_each(|key| self.check_key(host, replica, key))
    }

    fn lost(&mut self, host: usize, loser: &Item, winner: &Item) -> Result<(), Trouble> {
        self.hosts.entry(host).or_default().losers.entry(index_of(loser)).or_default();
        self.puts[index_of(loser)].has_lost = true;
        // Each of both stamps can be as wrong as the clocks.
        let lead = self.puts[index_of(loser)].at.since(self.puts[index_of(winner)].at);
        ensure(lead <= 2 * self.clocks.spread() + ROUNDING, "order", || {
            format!("on n{host}, {} has won against the later write {}", winner.id, loser.id)
        })
    }

    /// Notes conflicts that can begin and end within one step, in which a hidden value returns.
    fn note_brief_conflicts(&mut self, host: usize, replica: &Replica) {
        let with_hidden = &mut self.hosts.entry(host).or_default().with_hidden;
        let before = std::mem::take(with_hidden);
        let has_won = |it: &Item, other: &Item| (it.stamp, it.id) > (other.stamp, other.id);
        for loser in &before {
            let is_gone = values(replica).chain(replica.hidden()).all(|it| it.id != loser.id);
            let is_beaten = before.iter().any(|it| it.key == loser.key && has_won(it, loser));
            self.puts[index_of(loser)].has_lost |= is_gone && is_beaten;
        }
        with_hidden.extend(replica.hidden().filter(|it| !it.key.is_empty()).cloned());
        if !with_hidden.is_empty() {
            with_hidden.extend(values(replica).cloned());
        }
    }

    fn check_key(&self, host: usize, replica: &Replica, key: &str) -> Result<(), Trouble> {
        let (now, clocks) = (replica.now().instant, &self.clocks);
        let seen = |&id: &Id| replica.seen().contains(id);
        let is_current = |put: &Put| seen(&put.id) && !put.tombstones.iter().any(seen);
        let shown = replica.get(key).map(|item| index_of(item));
        if let Some(shown) = shown {
            let put = &self.puts[shown];
            ensure(is_current(put), "resurrection", || {
                format!("n{host} has a value of {key} that was replaced or removed")
            })?;
            ensure(!self.hosts[&host].losers.contains_key(&shown), "loser", || {
                format!("n{host} has a value of {key} that had lost there")
            })?;
            ensure(!put.life.must_hide(host, now, clocks), "expiry", || {
                format!("n{host} has a value of {key} that has expired")
            })?;
        }
        for (index, put) in self.puts.iter().enumerate() {
            if put.key != key || put.has_lost || !put.life.is_running(now) || !is_current(put) {
                continue;
            }
            let is_hidden = || replica.hidden().any(|it| &*it.key == key && index_of(it) == index);
            let stays =
                shown == Some(index) || (!put.life.must_show(host, now, clocks) && is_hidden());
            ensure(stays, "loss", || format!("n{host} lacks the write {} of {key}", put.id))?;
        }
        Ok(())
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
        let is_live = |n: &u64| self.messages[&id.writer.at(*n)].must_show(host, now, &self.clocks);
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
