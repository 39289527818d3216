//! The state machine, which connects the other parts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::announcement::Announcement;
use crate::definitions::{Definitions, List, MAX_COST};
use crate::fetches::{Fetch, Fetches, MAX_HASHES};
use crate::index::Index;
use crate::isolation::{CutOff, Isolation};
use crate::offer::{Announcer, Offer};
use crate::record::{Member, Presence, Record, Shown};
use crate::{Checks, Doubt, Hash, Instance, Instances, Status};

/// All instances as one node sees them.
///
/// After each batch of inputs, and at the time of [`Catalogue::poll_timeout`], call
/// [`Catalogue::poll_output`] until it returns `None`.
#[derive(Debug)]
pub struct Catalogue {
    local: Arc<str>,
    /// In boxes, because about half of the places in a tree are empty.
    members: BTreeMap<Arc<str>, Box<Record>>,
    /// The lists of the members that have left, which most will announce again after a restart.
    parted: BTreeMap<Arc<str>, Hash>,
    /// The number of members that answer, this node included.
    answering: usize,
    /// The times at which the doubt about a member may change.
    deadlines: BTreeSet<(Duration, Arc<str>)>,
    definitions: Definitions,
    fetches: Fetches,
    announcer: Announcer,
    isolation: Isolation,
    index: Index,
    counters: Counters,
}

/// Something that the driver must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Set the local member's tag and broadcast it, or remove it. If that fails, call
    /// [`Catalogue::announce_again`].
    Announce(Option<String>),
    /// Ask a member for [`Catalogue::definitions`].
    Fetch(Fetch),
}

/// The state of a catalogue, and the numbers of what has happened to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// The different lists of services that are stored.
    pub definitions: usize,
    /// The approximate memory that those lists take, in bytes.
    pub bytes: usize,
    /// The number of bytes from which no further list is stored.
    pub limit: usize,
    /// The lists that live members announce, and that have not arrived.
    pub missing: usize,
    /// Those of them for which at least two requests have failed.
    pub overdue: usize,
    /// The requests for definitions.
    pub fetches: u64,
    /// Those that did not bring the list that their member should have had.
    pub fetches_failed: u64,
    /// The tags and definitions of peers that were invalid, or for which there was no room.
    pub refused: u64,
    /// The changes of the local member's tag.
    pub announcements: u64,
}

/// The most bytes in an answer.
const MAX_ANSWER: usize = 1 << 20;

impl Catalogue {
    /// Starts with the local member alone. Versions begin at `version`, which also varies the choice
    /// of peers. Take it from the clock, so that clients notice a restart.
    #[must_use]
    pub fn new(local: &str, ip: IpAddr, version: u64) -> Self {
        let local = Arc::<str>::from(local);
        let record = Box::new(Record::new(ip, Presence::Alive, Duration::ZERO));
        Self {
            members: BTreeMap::from([(Arc::clone(&local), record)]),
            local,
            parted: BTreeMap::new(),
            answering: 1,
            deadlines: BTreeSet::new(),
            definitions: Definitions::default(),
            fetches: Fetches::default(),
            announcer: Announcer::default(),
            isolation: Isolation::default(),
            index: Index::new(version),
            counters: Counters::default(),
        }
    }

    /// Replaces the services of the local member. This catalogue lists them at once.
    pub fn offer(&mut self, now: Duration, offer: Offer) {
        let (local, announced) = (Arc::clone(&self.local), offer.announcement());
        self.with_list(now, &offer.list, |this| {
            this.change(now, &local, |record| record.announce(now, announced));
        });
        self.announcer.offer(offer);
    }

    /// Repeats the last [`Output::Announce`] when the rate allows it.
    pub fn announce_again(&mut self) {
        self.announcer.repeat();
    }

