//! Stores converge. `held_by` is exact, nothing confirmed is lost, nothing removed returns, and no
//! write arrives before those that its writer knew.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use mingle_store::{Change, Entry, Version, Watch, WriteError};

use super::{Script, Workload, ensure};
use crate::SECOND;
use crate::disruptions::accidents;
use crate::fleet::{Fleet, Run};
use crate::ledger::{number_of, payload};
use crate::member::Member;
use crate::promises::{DEFAULT_LIMIT, Deadline, Promise};
use crate::site::Site;
use crate::spreading::Spreading;

/// The checks for every workload that uses the store.
#[derive(Default)]
pub(super) struct Convergence {
    /// What each run has seen. It outlives the process, so it does not count as that member's memory.
    seen: RefCell<Vec<Rc<Seen>>>,
    /// The beats that each run has had at some moments.
    samples: RefCell<BTreeMap<u64, VecDeque<(Duration, Beats)>>>,
}

/// Each run keeps writing a higher number to a key of its own, which shows how far its writes have spread.
const BEATS: &str = "beats/";
type Beats = BTreeMap<Arc<str>, u64>;

fn beats(member: &Member) -> Beats {
    let entries = member.store().list(BEATS).into_iter();
    entries.map(|entry| (entry.key, number_of(&entry.value))).collect()
}

fn has_beat(member: &Member, key: &str, number: u64) -> bool {
    member.store().get(key).is_some_and(|entry| number_of(&entry.value) >= number)
}

/// The time within which a member saves its copy of a write, and syncs it.
const SAVED: Duration = Duration::from_millis(5500);

impl Convergence {
    async fn beat(&self, member: &Member) {
        let (key, number) = (format!("{BEATS}{}", member.run.id), member.fleet.unique());
        if let Err(error) = member.store().put(&key, payload(number, 16)).await {
            return assert!(member.run.is_leaving.get(), "a write failed: {error}");
        }
        let has_reached = move |other: &Member| has_beat(other, &key, number);
        Spreading::expect(member, Promise::WriteSpreads, Deadline::Replication, has_reached);
    }

    /// Checks that a member which has just started has what its last run had long enough to save.
    fn check_copies(&self, member: &Member) {
        let (fleet, runs) = (&member.fleet, member.fleet.runs_of(member.name()));
        let [.., last, _] = &runs[..] else { return };
        let samples = self.samples.borrow_mut().remove(&last.id).unwrap_or_default();
        let is_saved = |(time, _): &&(Duration, Beats)| {
            Some(*time + SAVED) <= last.ended.get()
                && !fleet.pauses.has(&last.id, *time)
                && !fleet.bad_disks.has(&last.host, time.saturating_sub(DEFAULT_LIMIT))
        };
        let saved = samples.iter().rfind(is_saved).filter(|_| last.memory() == member.run.memory());
        for (key, number) in saved.into_iter().flat_map(|(_, beats)| beats) {
            assert!(has_beat(member, key, *number), "{} has not saved {key}", member.name());
            fleet.checked(Promise::CopiesAreSaved);
        }
    }
}

type Seen = RefCell<BTreeMap<String, Vec<Version>>>;

