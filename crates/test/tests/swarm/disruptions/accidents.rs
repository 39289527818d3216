//! A member is reverted to a snapshot, gets an older disk, or has a file damaged. Afterwards all
//! replicas have the same content, no removed value has returned, and no write is lost in silence.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use mingle_store::{Entry, Store};
use tokio::time::sleep;

use super::{check_start, join, make_victim, require_progress};
use crate::member::{Member, STATE};
use crate::promises::{Deadline, Promise, UNUSED_CONNECTION};
use crate::recovery;
use crate::site::{Claim, Site, Slot, Stop};
use crate::workloads::ensure;

/// No other workload uses this store, so their data on the victim does not change in the lost time.
pub(crate) const STORE: &str = "accidents";
/// The time within which replicas find and repair a difference.
const REPAIR: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Accident {
    Revert,
    OlderDisk,
    FlippedBit,
    Truncation,
    Deletion,
}

/// The last value of each key, and all values that were replaced or removed.
#[derive(Default)]
struct Truth {
    present: BTreeMap<String, String>,
    gone: BTreeSet<String>,
}

pub(super) async fn run(site: &Site) {
    use Accident::{Deletion, FlippedBit, OlderDisk, Revert, Truncation};
    let is_ours = |slot: &Slot| slot.fleet().prefix == site.fleets[0].prefix;
    let is_spare = |slot: &Slot| {
        is_ours(slot) && slot.run().identity.disk.is_some() && !slot.host.is(|it| it.votes())
    };
    let Some(victim) = site.claim_one(is_spare) else { return join(site).await };
    let others = site.claim(site.number(1..=4), is_ours);
    let mut stores = vec![open(&victim).await];
    for other in &others {
        stores.push(open(other).await);
    }
    let all = [Revert, Revert, Revert, OlderDisk, FlippedBit, Truncation, Deletion];
    let (accident, mut truth) = (site.pick(&all).unwrap(), Truth::default());
    site.world.note(&format!("the accident of {} is {accident:?}", victim.run().name()));
    truth.write(site, &victim, &stores[0], 6).await;
    await_agreement(site, &stores).await;
    sleep(site.time(5000..=8000)).await;
    let (snapshot, image) = (victim.host.snapshot().await, victim.host.disk().image());
    truth.write(site, &victim, &stores[0], 4).await;
    await_agreement(site, &stores).await;
    sleep(site.time(3000..=90_000)).await;

    make_victim(site, victim.run().name());
    victim.stop(Stop::PowerCut).await;
    let (disk, file) = (victim.host.disk(), format!("{STATE}/store.{STORE}.replica"));
    let bytes = disk.read(&file).unwrap();
    match accident {
        Revert => site.wrong_clocks.begin(victim.run().host),
        OlderDisk => disk.restore(&image),
        // The first bytes contain the version, and a newer one rightly keeps the store from opening.
        FlippedBit => disk.flip_bit(&file, site.number(8 * 16..=8 * bytes.len() - 1)),
        Truncation => disk.write(&file, &bytes[..site.number(0..=bytes.len() - 1)]),
        Deletion => disk.remove(&file),
    }
    match accident {
        Revert => victim.revert(snapshot).await,
        _ => victim.start().await,
    }
    stores[0] = open(&victim).await;
    truth.write(site, &victim, &stores[0], if accident == Revert { 6 } else { 0 }).await;
    check_start(site, &victim).await;
    await_agreement(site, &stores).await;
    truth.check(&stores);
    site.checked(if accident == Revert {
        Promise::RevertIsRepaired
    } else {
        Promise::DamageIsRepaired
    });
    if accident == Revert {
        victim.host.set_clock(site.world.wall_clock()).await;
        site.wrong_clocks.end(victim.run().host, site.now());
    }
    for (slot, store) in [&victim].into_iter().chain(&others).zip(stores) {
        slot.call(async move |_| store.close().await).await;
    }
    drop(others);
    require_progress(site).await;
    recovery::after_disruption(site, UNUSED_CONNECTION).await;
}

async fn open(slot: &Slot) -> Store {
    slot.call(async |member: &Member| Store::open(&member.node, STORE).await.unwrap()).await
}

async fn await_agreement(site: &Site, stores: &[Store]) {
    let content = |store: &Store| {
        Vec::from_iter(store.list("").into_iter().map(|it| (it.key, it.value, it.version)))
    };
    let are_equal = async || {
        for other in &stores[1..] {
            let (ours, theirs) = (content(&stores[0]), content(other));
            let writes = [&stores[0], other].map(|store| store.status().writes);
            ensure!(ours == theirs && writes[0] == writes[1], "{ours:?} differs from {theirs:?}");
        }
        Ok(())
    };
    let (began, promise) = (site.now(), Promise::ReplicasHaveEqualContent);
    site.within(promise, began, site.limit(Deadline::Return, began) + REPAIR, are_equal).await;
}

impl Truth {
    /// Makes up to `most` writes in quick succession.
    async fn write(&mut self, site: &Site, slot: &Claim, store: &Store, most: usize) {
        let draw = |_| {
            (site.number(0..=5).to_string(), site.chance(75).then(|| site.unique().to_string()))
        };
        let (writes, store) =
            (Vec::from_iter((0..site.number(most.min(1)..=most)).map(draw)), store.clone());
        let all = Rc::new(writes);
        let writes = Rc::clone(&all);
        let write = async move |_: &Member| {
            let mut seen = Vec::new();
            for (key, value) in writes.iter() {
                seen.push(store.get(key).map(|entry| text(&entry)));
                match value {
                    Some(value) => store.put(key, value.clone()).await.unwrap(),
                    None => store.remove(key).await.unwrap(),
                };
            }
            seen
        };
        // A removal affects only the value that its member has seen.
        for ((key, value), seen) in all.iter().zip(slot.call(write).await) {
            if let Some(value) = value {
                self.present.insert(key.clone(), value.clone());
            } else if self.present.get(key) == seen.as_ref() {
                self.present.remove(key);
            }
            self.gone.extend(seen);
        }
    }

    fn check(&self, stores: &[Store]) {
        let present = Vec::from_iter(stores[0].list("").iter().map(text));
        let returned = present.iter().find(|value| self.gone.contains(*value));
        assert_eq!(returned, None, "a removed value has returned");
        for (key, value) in &self.present {
            let has_set_aside = |store: &Store| {
                store.status().undecided.iter().any(|item| item.value == value.as_bytes())
            };
            let is_kept = present.contains(value) || stores.iter().any(has_set_aside);
            assert!(is_kept, "the last value {value} of {key} is lost, and {present:?} remain");
        }
    }
}

fn text(entry: &Entry) -> String {
    String::from_utf8_lossy(&entry.value).into_owned()
}
