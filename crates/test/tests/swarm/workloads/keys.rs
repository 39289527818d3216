//! No rotation locks a member out, wherever it ends. One that completes leaves only the new key.

use std::rc::Rc;
use std::sync::Arc;

use mingle::join::Census;
use mingle::serf::{KeyQuery, KeyReport, Listener};
use mingle::{Item, Key, Keyring};

use super::Workload;
use crate::member::Member;

pub(super) struct Keys;

impl Workload for Keys {
    fn successes(&self) -> &'static [&'static str] {
        &["key rotation"]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        let queries = member.serf().key_queries();
        member.spawn(&self, async |_, member| respond(member, queries).await);
        // Overlapping rotations stop each other, and distance makes each one longer.
        let distance = u64::try_from(member.fleet.plan.topology.transit().as_millis()).unwrap();
        member.repeat(&self, 4000 + 2 * distance, async |_: &Self, member: &Member| {
            rotate(member).await;
        });
    }
}

async fn respond(member: &Member, mut queries: Listener<KeyQuery>) {
    while let Some(item) = queries.next().await {
        let Item::Item(query) = item else { continue };
        let mut keyring = member.fleet.keyrings.borrow()[member.name()].clone();
        let result = query.request().apply(&mut keyring).map_err(|refusal| refusal.to_string());
        store(member, keyring.clone());
        member.node.set_keyring(keyring).unwrap();
        query.answer(&result.map(|()| KeyReport { keys: member.node.list_keys(), warning: None }));
    }
}

fn store(member: &Member, keyring: Keyring) {
    let mut all = member.fleet.keyrings.borrow_mut();
    all.insert(member.name().to_owned(), keyring);
    // A rotation does not wait for a member that has left.
    let stays =
        |name: &&String| member.fleet.runs_of(name).last().is_some_and(|run| !run.is_leaving.get());
    let names: Vec<_> = all.keys().filter(stays).collect();
    for (sender, receiver) in names.iter().flat_map(|a| names.iter().map(move |b| (*a, *b))) {
        let can_read = all[receiver].iter().any(|key| Some(key) == all[sender].primary());
        assert!(can_read, "{receiver} lacks the key with which {sender} encrypts");
    }
}

async fn rotate(member: &Member) {
    let fleet = &member.fleet;
    // An operator waits until new members have joined, because nobody else knows that they exist.
    let census = Census::local(&member.node);
    let has_joined = |name: &str| {
        let own = fleet.runs_of(name).pop().and_then(|run| run.member()).map(|it| it.node.local());
        let is_same = |seen: &Arc<mingle::Member>| {
            seen.name() == name
                && own.as_ref().is_some_and(|own| own.incarnation == seen.incarnation)
        };
        census.live.iter().any(is_same)
    };
    if !fleet.roster.borrow().values().all(|it| it.is_founder || has_joined(&it.name)) {
        return;
    }
    let _running = Rc::clone(&fleet.rotations);
    let key = Key::from_bytes(&u128::from(fleet.unique()).to_le_bytes()).unwrap();
    let mut rotation = member.serf().rotate(key.clone());
    while let Ok(step) = rotation.next().await {
        if step.is_none() {
            // Another rotation may have begun to install its key.
            let keyrings = fleet.keyrings.borrow();
            for other in fleet.members().iter().filter(|_| Rc::strong_count(&fleet.rotations) == 2)
            {
                let primary = keyrings[other.name()].primary();
                assert!(primary == Some(&key), "{} does not use the new key", other.name());
            }
            return member.count("key rotation");
        }
    }
}
