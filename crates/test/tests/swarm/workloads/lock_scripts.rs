//! Situations of locks that random operations rarely reach: queues, outages and failed holders.

use std::time::Duration;

use mingle_council::{Lock, Name};
use tokio::sync::oneshot;
use tokio::task::{JoinSet, spawn_local};
use tokio::time::{sleep, timeout};

use super::{Script, concurrently, ensure};
use crate::conditions::{A_VOTER, COUNCIL};
use crate::disruptions::{Scene, make_victim};
use crate::faults::partition;
use crate::member::Member;
use crate::promises::{Deadline, Promise};
use crate::site::{Site, Slot};
use crate::{SECOND, recovery};

pub(super) fn outlast<'a>(scene: &Scene<'a>) -> Script<'a> {
    let voters = scene.bystander.host.output().voters();
    if voters.len() < 3 && voters.iter().any(|name| name == scene.victim.run().name()) {
        return Box::pin(async {});
    }
    concurrently([
        Box::pin(pass_from_failed_holder(scene.clone())) as Script<'a>,
        Box::pin(pass_failed_waiter(scene.clone())),
    ])
}

pub(super) async fn finish(site: &Site) {
    check_order_of_waiters(site).await;

    check_short_outage(site).await;
    check_long_outage(site).await;
}

/// Returns a TTL that outlasts an election.
fn safe_ttl(site: &Site) -> Duration {
    site.time(2000..=10_000).max(20 * site.plan.topology.round_trip())
}

async fn take(member: &Member, name: String, ttl: Duration) -> Lock {
    member.council().lock(name).ttl(ttl).await.unwrap()
}

/// Lets a member queue for a lock, and keep it until it is lost.
async fn queue(slot: &Slot, name: &str, ttl: Duration) {
    let name = name.to_owned();
    let spawn = async move |member: &Member| {
        let request = member.council().lock(name).ttl(ttl);
        spawn_local(async move { Some(request.await.ok()?.lost().await) });
    };
    slot.call(spawn).await;
}

async fn await_waiters(site: &Site, slot: &Slot, name: &str, count: usize) {
    let list = async |member: &Member| member.council().status().await.unwrap().held;
    site.eventually(async || {
        let held = slot.call(list).await;
        let line = held.iter().find(|held| held.name == Name::lock(name));
        ensure!(
            line.is_some_and(|line| line.waiters.len() == count),
            "{line:?} lacks {count} waiters"
        );
        Ok(())
    })
    .await;
}

/// Checks that a bystander gets a lock as soon as the victim's lease has expired.
async fn check_grant(
    scene: &Scene<'_>,
    promise: Promise,
    ttl: Duration,
    lock: impl Future<Output = Lock>,
) -> Lock {
    let site = scene.site;
    let (lock, failed) = tokio::join!(lock, scene.failure());
    let limit = ttl * 105 / 100 + site.limit(Deadline::Call, failed);
    site.check_time(promise, site.now() - failed, limit);
    lock
}

async fn pass_from_failed_holder(scene: Scene<'_>) {
    let (site, ttl) = (scene.site, safe_ttl(scene.site));
    let name = format!("holder {}", site.unique());
    queue(scene.victim, &name, ttl).await;
    await_waiters(site, scene.bystander, &name, 0).await;
    let shared = name.clone();
    let lock = scene.bystander.host.run(async move |member| take(member, shared, ttl).await);
    await_waiters(site, scene.bystander, &name, 1).await;
    let lock = check_grant(&scene, Promise::LockPassesFromFailedHolder, ttl, lock).await;
    scene.bystander.call(async move |_| lock.release().await).await.unwrap();
}

/// The first holder also keeps its lock while the council may elect another leader.
async fn pass_failed_waiter(scene: Scene<'_>) {
    let (site, ttl) = (scene.site, safe_ttl(scene.site));
    let name = format!("waiter {}", site.unique());
    let request = || {
        let name = name.clone();
        scene.bystander.host.run(async move |member| take(member, name, ttl).await)
    };
    let first = request().await;
    queue(scene.victim, &name, ttl).await;
    await_waiters(site, scene.bystander, &name, 1).await;
    let last = request();
    await_waiters(site, scene.bystander, &name, 2).await;
    let release = async {
        let failed = scene.failure().await;
        sleep(ttl).await;
        assert!(first.is_held(), "a bystander has lost its lock");
        if site.victims.has(A_VOTER, failed) && !site.victims.has(COUNCIL, failed) {
            site.checked(Promise::LockOutlastsFailedVoter);
        }
        scene.bystander.call(async move |_| first.release().await).await.unwrap();
    };
    let (last, ()) =
        tokio::join!(check_grant(&scene, Promise::LockPassesFailedWaiter, ttl, last), release);
    scene.bystander.call(async move |_| last.release().await).await.unwrap();
}