impl Workload for Convergence {
    fn successes(&self) -> &'static [&'static str] {
        &[]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        let changes = member.store().watch("");
        let seen = Rc::<Seen>::default();
        self.seen.borrow_mut().push(Rc::clone(&seen));
        member.spawn(&self, async move |_, member| check_changes(member, changes, &seen).await);
        self.check_copies(member);
        member.repeat(&self, 1000, Self::beat);
    }

    fn catch_up<'a>(&'a self, member: &'a Member) -> Script<'a> {
        let (fleet, samples) = (&member.fleet, self.samples.borrow());
        // What all others had before this member's start is on the member from which it pulls.
        let earlier = |other: &Rc<Member>| {
            let own = samples.get(&other.run.id).into_iter().flatten();
            own.rev().find(|(time, _)| *time <= member.run.began).map(|(_, beats)| beats.clone())
        };
        let others = fleet.members();
        let others = others.iter().filter(|other| other.run.began < member.run.began);
        let common =
            others.map(|other| earlier(other).unwrap_or_default()).reduce(|mut all, own| {
                all.retain(|key, _| own.contains_key(key));
                all.iter_mut().for_each(|(key, number)| *number = own[key].min(*number));
                all
            });
        Box::pin(async move {
            assert!(member.store().caught_up().await, "the store is closed");
            for (key, number) in common.unwrap_or_default() {
                assert!(
                    has_beat(member, &key, number),
                    "{} has caught up without {key}",
                    member.name()
                );
                fleet.checked(Promise::NewMemberHasStore);
            }
        })
    }

    fn observe(&self, fleet: &Fleet) {
        let mut samples = self.samples.borrow_mut();
        for member in fleet.members() {
            let own = samples.entry(member.run.id).or_default();
            own.push_back((fleet.now(), beats(&member)));
            own.retain(|(time, _)| *time + 2 * SAVED > fleet.now());
        }
    }

    fn settled(&self, fleet: &Fleet) -> Result<(), String> {
        let members = fleet.members();
        let versions = |member: &Member| -> Vec<_> {
            let entries = member.store().list("").into_iter();
            entries.map(|entry| (entry.key, entry.version, entry.value)).collect()
        };
        let first = versions(&members[0]);
        for member in &members[1..] {
            let own = versions(member);
            let differing = || {
                own.iter()
                    .chain(&first)
                    .find(|it| !own.contains(it) || !first.contains(it))
                    .map(|it| &it.0)
            };
            let (one, other) = (members[0].name(), member.name());
            ensure!(own == first, "{one} and {other} disagree about {:?}", differing());
        }
        Ok(())
    }

    fn finish<'a>(&'a self, site: &'a Site) -> Script<'a> {
        // Only an accident changes data that was synced, or reuses the number of a write.
        for slot in site.slots() {
            let disk = slot.host.disk();
            for file in disk.files() {
                let name = file.to_str().unwrap();
                let is_reported = name.contains("damaged") || name.contains("undecided");
                assert!(
                    !is_reported || name.contains(accidents::STORE),
                    "{file:?} of {} has no cause: {:?}",
                    slot.run().name(),
                    String::from_utf8_lossy(&disk.read(&file).unwrap())
                );
            }
        }
        for member in site.fleets[0].members() {
            for status in member.node.replicas() {
                assert_eq!(status.counters.repairs, 0, "{} has repaired {status:?}", member.name());
            }
        }
        Box::pin(async {})
    }
}

/// Checks that all values come from this cluster, and that none returns after it was replaced or removed.
async fn check_changes(member: &Member, mut changes: Watch, seen: &Seen) {
    while let Some(change) = changes.next().await {
        let mut seen = seen.borrow_mut();
        // After a restart, an expiry is an estimate, which a peer may correct.
        if let Change::Expired(entry) = &change
            && !member.fleet.is_calm_since(member.fleet.now())
            && member.fleet.last_runs().iter().any(|run| member.fleet.runs_of(run.name()).len() > 1)
        {
            seen.entry(entry.key.to_string()).or_default().retain(|it| *it != entry.version);
        }
        let Change::Put(entry) = change else { continue };
        let (key, writer) = (&entry.key, &entry.writer);
        assert!(
            !member.fleet.runs_of(writer).is_empty(),
            "{key} is from {writer} of another cluster"
        );
        let versions = seen.entry(key.to_string()).or_default();
        assert!(
            !versions.contains(&entry.version),
            "the value {} of {key} has returned",
            entry.version
        );
        versions.push(entry.version);
    }
}

/// Each key is written once, and removed at most once.
#[derive(Default)]
pub(super) struct Writes {
    /// The last write of each key. A key is missing while a write waits for confirmations.
    confirmed: RefCell<BTreeMap<String, Confirmed>>,
    /// The permanent key that the writer of each key had seen.
    causes: RefCell<BTreeMap<String, String>>,
}

struct Confirmed {
    exists: bool,
    writer: Rc<Run>,
    holders: Vec<Rc<Run>>,
}

const PERMANENT: &str = "writes/permanent/";
const REMOVABLE: &str = "writes/removable/";

fn last_key(member: &Member) -> String {
    format!("writes/last/{:08}", member.run.id)
}

