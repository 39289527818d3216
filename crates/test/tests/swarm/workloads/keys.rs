//! No rotation locks a listed member out, wherever it ends. One that completes leaves only the new
//! key, and one that stops names the members that are in its way.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use mingle::join::Census;
use mingle::serf::{KeyQuery, KeyReport, Listener, Rotation, RotationError};
use mingle::{Change, EventKind, Item, Key, State};

use super::{Script, Workload};
use crate::SECOND;
use crate::disruptions::make_victim;
use crate::fleet::{Fleet, Run};
use crate::member::Member;
use crate::promises::{MEMBERS_SAVED, Promise};
use crate::recovery;
use crate::site::{Site, Stop};

#[derive(Default)]
pub(super) struct Keys {
    /// The time since which all members have listed each member. Rotations that begin later protect it.
    listed: RefCell<BTreeMap<String, Duration>>,
    /// The rotations so far. Each one that still runs has its handle.
    rotations: RefCell<Vec<Weak<Running>>>,
}

struct Running {
    run: u64,
    began: Duration,
    has_overlapped: Cell<bool>,
}

impl Workload for Keys {
    fn successes(&self) -> &'static [&'static str] {
        &["key rotation"]
    }

    fn is_blocked(&self, fleet: &Fleet) -> bool {
        let is_awaited = |name: &String| {
            let last = fleet.runs_of(name).pop().filter(|run| run.identity.grace.is_none());
            last.is_some_and(|run| !run.has_left.get() && !run.is_removed.get())
        };
        fleet.victims.since(fleet.now()).iter().any(is_awaited)
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        let (queries, mut events) = (member.serf().key_queries(), member.node.events());
        member.spawn(&self, async |this, member| this.respond(member, queries).await);
        member.spawn(&self, async move |this, _| {
            while let Some(event) = events.next().await {
                if let EventKind::Member(it) = event.kind
                    && it.change == Change::Reaped
                {
                    this.listed.borrow_mut().remove(it.member.name());
                }
            }
        });
        member.repeat(&self, 4000, Self::rotate);
    }

    fn observe(&self, fleet: &Fleet) {
        self.review(fleet);
        self.repair(fleet);
        let members = fleet.members();
        for member in members.iter().filter(|it| self.can_talk(fleet, it.name())) {
            let own = member.node.local().incarnation;
            let lists = |other: &Rc<Member>| {
                let seen = other.node.member(member.name());
                seen.is_some_and(|seen| (seen.state, seen.incarnation) == (State::Alive, own))
            };
            if members.len() == fleet.roster.borrow().len() && members.iter().all(lists) {
                self.listed.borrow_mut().entry(member.name().to_owned()).or_insert(fleet.now());
            }
        }
    }

    fn finish<'a>(&'a self, site: &'a Site) -> Script<'a> {
        Box::pin(self.replace_compromised_key(site))
    }
}

impl Keys {
    fn running(&self) -> Vec<Rc<Running>> {
        self.rotations.borrow_mut().retain(|rotation| rotation.strong_count() > 0);
        self.rotations.borrow().iter().filter_map(Weak::upgrade).collect()
    }

    /// Returns the members that no running rotation may lock out.
    fn protected(&self) -> Vec<String> {
        let oldest = self.running().iter().map(|it| it.began).min().unwrap_or(Duration::MAX);
        let listed = self.listed.borrow();
        listed.iter().filter(|(_, since)| **since <= oldest).map(|(name, _)| name.clone()).collect()
    }

    /// Ends the protection of members that have left or expired, or that a crash may have made unknown.
    fn review(&self, fleet: &Fleet) {
        let (runs, members) = (fleet.all_runs(), fleet.members());
        let expired: Vec<_> =
            members.iter().flat_map(|it| Census::local(&it.node).expired).collect();
        self.listed.borrow_mut().retain(|name, &mut since| {
            let may_have_lost =
                |run: &Rc<Run>| run.ended.get().is_some() || fleet.bad_disks.has(&run.host, since);
            let mut others = runs.iter().filter(|run| run.name() != name && run.began <= since);
            let is_unsaved = fleet.now() <= since + MEMBERS_SAVED + SECOND
                && others.clone().next().is_some()
                && others.all(may_have_lost);
            let has_left = fleet.runs_since(name, since).iter().any(|run| run.is_leaving.get());
            let is_gone = has_left || !fleet.roster.borrow().contains_key(name);
            !is_unsaved && !is_gone && !expired.iter().any(|other| **other == **name)
        });
    }

    /// Returns the members with which all others must be able to talk.
    fn references(&self, fleet: &Fleet) -> Vec<String> {
        let mut names = self.protected();
        names.retain(|name| fleet.roster.borrow().contains_key(name));
        if names.is_empty() {
            names.extend(fleet.roster.borrow().keys().next().cloned());
        }
        names
    }

    fn can_talk(&self, fleet: &Fleet, name: &str) -> bool {
        let all = fleet.keyrings.borrow();
        let can_read =
            |one: &str, other: &str| all[one].iter().any(|key| Some(key) == all[other].primary());
        self.references(fleet).iter().all(|other| can_read(name, other) && can_read(other, name))
    }