/// Checks that waiters get a lock promptly in the order of their requests, also after one has given up.
async fn check_order_of_waiters(site: &Site) {
    let (slots, ttl) = (site.slots_of(&site.fleets[0]), 30 * SECOND);
    let take = async move |member: &Member| take(member, "line".to_owned(), ttl).await;
    let first = slots[0].call(take).await;
    let (mut waiters, mut cancels) = (JoinSet::new(), Vec::new());
    for place in 0..4 {
        let (slot, (cancel, cancelled)) = (site.pick(&slots).unwrap(), oneshot::channel::<()>());
        let wait = async move |member: &Member| {
            tokio::select! {
                lock = take(member) => Some((lock.fence(), place)),
                _ = cancelled => None,
            }
        };
        waiters.spawn_local(async move { slot.call(wait).await });
        cancels.push(cancel);
        await_waiters(site, &slots[0], "line", cancels.len()).await;
    }
    let began = site.now();
    cancels.remove(site.number(0..=2));
    await_waiters(site, &slots[0], "line", cancels.len()).await;
    slots[0].call(async move |_| first.release().await).await.unwrap();
    let mut grants: Vec<_> = waiters.join_all().await.into_iter().flatten().collect();
    grants.sort_unstable();
    assert!(grants.is_sorted_by_key(|(_, place)| place), "a waiter was overtaken: {grants:?}");
    let limit = 2 * site.limit(Deadline::Call, began);
    site.check_time(Promise::WaitersKeepTheirOrder, site.now() - began, limit);
}

/// It leaves 5.5 s for a renewal. So does the default of `mingle lock`, which ends its command early.
const SHORT_TTL: Duration = Duration::from_millis(7334);

/// Checks that locks outlast an outage of up to 4 s, as the manual says.
async fn check_short_outage(site: &Site) {
    let (slots, mut locks) = (site.slots_of(&site.fleets[0]), Vec::new());
    // After the outage, a renewal needs a new connection, and may have to find a new leader.
    let ttl = SHORT_TTL + 10 * site.plan.topology.round_trip();
    // The pauses spread the renewals, so that one of them begins just after the outage.
    for slot in slots.iter().cycle().take(8) {
        let name = format!("short {}", site.unique());
        locks.push((slot.run(), slot.call(async move |it| take(it, name, ttl).await).await));
        sleep(site.time(0..=500)).await;
    }
    let (victim, length) =
        (site.pick(&slots[..slots.len().min(8)]).unwrap(), site.time(3000..=3999));
    make_victim(site, victim.run().name());
    let outage = partition(site, &victim);
    sleep(length).await;
    drop(outage);
    sleep(6 * SECOND + 10 * site.plan.topology.round_trip()).await;
    for (holder, lock) in locks {
        assert!(lock.is_held(), "{} has lost its lock after a short outage", holder.name());
    }
    site.checked(Promise::LockOutlastsOutage);
    recovery::after_disruption(site, Duration::ZERO).await;
}

/// Checks that a partitioned holder learns that it has lost its lock.
async fn check_long_outage(site: &Site) {
    let slot = site.pick(&site.slots_of(&site.fleets[0])).unwrap();
    let ttl = site.plan.topology.usable_ttl(2 * SECOND);
    let lock = slot.call(async move |member| take(member, "long".to_owned(), ttl).await).await;
    make_victim(site, slot.run().name());
    let outage = partition(site, &slot);
    // The only voter of a council keeps its lock.
    let wait = async move |_: &Member| {
        let is_told = timeout(ttl + SECOND, lock.lost()).await.is_ok();
        assert!(is_told || lock.is_held(), "a lock has expired, and its holder was not told");
    };
    slot.call(wait).await;
    drop(outage);
    recovery::after_disruption(site, ttl + SECOND).await;
}