    /// Takes the present state of a member. The tag of the local one is ignored.
    pub fn handle_member(&mut self, now: Duration, member: Member<'_>) {
        let Member { name, ip, presence, tag, tags } = member;
        let name = self.members.get_key_value(name).map_or_else(|| name.into(), |it| it.0.clone());
        let announced = tag.map(Announcement::parse);
        self.counters.refused += u64::from(announced == Some(None));
        let before = self.members.entry(Arc::clone(&name)).or_insert_with(|| {
            self.answering += usize::from(presence.answers());
            Box::new(Record::new(ip, presence, now))
        });
        let was_dead = !before.presence.is_live()
            && !self.isolation.excuses(&name)
            && !before.is_restarting(now);
        if presence.answers() {
            self.isolation.forget(&name);
        } else if before.presence.answers() {
            self.isolation.fall_silent(&name, self.answering.saturating_sub(1), now);
        }
        if !presence.is_live() {
            self.isolation.note_death(&name);
        }
        self.answering -= usize::from(before.presence.answers());
        self.answering += usize::from(presence.answers());
        let is_local = name == self.local;
        self.change(now, &name, |record| {
            if record.presence != presence {
                (record.presence, record.since) = (presence, now);
            }
            // These statuses are only shown until other definitions arrive, and are those of a dead process.
            if let Some(shown) = record.shown.as_mut().filter(|_| was_dead) {
                shown.statuses.fill(Status::Critical);
            }
            if presence.answers() {
                record.is_leaving = presence == Presence::Leaving;
            }
            (record.ip, record.tags) = (ip, (is_local || tag.is_some()).then(|| Arc::new(tags)));
            if let Some(restart) = &mut record.restart {
                restart.has_left = false;
            }
            if !is_local {
                record.announce(now, announced.flatten());
            }
        });
        self.parted.remove(&name).into_iter().for_each(|hash| self.definitions.release(hash));
    }

    /// Notes that `source` has passed on the last change of a member. It is asked first for the definitions.
    pub fn handle_source(&mut self, name: &str, source: &str) {
        let missing = self.members.get(name).and_then(|record| record.missing());
        let source =
            self.members.get_key_value(source).filter(|it| can_ask(&self.local, it.0, it.1));
        if let Some((hash, (source, _))) = missing.zip(source) {
            self.fetches.note_source(hash, source);
        }
    }

    /// Removes the instances of a member that has left. Its definitions stay until it returns, or until
    /// [`Catalogue::remove_member`], so that a restart causes no requests.
    ///
    /// If the member has [announced a restart](Offer::with_restart), its instances stay until the deadline.
    pub fn handle_goodbye(&mut self, now: Duration, name: &str) {
        let Some((name, record)) = self.members.get_key_value(name) else { return };
        let (name, list) = (Arc::clone(name), record.shown.as_ref().map(|it| Arc::clone(&it.list)));
        if record.is_restarting(now) && name != self.local {
            self.answering -= usize::from(record.presence.answers());
            self.isolation.forget(&name);
            return self.change(now, &name, |record| {
                record.presence = Presence::Ended;
                record.restart.iter_mut().for_each(|restart| restart.has_left = true);
            });
        }
        self.remove_member(now, &name);
        if let Some(list) = list.filter(|_| name != self.local) {
            self.definitions.hold(&list);
            self.parted.insert(name, list.hash);
        }
    }

    /// Removes a member that has left or is forgotten, with its instances. The local one stays as
    /// leaving.
    pub fn remove_member(&mut self, now: Duration, name: &str) {
        self.parted.remove(name).into_iter().for_each(|hash| self.definitions.release(hash));
        let Some((name, record)) = self.members.get_key_value(name) else { return };
        let (name, ip) = (Arc::clone(name), record.ip);
        let presence = if name == self.local { Presence::Leaving } else { Presence::Ended };
        self.handle_member(now, Member::new(&name, ip, presence, None));
        if name != self.local {
            self.isolation.forget(&name);
            self.change(now, &name, |_| {});
            let record = self.members.remove(&name).expect("it was there");
            record.deadlines().for_each(|at| _ = self.deadlines.remove(&(at, Arc::clone(&name))));
        }
    }

    /// Returns the names of all members that it knows.
    pub fn members(&self) -> impl Iterator<Item = &Arc<str>> {
        self.members.keys().chain(self.parted.keys())
    }

    /// Notes that a probe of this node has failed. `unanswered` counts its target and the helpers that
    /// did not respond either, and is 0 if any member has responded. Otherwise, members that fall silent
    /// from now on keep their last status, until [`Catalogue::handle_contact`].
    pub const fn handle_failed_probe(&mut self, unanswered: u32) {
        self.isolation.set_isolated(unanswered > 0);
    }

    /// Notes that a member has responded to this node.
    pub const fn handle_contact(&mut self) {
        self.isolation.set_isolated(false);
    }

    /// Takes the node's health score. A higher score lowers the rate of requests, which could
    /// otherwise sustain an overload in a large cluster.
    pub fn handle_health(&mut self, score: u32) {
        self.fetches.set_health(score, self.answering);
    }

    /// Returns `true` if [`Catalogue::handle_contact`] would have an effect.
    #[must_use]
    pub const fn awaits_contact(&self) -> bool {
        self.isolation.is_isolated()
    }