impl Workload for Writes {
    fn successes(&self) -> &'static [&'static str] {
        &["put", "removal"]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        self.check_disk(member);
        let mut changes = member.store().watch("writes/");
        member.spawn(&self, async move |this, member| {
            while let Some(change) = changes.next().await {
                match change {
                    Change::Snapshot(all) => all.iter().for_each(|it| this.check_entry(member, it)),
                    Change::Put(entry) => this.check_entry(member, &entry),
                    _ => {}
                }
            }
        });
        member.repeat(&self, 400, Self::write);
    }

    fn before_shutdown<'a>(&'a self, member: &'a Member) -> Script<'a> {
        let value = payload(member.run.id, 1 << member.fleet.number(4..=15));
        Box::pin(async move { drop(member.store().put(last_key(member), value).await.unwrap()) })
    }

    fn after_shutdown(&self, member: &Member, began: Duration) {
        let (fleet, key) = (&member.fleet, last_key(member));
        let is_held = fleet.members().iter().any(|other| other.store().get(&key).is_some());
        let mut runs =
            fleet.last_runs().into_iter().flat_map(|it| fleet.runs_since(it.name(), began));
        let may_have_lost_holder =
            runs.any(|run| run.id != member.run.id && run.member().is_none());
        assert!(is_held || may_have_lost_holder, "a complete shutdown has lost {key}");
    }

    fn settled(&self, fleet: &Fleet) -> Result<(), String> {
        let member = &fleet.members()[0];
        for (key, write) in self.confirmed.borrow().iter() {
            let survives = write.writer.is_running()
                || write.holders.iter().any(|run| fleet.has_kept_data(run));
            let exists = member.store().get(key).is_some();
            ensure!(exists == write.exists || !survives, "the last write of {key} is lost");
        }
        Ok(())
    }
}

impl Writes {
    async fn write(&self, member: &Member) {
        let (fleet, store, began) = (&member.fleet, member.store(), member.fleet.now());
        let mut removable = store.list(REMOVABLE);
        removable.retain(|it| self.confirmed.borrow().get(&*it.key).is_some_and(|it| it.exists));
        let (key, write) = match fleet.pick(&removable).filter(|_| fleet.chance(40)) {
            Some(old) => (old.key.to_string(), store.remove(&*old.key)),
            None => {
                let number = fleet.unique();
                let key =
                    format!("{}{number:08}", if fleet.chance(30) { PERMANENT } else { REMOVABLE });
                if let Some(cause) = store.list(PERMANENT).pop() {
                    self.causes.borrow_mut().insert(key.clone(), cause.key.to_string());
                }
                (key.clone(), store.put(key, payload(number, 1 << fleet.number(4..=12))))
            }
        };
        let exists = self.confirmed.borrow_mut().remove(&key).is_none();
        let wanted = fleet.number(0..=fleet.roster.borrow().len().min(4));
        let limit = DEFAULT_LIMIT + fleet.network_time();
        let result = if fleet.chance(20) {
            // The barrier confirms the write before it.
            write.await.and(store.barrier().held_by(wanted).within(limit).await)
        } else {
            write.held_by(wanted).within(limit).await
        };
        let names = match result {
            Ok(written) => {
                assert!(written.holders.len() >= wanted, "{wanted} were wanted: {written:?}");
                member.check_promptness(began, SECOND);
                member.count(if exists { "put" } else { "removal" });
                written.holders
            }
            Err(error @ WriteError::Unconfirmed(_)) => {
                if wanted <= fleet.bystanders(began).len() {
                    member.tolerate("a write", began, None, &error);
                }
                Vec::new()
            }
            Err(error) => return assert!(member.run.is_leaving.get(), "a write failed: {error}"),
        };
        let what = format!("the write of {key}");
        let holders: Vec<_> =
            names.iter().filter_map(|name| fleet.confirmer(name, began, &what)).collect();
        for holder in &holders {
            // A holder that has restarted meanwhile must have the write on its disk.
            let present = fleet.runs_of(holder.name()).pop().and_then(|run| run.member());
            let has_it = present.is_none_or(|it| it.store().get(&key).is_some() == exists);
            assert!(has_it, "{} has confirmed {what}, and lacks it", holder.name());
        }
        let writer = Rc::clone(&member.run);
        self.confirmed.borrow_mut().insert(key, Confirmed { exists, writer, holders });
    }

    fn check_entry(&self, member: &Member, entry: &Entry) {
        let key = &*entry.key;
        assert!(
            key.ends_with(&format!("{:08}", number_of(&entry.value))),
            "{key} has another's value"
        );
        if let Some(cause) = self.causes.borrow().get(key) {
            assert!(member.store().get(cause).is_some(), "{key} has arrived before {cause}");
        }
    }

    /// Checks that a member which has just started has all that it has confirmed.
    fn check_disk(&self, member: &Member) {
        for (key, write) in self.confirmed.borrow().iter() {
            if write.holders.iter().any(|holder| holder.memory() == member.run.memory()) {
                let exists = member.store().get(key).is_some();
                assert_eq!(exists, write.exists, "the disk lacks the last write of {key}");
                member.fleet.checked(Promise::ConfirmedWriteSurvivesRestart);
            }
        }
    }
}
