//! A watch shows only states that their owners really had, and all members end up with the current ones.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::rc::Rc;

use mingle::member_state::{Batch, Departure, UpdateKind, Value};

use super::{Script, Workload, ensure};
use crate::fleet::Fleet;
use crate::member::Member;
use crate::promises::{Deadline, Promise};
use crate::spreading::Spreading;

type Keys = BTreeMap<String, Value>;

#[derive(Default)]
pub(super) struct States {
    /// The owner, the run and the number of each commit, by the hash of the resulting state.
    commits: RefCell<BTreeMap<u64, (String, u64, u64)>>,
    /// The hash of each member's state, according to the watch of each run.
    watched: RefCell<BTreeMap<u64, BTreeMap<String, u64>>>,
}

fn hash(keys: &Keys) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(keys)
}

impl Workload for States {
    fn successes(&self) -> &'static [&'static str] {
        &["member state change"]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        member.spawn(&self, Self::follow);
        member.repeat(&self, 700, async |states, member| states.change(member, |batch| batch));
        member.repeat(&self, 30_000, Self::change_in_bulk);
    }

    fn catch_up<'a>(&'a self, member: &'a Member) -> Script<'a> {
        let (fleet, began) = (&member.fleet, member.fleet.now());
        let mut owners = fleet.bystanders(began);
        owners
            .retain(|owner| member.node.member(owner.name()).is_some_and(|it| it.state.is_live()));
        let owners: Vec<_> = owners.iter().map(|owner| owner.name().to_owned()).collect();
        Box::pin(async move {
            member.state().caught_up().await;
            let copies = member.state().members();
            for owner in owners.iter().filter(|owner| !fleet.is_disturbed_since(owner, began)) {
                assert!(copies.contains(owner), "{} has caught up without {owner}", member.name());
                fleet.checked(Promise::NewMemberHasStates);
            }
        })
    }

    fn observe(&self, fleet: &Fleet) {
        for member in fleet.members() {
            let copies = member.state().members();
            for gone in member.node.members().iter().filter(|it| !it.state.is_live()) {
                let (name, owner) = (member.name(), gone.name());
                assert!(!copies.iter().any(|it| it == owner), "{name} shows the state of {gone:?}");
                fleet.checked(Promise::StateVanishesWithItsOwner);
            }
        }
    }

    fn settled(&self, fleet: &Fleet) -> Result<(), String> {
        let members = fleet.members();
        let read = |on: &Member, name: &str| (name.to_owned(), hash(&on.state().list(name, "")));
        let expected = BTreeMap::from_iter(members.iter().map(|it| read(it, it.name())));
        for member in &members {
            let (name, state) = (member.name(), member.state());
            let copies = BTreeMap::from_iter(state.members().iter().map(|it| read(member, it)));
            ensure!(copies == expected, "{name} has the states {copies:?} instead of {expected:?}");
            let watched = self.watched.borrow().get(&member.run.id).cloned();
            ensure!(watched == Some(copies), "the watch of {name} adds up to {watched:?}");
            ensure!(state.behind().is_empty(), "{name} is behind {:?}", state.behind());
        }
        Ok(())
    }
}

impl States {
    /// Sets many keys, and soon removes all of them.
    async fn change_in_bulk(&self, member: &Member) {
        let count = member.fleet.number(100..=2000);
        let keys = || (0..count).map(|index| index.to_string());
        self.change(member, |batch| keys().fold(batch, |batch, key| batch.set(key, "")));
        tokio::time::sleep(member.fleet.spread_time(10, 2000)).await;
        self.change(member, |batch| keys().fold(batch, Batch::remove));
        member.fleet.checked(Promise::BulkRemovalIsAtomic);
    }

    fn change(&self, member: &Member, extend: impl FnOnce(Batch<'_>) -> Batch<'_>) {
        let (fleet, number) = (&member.fleet, member.fleet.unique());
        let mut batch = extend(member.state().batch()).set("commit", number.to_string());
        for key in ["a", "b", "c", "d"].into_iter().filter(|_| fleet.chance(30)) {
            // The long value exceeds a packet.
            let value = number.to_le_bytes().repeat(if fleet.chance(10) { 200 } else { 2 });
            batch = if fleet.chance(30) { batch.remove(key) } else { batch.set(key, value) };
        }
        if let Err(error) = batch.commit() {
            assert!(member.run.is_leaving.get(), "the state cannot be changed: {error}");
            return;
        }
        let commit = (member.name().to_owned(), member.run.id, number);
        self.commits.borrow_mut().insert(hash(&member.state().list(member.name(), "")), commit);
        let owner = member.name().to_owned();
        Spreading::expect(member, Promise::StateSpreads, Deadline::Replication, move |reader| {
            let seen = reader.state().get(&owner, "commit");
            seen.and_then(|it| str::from_utf8(it.as_ref()).ok()?.parse().ok()) >= Some(number)
        });
    }

    async fn follow(&self, member: &Member) {
        let (mut watch, mut copies) = (member.state().watch(""), BTreeMap::<_, Keys>::new());
        let mut newest = BTreeMap::new();
        while let Some(update) = watch.next().await {
            let owner = update.member;
            match (update.kind, copies.get_mut(&owner)) {
                (UpdateKind::Appeared(keys), None) => drop(copies.insert(owner.clone(), keys)),
                (UpdateKind::Gone(why), Some(_)) if why != Departure::Closed => {
                    drop(copies.remove(&owner));
                }
                (UpdateKind::Changed(changes), Some(keys)) => {
                    for (key, new) in changes {
                        assert_ne!(keys.remove(&key), new, "{key} of {owner} has not changed");
                        keys.extend(new.map(|value| (key, value)));
                    }
                    let fleet = &member.fleet;
                    if owner != member.name() || fleet.bystanders(fleet.now()).len() <= 1 {
                        member.count("member state change");
                    }
                }
                (kind, keys) => panic!("{kind:?} of {owner} does not follow {keys:?}"),
            }
            if let Some(keys) = copies.get(&owner).filter(|keys| !keys.is_empty()) {
                let commit = self.commits.borrow().get(&hash(keys)).cloned();
                let Some((_, run, number)) = commit.filter(|it| it.0 == owner) else {
                    panic!("{owner} never had the state {keys:?}");
                };
                let before = newest.insert(update.run, (run, number));
                assert!(
                    before.is_none_or(|it| it.0 == run && it.1 <= number),
                    "{owner} went back from {before:?}"
                );
            }
            self.record(member, &owner, copies.get(&owner));
            if member.fleet.chance(2) {
                tokio::time::sleep(member.fleet.time(0..=3000)).await;
            }
        }
    }

    fn record(&self, member: &Member, owner: &str, keys: Option<&Keys>) {
        let mut watched = self.watched.borrow_mut();
        let hashes = watched.entry(member.run.id).or_default();
        hashes.remove(owner);
        hashes.extend(keys.map(|keys| (owner.to_owned(), hash(keys))));
    }
}
