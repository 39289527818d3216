//! Tags reach all members in order, and groups follow them and agree on the owners of keys.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use mingle::messaging::GroupChange;
use mingle::{Change, EventKind, Target};

use super::{Script, Workload, agree, ensure};
use crate::disruptions::make_victim;
use crate::fleet::Fleet;
use crate::member::Member;
use crate::promises::{Deadline, Promise};
use crate::recovery;
use crate::site::{Site, Stop};
use crate::spreading::Spreading;

#[derive(Default)]
pub(super) struct Tags {
    /// The member and the run that have set each revision.
    authors: RefCell<BTreeMap<u64, (String, u64)>>,
    /// The members of each run's group, and the owners of some keys.
    groups: RefCell<BTreeMap<u64, GroupView>>,
}

type GroupView = (BTreeSet<String>, Vec<String>);

fn shard() -> Target {
    Target::tag("shard", "odd")
}

impl Workload for Tags {
    fn successes(&self) -> &'static [&'static str] {
        &["tag change"]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        member.spawn(&self, Self::follow);
        member.repeat(&self, 1500, Self::change);
    }

    fn settled(&self, fleet: &Fleet) -> Result<(), String> {
        let (members, groups) = (fleet.members(), self.groups.borrow());
        let is_in = |member: &&Rc<Member>| shard().matches(&member.node.local(), "");
        let expected: BTreeSet<_> =
            members.iter().filter(is_in).map(|it| it.name().to_owned()).collect();
        let group_of = |member: &Member| groups.get(&member.run.id).cloned().unwrap_or_default();
        for member in &members {
            let name = member.name();
            for other in &members {
                let seen = member.node.member(other.name()).map(|seen| seen.tags());
                let own = other.node.local().tags();
                ensure!(seen.as_ref() == Some(&own), "{name} sees {seen:?} instead of {own:?}");
            }
            let (group, owners) = group_of(member);
            ensure!(group == expected, "the group of {name} is {group:?} instead of {expected:?}");
            ensure!(owners == group_of(&members[0]).1, "{name} has other owners: {owners:?}");
        }
        Ok(())
    }

    /// A dead member returns with other tags.
    fn finish<'a>(&'a self, site: &'a Site) -> Script<'a> {
        Box::pin(async move {
            let fleet = &site.fleets[0];
            let Some(slot) = site.claim_one(|slot| slot.fleet().prefix == fleet.prefix) else {
                return;
            };
            make_victim(site, slot.run().name());
            slot.stop(Stop::Kill).await;
            site.eventually(async || agree(fleet)).await;
            slot.start().await;
            site.eventually(async || {
                ensure!(slot.run().member().is_some(), "{} has not started", slot.host.name());
                agree(fleet).and_then(|()| self.settled(fleet))
            })
            .await;
            // The member would soon refute its old tags, so only the event shows them.
            for member in fleet.members() {
                let events = member.node.why(slot.run().name()).unwrap().events;
                let joined = events.iter().rev().find_map(|event| match &event.kind {
                    EventKind::Member(it) if it.change == Change::Joined => Some(it.member.tags()),
                    _ => None,
                });
                let is_old = joined.is_some_and(|tags| tags.contains_key("revision"));
                assert!(!is_old, "{} has seen a member return with its old tags", member.name());
            }
            recovery::after_disruption(site, Duration::ZERO).await;
        })
    }
}

impl Tags {
    async fn change(&self, member: &Member) {
        let revision = member.fleet.unique();
        self.authors.borrow_mut().insert(revision, (member.name().to_owned(), member.run.id));
        let shard = if member.fleet.chance(60) { "odd" } else { "even" };
        let tags = [
            ("role", member.run.identity.role),
            ("zone", &*member.run.zone),
            ("shard", shard),
            ("revision", &*revision.to_string()),
        ];
        match member.node.set_tags(tags).await {
            Ok(()) => {
                member.count("tag change");
                let name = member.name().to_owned();
                Spreading::expect(member, Promise::TagsSpread, Deadline::Gossip, move |other| {
                    let seen = other.node.member(&name);
                    seen.and_then(|it| it.tag::<u64>("revision").ok()?) >= Some(revision)
                });
            }
            Err(error) => assert!(member.run.is_leaving.get(), "tags cannot be set: {error}"),
        }
    }

    async fn follow(&self, member: &Member) {
        let (mut group, mut names) = (member.node.group(shard()), BTreeSet::new());
        let mut revisions = BTreeMap::new();
        while let Some(change) = group.next().await {
            let fits = match &change {
                GroupChange::Added(other) => names.insert(other.name().to_owned()),
                GroupChange::Updated(other) => names.contains(other.name()),
                GroupChange::Removed(other) => names.remove(other.name()),
                _ => true,
            };
            assert!(fits, "{change:?} does not fit the group {names:?}");
            assert_eq!(group.len(), names.len(), "the changes do not add up to the group");
            if let GroupChange::Added(other) | GroupChange::Updated(other) = &change {
                let revision: u64 = other.tag("revision").unwrap().unwrap();
                let (author, run) = self.authors.borrow()[&revision].clone();
                assert_eq!(author, other.name(), "a member has the tags of another");
                let before = revisions.insert(run, revision);
                assert!(before <= Some(revision), "the tags of {author} went back to {revision}");
            }
            let owners = (0..8_u8).filter_map(|key| Some(group.owner([key])?.name().to_owned()));
            self.groups.borrow_mut().insert(member.run.id, (names.clone(), owners.collect()));
        }
    }
}