    /// Answers the [`Fetch`] of a peer with those of its lists that are here.
    #[must_use]
    pub fn definitions(&self, hashes: &[Hash]) -> Vec<Vec<u8>> {
        let announced = self.announcer.announced().map(|offer| &offer.list);
        let find = |&hash| self.definitions.get(hash).or(announced.filter(|it| it.hash == hash));
        let mut bytes = 0;
        let lists = hashes.iter().take(MAX_HASHES).filter_map(find);
        let fitting = lists.take_while(|list| {
            bytes += list.bytes.len();
            bytes <= MAX_ANSWER
        });
        fitting.map(|list| list.bytes.to_vec()).collect()
    }

    /// Returns `true` if none of these lists is here, but one is on its way. The peer that asks for them
    /// is best served by a later answer.
    #[must_use]
    pub fn awaits(&self, hashes: &[Hash]) -> bool {
        let hashes = || hashes.iter().take(MAX_HASHES).copied();
        // A node that waits for its own rate would make the peer's request slow, and so lower that one's too.
        self.fetches.is_asking()
            && hashes().any(|hash| self.fetches.wants(hash))
            && hashes().all(|hash| self.definitions.get(hash).is_none())
    }

    /// Ends a [`Fetch`] with its answer, which is empty after a failure.
    pub fn handle_definitions(&mut self, now: Duration, fetch: &Fetch, answer: Vec<Vec<u8>>) {
        for list in answer.into_iter().take(MAX_HASHES).map(List::decode) {
            if fetch.hashes.contains(&list.hash) && !self.definitions.is_full() {
                self.counters.refused += u64::from(list.services.contains(&None));
                self.with_list(now, &Arc::new(list), |_| {});
            } else {
                self.counters.refused += 1;
            }
        }
        self.counters.fetches_failed += u64::from(self.fetches.end(now, fetch));
    }

    /// Applies the time, and returns the next thing to do.
    pub fn poll_output(&mut self, now: Duration) -> Option<Output> {
        let mut names = self.isolation.update(now);
        while self.deadlines.first().is_some_and(|&(at, _)| at <= now) {
            names.extend(self.deadlines.pop_first().map(|(_, name)| name));
        }
        for name in names {
            if self.members.get(&name).is_some_and(|it| it.has_left() && !it.is_restarting(now)) {
                self.handle_goodbye(now, &name);
            } else {
                self.change(now, &name, |_| {});
            }
        }
        if let Some(offer) = self.announcer.poll(now) {
            self.counters.announcements += 1;
            return Some(Output::Announce(offer.tag()));
        }
        self.fetch(now).map(Output::Fetch)
    }

    /// Returns the next time at which something happens without an input.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Duration> {
        let member = self.deadlines.first().map(|&(at, _)| at);
        [member, self.isolation.due(), self.announcer.due(), self.fetches.due()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Returns the services whose instances have changed since the last call.
    pub fn take_changed(&mut self) -> BTreeSet<Arc<str>> {
        self.index.take_changed()
    }

    /// Returns the instances of the service with this name in lower case, except those with a host name.
    #[must_use]
    pub fn instances(&self, name: &str) -> &Instances {
        self.index.get(name).with_ip()
    }

    /// Returns all services that have such instances, ordered by name.
    pub fn services(&self) -> impl Iterator<Item = (&Arc<str>, &Instances)> {
        let all = self.index.iter().map(|(name, entry)| (name, entry.with_ip()));
        all.filter(|(_, instances)| !instances.is_empty())
    }

    /// Returns all instances of the service with this name in lower case.
    #[must_use]
    pub fn instances_with_hosts(&self, name: &str) -> &Instances {
        &self.index.get(name).all
    }

    /// Returns all services that have any instances, ordered by name.
    pub fn services_with_hosts(&self) -> impl Iterator<Item = (&Arc<str>, &Instances)> {
        self.index.iter().map(|(name, entry)| (name, &entry.all))
    }

    /// Returns the checks that a member lists.
    #[must_use]
    pub fn checks(&self, member: &str) -> Option<&Checks> {
        self.members.get(member)?.checks()
    }

    /// Returns the version of the last change of any service or check.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.index.version()
    }

    /// Returns the version at which an instance last came or went, or changed its tags or its
    /// member's. Statuses do not count.
    #[must_use]
    pub const fn tags_version(&self) -> u64 {
        self.index.tags_version
    }

    /// Returns `true` while a change of the local member's services waits for its turn.
    #[must_use]
    pub fn is_announcing(&self) -> bool {
        self.announcer.due().is_some()
    }

    /// Returns `true` from a member's announcement of a restart until its return or its deadline.
    #[must_use]
    pub fn is_restarting(&self, now: Duration, member: &str) -> bool {
        self.members.get(member).is_some_and(|record| record.is_restarting(now))
    }

