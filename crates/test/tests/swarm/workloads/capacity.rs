//! A full store rejects exactly the writes that would exceed its limit, and keeps replicating.

use std::rc::Rc;

use mingle_store::{Store, WriteError};

use super::{Script, Workload, ensure};
use crate::member::Member;
use crate::promises::{Deadline, Promise};
use crate::site::Site;

pub(super) struct Capacity;

/// The bytes that each entry counts besides its key and its value.
const OVERHEAD: usize = 256;

impl Workload for Capacity {
    fn successes(&self) -> &'static [&'static str] {
        &[]
    }

    fn start(self: Rc<Self>, _: &Rc<Member>) {}

    /// Two members take turns, so that entries from a peer count too.
    fn finish<'a>(&'a self, site: &'a Site) -> Script<'a> {
        Box::pin(async {
            let slots = site.claim(2, |slot| slot.fleet().prefix == site.fleets[0].prefix);
            let (limit, mut stores) = (site.number(5000..=10_000), Vec::new());
            for slot in &slots {
                let open = async move |member: &Member| {
                    Store::open_with_limit(&member.node, "small", limit).await.unwrap()
                };
                stores.push(slot.call(open).await);
            }
            for (slot, store) in slots.iter().zip(&stores) {
                let own = store.clone();
                slot.call(async move |member| fill(member, &own, limit).await).await;
                let are_equal = async || {
                    let is_equal = |other: &Store| other.list("") == store.list("");
                    ensure!(stores.iter().all(is_equal), "a member lacks a write to a full store");
                    Ok(())
                };
                // The members have to learn of each other's store first.
                let (began, profile) = (site.now(), site.plan.profile);
                let time = site.limit(Deadline::Gossip, began) + Deadline::Replication.of(profile);
                site.within(Promise::FullStoreReplicates, began, time, are_equal).await;
            }
            for (slot, store) in slots.iter().zip(stores) {
                slot.call(async move |_| store.close().await).await;
            }
        })
    }
}

async fn fill(member: &Member, store: &Store, limit: usize) {
    let fleet = &member.fleet;
    for _ in 0..50 {
        let key = fleet.number(0..=14).to_string();
        if fleet.chance(10) {
            store.remove(key).await.unwrap();
            continue;
        }
        let value = vec![1; fleet.number(0..=2000)];
        let others = store.list("").into_iter().filter(|entry| *entry.key != *key);
        let others: usize = others.map(|it| it.key.len() + it.value.len() + OVERHEAD).sum();
        let size = others + key.len() + value.len() + OVERHEAD;
        match store.put(key, value).await {
            Ok(_) => assert!(size <= limit, "a store for {limit} bytes has {size}"),
            Err(WriteError::Full(_)) if size > limit => fleet.checked(Promise::FullStoreRejects),
            Err(error) => panic!("{size} bytes do not fit into {limit}: {error}"),
        }
    }
}