    /// Gives each member that has missed a rotation a copy of a keyring, as the manual says.
    fn repair(&self, fleet: &Fleet) {
        let Some(source) = self.references(fleet).pop() else { return };
        let names: Vec<_> = fleet.roster.borrow().keys().cloned().collect();
        for name in names.into_iter().filter(|name| !self.can_talk(fleet, name)) {
            let run = fleet.runs_of(&name).pop().unwrap();
            // A process that is starting has already read its keyring.
            if run.ended.get().is_none() && run.member().is_none() {
                continue;
            }
            fleet.world.note(&format!("{name} is locked out, and gets the keyring of {source}"));
            let keyring = fleet.keyrings.borrow()[&source].clone();
            fleet.keyrings.borrow_mut().insert(name, keyring.clone());
            run.was_locked_out.set(true);
            run.member().inspect(|member| member.node.set_keyring(keyring).unwrap());
        }
    }

    async fn respond(&self, member: &Member, mut queries: Listener<KeyQuery>) {
        let fleet = &member.fleet;
        while let Some(item) = queries.next().await {
            let Item::Item(query) = item else { continue };
            let mut keyring = fleet.keyrings.borrow()[member.name()].clone();
            let result = query.request().apply(&mut keyring).map_err(|refusal| refusal.to_string());
            fleet.keyrings.borrow_mut().insert(member.name().to_owned(), keyring.clone());
            member.node.set_keyring(keyring).unwrap();
            self.review(fleet);
            if self.protected().iter().any(|name| name == member.name()) {
                let (name, request) = (member.name(), query.request());
                assert!(self.can_talk(fleet, name), "{request:?} on {name} locks a member out");
                fleet.checked(Promise::RotationLocksNobodyOut);
            }
            let keys = member.node.list_keys();
            query.answer(&result.map(|()| KeyReport { keys, warning: None }));
        }
    }

    async fn rotate(&self, member: &Member) {
        let (fleet, began, others) = (&member.fleet, member.fleet.now(), self.running());
        // Overlapping rotations stop each other, so more of them would leave none that finishes.
        let is_busy = others.iter().any(|other| !fleet.pauses.has(&other.run, began));
        if is_busy && !fleet.chance(if fleet.is_stormy_since(began) { 30 } else { 5 }) {
            return;
        }
        let running = Rc::new(Running {
            run: member.run.id,
            began,
            has_overlapped: (!others.is_empty()).into(),
        });
        others.into_iter().for_each(|other| other.has_overlapped.set(true));
        self.rotations.borrow_mut().push(Rc::downgrade(&running));
        let key = new_key(fleet);
        let mut rotation = member.serf().rotate(key.clone());
        let result = run(&mut rotation).await;
        fleet.world.note(&format!(
            "{} rotates: {result:?} {:?}",
            member.name(),
            rotation.missing()
        ));
        match result {
            Ok(()) if running.has_overlapped.get() => member.count("key rotation"),
            Err(_) if running.has_overlapped.get() => {}
            Ok(()) => {
                self.review(fleet);
                self.check_only_key(fleet, &key);
                member.count("key rotation");
                if !rotation.skipped().is_empty() {
                    fleet.checked(Promise::RotationSkipsExpiredMember);
                }
            }
            Err(_) if member.may_fail(began, None) => {}
            // A victim's own rotation may go on after its end.
            Err(RotationError::Disturbed) if !fleet.is_calm_since(began) => {}
            Err(error) => {
                assert!(!rotation.missing().is_empty(), "a rotation has failed: {error}");
                for (name, why) in rotation.missing() {
                    member.tolerate("a key rotation", began, Some(name), &(name, why));
                }
                fleet.checked(Promise::RotationNamesMissingMember);
            }
        }
    }

    fn check_only_key(&self, fleet: &Fleet, key: &Key) {
        for name in self.protected() {
            let keyring = fleet.keyrings.borrow()[&name].clone();
            assert!(keyring.primary() == Some(key), "{name} does not use the new key");
            // A step of an interrupted rotation can arrive late.
            let is_only = keyring.iter().count() == 1 || !fleet.is_calm_since(fleet.now());
            assert!(is_only, "{name} keeps an old key");
        }
    }

    /// Checks that an urgent rotation continues without a dead member, and names it.
    async fn replace_compromised_key(&self, site: &Site) {
        let fleet = &site.fleets[0];
        let slots = site.claim(2, |slot| slot.fleet().prefix == fleet.prefix);
        let ([victim, operator], true) = (&slots[..], site.chance(50)) else { return };
        let (name, key) = (victim.run().name().to_owned(), new_key(fleet));
        make_victim(site, &name);
        victim.stop(Stop::Kill).await;
        self.listed.borrow_mut().remove(&name);
        let new = key.clone();
        let rotate = async move |member: &Member| {
            let mut rotation = member.serf().rotate(new).despite_missing(true);
            run(&mut rotation).await.unwrap();
            let missing = rotation.missing().keys().cloned();
            missing.chain(rotation.skipped()).collect::<Vec<_>>()
        };
        let missing = operator.call(rotate).await;
        assert!(missing.iter().any(|it| **it == name), "{name} is not among {missing:?}");
        for member in fleet.members() {
            assert_eq!(
                member.node.list_keys(),
                std::slice::from_ref(&key),
                "{} has other keys",
                member.name()
            );
        }
        site.checked(Promise::CompromisedKeyIsRemoved);
        self.repair(fleet);
        victim.start().await;
        recovery::after_disruption(site, Duration::ZERO).await;
    }
}

fn new_key(fleet: &Fleet) -> Key {
    Key::from_bytes(&u128::from(fleet.unique()).to_le_bytes()).unwrap()
}

async fn run(rotation: &mut Rotation) -> Result<(), RotationError> {
    while rotation.next().await?.is_some() {}
    Ok(())
}
