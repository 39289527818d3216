//! The changes of a watch add up to the store, also after gaps. Pages list each key once, and all
//! keys of a prefix disappear together.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use mingle_store::{Change, Entry, Version};
use tokio::time::{sleep, timeout};

use super::Workload;
use crate::SECOND;
use crate::member::Member;

pub(super) struct Watches;

type Mirror = BTreeMap<Arc<str>, Version>;

impl Workload for Watches {
    fn successes(&self) -> &'static [&'static str] {
        &["watch", "prefix removal"]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        let mut changes = member.store().watch("tree/batch/");
        member.spawn(&self, async move |_, member| {
            while let Some(change) = changes.next().await {
                let Change::Removed(entry) = change else { continue };
                let (batch, _) = entry.key.rsplit_once('/').unwrap();
                let left = member.store().list(&format!("{batch}/"));
                assert_eq!(left, [], "only a part of {batch} was removed");
            }
        });
        member.repeat(&self, 2000, async |_: &Self, member: &Member| watch(member).await);
        member.repeat(&self, 300, async |_: &Self, member: &Member| write(member).await);
        member.repeat(&self, 2000, async |_: &Self, member: &Member| write_batch(member).await);
    }
}

async fn write(member: &Member) {
    let (fleet, store) = (&member.fleet, member.store());
    // Some prefixes are prefixes of others, and some keys are outside of all watches.
    let prefix = fleet.pick(&["tree/a/", "tree/ab/", "tree/b/", "trees/"]).unwrap();
    let key = format!("{prefix}{}", fleet.number(0..=5));
    let write = match fleet.number(0..=199) {
        0..40 => store.remove(key),
        40..50 => store.remove_prefix(prefix),
        50..80 => store.put(key, "expiring").ttl(fleet.time(100..=3000)),
        // It overflows the queue of a slow watch.
        80 => {
            for _ in 0..1100 {
                let _ = store.put(&key, "flood").await;
            }
            store.barrier()
        }
        _ => store.put(key, fleet.unique().to_string()),
    };
    if let Err(error) = write.await {
        assert!(member.run.is_leaving.get(), "a write failed: {error}");
    }
}

async fn write_batch(member: &Member) {
    let (store, prefix) = (member.store(), format!("tree/batch/{}/", member.fleet.unique()));
    for index in 0..3 {
        let Ok(_) = store.put(format!("{prefix}{index}"), "part").await else { return };
    }
    sleep(member.fleet.time(0..=2000)).await;
    if let Ok(written) = store.remove_prefix(&prefix).await {
        assert_eq!(written.removed, 3, "a wrong count for {prefix}");
        member.count("prefix removal");
    }
}

/// Follows a prefix for some seconds, and compares with the store whenever no change is waiting.
async fn watch(member: &Member) {
    let (fleet, store) = (&member.fleet, member.store());
    let prefix = fleet.pick(&["tree/", "tree/a", "tree/a/"]).unwrap();
    let mut changes = if fleet.chance(50) { store.watch(prefix) } else { store.follow(prefix) };
    let (mut mirror, mut is_complete) = (Mirror::new(), false);
    let (end, slowness) =
        (fleet.now() + fleet.time(500..=8000), fleet.pick(&[0, 0, 30, 300]).unwrap());
    let mut has_compared = false;
    while fleet.now() < end || !has_compared {
        match timeout(SECOND / 20, changes.next()).await {
            Ok(Some(change)) => apply(&mut mirror, &mut is_complete, change),
            Ok(None) => return,
            Err(_) => {
                assert!(is_complete, "a watch has stopped before it was complete");
                let entries = store.list(prefix);
                // Reading the store expires entries, which the watch reports afterwards.
                if let Ok(Some(change)) = timeout(SECOND / 1000, changes.next()).await {
                    apply(&mut mirror, &mut is_complete, change);
                    continue;
                }
                assert_eq!(mirror, versions(entries), "the changes do not add up to the store");
                has_compared = true;
                sleep(fleet.time(0..=500)).await;
            }
        }
        if slowness > 0 && fleet.now() < end {
            sleep(fleet.time(0..=slowness)).await;
        }
    }
    check_pages(member, prefix);
    member.count("watch");
}

fn apply(mirror: &mut Mirror, is_complete: &mut bool, change: Change) {
    match change {
        Change::Snapshot(all) => (*mirror, *is_complete) = (versions(all), true),
        Change::Ready => *is_complete = true,
        Change::Gap => (*mirror, *is_complete) = (Mirror::new(), false),
        Change::Put(entry) => {
            let before = mirror.insert(entry.key.clone(), entry.version);
            assert_ne!(before, Some(entry.version), "{} was reported twice", entry.key);
        }
        Change::Removed(entry) | Change::Expired(entry) => {
            let before = mirror.remove(&entry.key);
            assert_eq!(before, Some(entry.version), "{} has lost another value", entry.key);
        }
        _ => {}
    }
}

fn versions(entries: Vec<Entry>) -> Mirror {
    entries.into_iter().map(|entry| (entry.key, entry.version)).collect()
}

fn check_pages(member: &Member, prefix: &str) {
    let (store, bytes) = (member.store(), member.fleet.number(1..=1500));
    let mut listed: Vec<Entry> = Vec::new();
    loop {
        let page = store.list_after(prefix, listed.last().map_or("", |last| &last.key), bytes);
        if page.is_empty() {
            return assert_eq!(listed, store.list(prefix), "the pages differ from the list");
        }
        listed.extend(page);
        assert!(listed.is_sorted_by(|a, b| a.key < b.key), "a page repeats a key");
    }
}