    /// Returns the state of being cut off, if this node is.
    #[must_use]
    pub fn cut_off(&self, now: Duration) -> Option<CutOff> {
        self.isolation.cut_off(now)
    }

    /// Returns the counters.
    #[must_use]
    pub fn counters(&self) -> Counters {
        Counters {
            definitions: self.definitions.len(),
            bytes: self.definitions.cost(),
            limit: MAX_COST,
            missing: self.fetches.len(),
            overdue: self.fetches.overdue(),
            ..self.counters
        }
    }

    /// Returns the member whose definitions take the most memory.
    #[must_use]
    pub fn largest_member(&self) -> Option<&Arc<str>> {
        let costs = self.members.iter();
        let costs = costs.filter_map(|(name, it)| Some((it.shown.as_ref()?.list.cost(), name)));
        costs.max().map(|(_, name)| name)
    }

    fn fetch(&mut self, now: Duration) -> Option<Fetch> {
        self.fetches.due().filter(|&due| due <= now)?;
        let seed = postcard::to_vec(&(&self.local, self.version(), self.counters.fetches));
        let random = usize::try_from(Hash::of(&seed.unwrap_or_default()).0 >> 32).unwrap_or(0);
        let fetch = self.fetches.poll(now, random, self.answering, |owners| {
            let others = self.members.iter().filter(|(name, record)| {
                can_ask(&self.local, name, record) && !owners.contains(*name)
            });
            let (name, _) = others.clone().nth(random.checked_rem(others.count())?)?;
            Some(Arc::clone(name))
        })?;
        self.counters.fetches += 1;
        Some(fetch)
    }

    /// Makes a list known to the members that wait for it, and to a change. It stays if one uses it.
    fn with_list(&mut self, now: Duration, list: &Arc<List>, change: impl FnOnce(&mut Self)) {
        self.definitions.hold(list);
        change(self);
        for name in self.fetches.arrive(list.hash) {
            self.change(now, &name, |_| {});
        }
        self.definitions.release(list.hash);
    }

    /// Changes the record of a member, and then everything that follows from it.
    fn change(&mut self, now: Duration, name: &Arc<str>, change: impl FnOnce(&mut Record)) {
        let Some(record) = self.members.get_mut(name) else { return };
        record.deadlines().for_each(|at| _ = self.deadlines.remove(&(at, Arc::clone(name))));
        let old = record.shown.as_ref().map(|it| Arc::clone(&it.list));
        let (was_missing, old_checks) = (record.missing(), record.checks().cloned());
        change(record);
        record.update_restart(now);
        let shown = record.announced.as_ref().map(|announced| {
            self.definitions.get(announced.hash).map(|list| Shown::new(list, announced))
        });
        if let Some(None) = shown {
            record.behind_since.get_or_insert(now);
        } else {
            (record.shown, record.behind_since) = (shown.flatten(), None);
            record.shown.iter().for_each(|shown| self.definitions.hold(&shown.list));
            old.iter().for_each(|list| self.definitions.release(list.hash));
        }
        if record.checks() != old_checks.as_ref() {
            self.index.note_change();
        }
        if record.missing() != was_missing {
            was_missing.into_iter().for_each(|hash| self.fetches.forget(hash, name));
            record.missing().into_iter().for_each(|hash| self.fetches.want(now, hash, name));
        }
        // Only `poll_output` removes a member whose restart is over, so it must still learn of that.
        let is_over = record.has_left() && !record.is_restarting(now);
        let later = record.deadlines().filter(|&at| at > now || is_over);
        self.deadlines.extend(later.map(|at| (at, Arc::clone(name))));
        let doubt = record.doubt(now, self.isolation.excuses(name));
        let has_failed = matches!(doubt, Some(Doubt::Suspect | Doubt::Dead));
        record.failed_at = has_failed.then(|| record.failed_at.unwrap_or(now));
        let new = record.instances(name, doubt);
        self.list(name, old.as_deref(), new);
    }

    /// Replaces the instances of a member in the index.
    fn list(&mut self, member: &str, old: Option<&List>, new: Vec<Instance>) {
        let old = old.iter().flat_map(|list| list.services.iter().flatten());
        let mut by_name = BTreeMap::from_iter(old.map(|it| (it.name.clone(), Vec::new())));
        for instance in new {
            by_name.entry(instance.service.name.clone()).or_default().push(instance);
        }
        for (name, instances) in by_name {
            self.index.replace(&name, member, instances);
        }
    }
}

/// Only members that offer services are known to have a catalogue.
fn can_ask(local: &str, name: &str, record: &Record) -> bool {
    name != local && record.presence.answers() && record.announced.is_some()
}
