//! Nothing confirmed is lost, and nothing removed returns.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use mingle_test::{Host, World};

use super::{Hosts, Member};

/// The last confirmed write of each key. A key is missing while its state is unclear.
#[derive(Default)]
pub(super) struct Ledger(RefCell<BTreeMap<String, Confirmed>>);

struct Confirmed {
    exists: bool,
    holders: Vec<Arc<str>>,
}

pub(super) async fn write(member: &Rc<Member>) {
    let (store, ledger) = (&member.store, &member.ledger.store.0);
    // Any member removes keys, but only those whose first write has ended.
    let is_present =
        |(key, write): &(&String, &Confirmed)| write.exists && store.get(key).is_some();
    let old = ledger.borrow().iter().find(is_present).map(|(key, _)| key.clone());
    let (key, exists) = match old.filter(|_| member.host.random(0..3) == 0) {
        Some(key) => (key, false),
        None => (member.unique().to_string(), true),
    };
    ledger.borrow_mut().remove(&key);
    let value = vec![7; 1 << member.host.random(0..13)];
    let write = if exists { store.put(&key, value) } else { store.remove(&key) };
    if let Ok(written) = write.held_by(member.host.random(1..=3).try_into().unwrap()).await {
        member.count(if exists { "put" } else { "removal" });
        ledger.borrow_mut().insert(key, Confirmed { exists, holders: written.holders });
    }
}

/// Checks that a member which has just started has all that it has confirmed.
pub(super) fn check_disk(member: &Member) {
    for (key, write) in member.ledger.store.0.borrow().iter() {
        if write.holders.iter().any(|holder| **holder == *member.node.name()) {
            assert_eq!(
                member.store.get(key).is_some(),
                write.exists,
                "the disk lacks the last write of {key}"
            );
        }
    }
}

pub(super) async fn check(world: &World, hosts: &Hosts, ledger: &super::Ledger) {
    let versions = |host: &Host<Rc<Member>>| -> Vec<_> {
        host.output().store.list("").into_iter().map(|entry| (entry.key, entry.version)).collect()
    };
    world
        .until("all stores are equal", || {
            hosts.iter().all(|host| versions(host) == versions(&hosts[0]))
        })
        .await;
    // No fault of a world changes data that was synced.
    for file in hosts.iter().flat_map(|host| host.disk().files()) {
        assert!(!file.to_str().unwrap().contains("damaged"), "{file:?} was taken for damaged");
    }
    for (key, write) in ledger.store.0.borrow().iter() {
        assert_eq!(
            hosts[0].output().store.get(key).is_some(),
            write.exists,
            "the last write of {key} is lost"
        );
    }
}
