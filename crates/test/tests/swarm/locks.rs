//! Locks are exclusive, outlast short outages, and come back.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use mingle_council::{Lock, Name, Status};
use mingle_test::{Host, World};
use tokio::time::{Instant, sleep, timeout};

use super::{Hosts, Member};
use crate::SECOND;

const NAMES: [&str; 2] = ["first", "second"];
const KEPT: &str = "kept";
/// The time for a council to work again after all faults have ended.
const RECOVERY: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Ledger {
    /// The last holder of each lock, and its fence.
    holders: RefCell<BTreeMap<&'static str, (Weak<Lock>, u64)>>,
    /// The locks for an hour, each with the run that has asked for it.
    long: RefCell<Vec<(String, Weak<Member>)>>,
}

/// Takes a lock that stays held until the end.
pub(super) async fn keep_one(host: &Host<Rc<Member>>) {
    let take = async |member: &Rc<Member>| member.council.lock(KEPT).ttl(3600 * SECOND).await;
    let _ticket = host.run(take).await.unwrap().detach();
}

pub(super) async fn list(member: &Rc<Member>) {
    let Ok(Status { leader: Some(leader), held, .. }) = member.council.status().await else {
        return;
    };
    member.count("list");
    assert!(
        held.iter().any(|held| held.name == Name::lock(KEPT)),
        "{leader} shows a held lock as free"
    );
}

pub(super) async fn contend(member: &Rc<Member>) {
    let (name, ttl) =
        (NAMES[usize::from(member.host.random(0..2) == 0)], member.time(2000..=12_000));
    let (request, asked) = (member.council.lock(name).ttl(ttl), Instant::now());
    let request = if member.host.random(0..2) == 0 { request.no_wait() } else { request };
    let Ok(Ok(lock)) = timeout(member.time(100..=20_000), request).await else { return };
    let lock = Rc::new(lock);
    if lock.is_held() {
        member.count("lock");
        let holder = (Rc::downgrade(&lock), lock.fence());
        if let Some((last, fence)) = member.ledger.locks.holders.borrow_mut().insert(name, holder) {
            assert!(last.upgrade().is_none_or(|last| !last.is_held()), "{name} has two holders");
            assert!(fence < lock.fence(), "the fence of {name} has not risen");
        }
    }
    if let Ok(why) = timeout(member.time(0..=10_000), lock.lost()).await {
        let age = asked.elapsed();
        assert!(age > ttl * 9 / 10, "a lock for {ttl:?} was lost after {age:?}: {why}");
    }
}

/// Takes a lock that only a release can free, and gives it up in any of the possible ways.
pub(super) async fn take_for_an_hour(member: &Rc<Member>) {
    let name = member.unique().to_string();
    member.ledger.locks.long.borrow_mut().push((name.clone(), Rc::downgrade(member)));
    let request = member.council.lock(name).ttl(3600 * SECOND);
    let Ok(Ok(lock)) = timeout(member.time(10..=3000), request).await else { return };
    member.count("long lock");
    sleep(member.time(0..=5000)).await;
    let patience = member.time(0..=2000);
    match member.host.random(0..3) {
        0 => drop(lock),
        1 => drop(timeout(patience, lock.release()).await),
        _ => drop(timeout(patience, member.council.release(lock.detach())).await),
    }
}

pub(super) async fn check(world: &World, hosts: &Hosts, ledger: &super::Ledger) {
    for host in hosts {
        let take = async |member: &Rc<Member>| {
            while member.council.lock(NAMES[0]).await.is_err() {
                sleep(SECOND).await;
            }
        };
        assert!(timeout(RECOVERY, host.run(take)).await.is_ok(), "{} gets no lock", host.name());
    }
    // A process that was killed could not release its locks.
    let mut long = ledger.locks.long.take();
    long.retain(|(_, run)| run.strong_count() > 0);
    let end = world.elapsed() + RECOVERY;
    loop {
        let status = hosts[0].run(async |member| member.council.status().await).await.unwrap();
        let is_held = |name: &String| status.held.iter().any(|held| held.name == Name::lock(name));
        let left: Vec<_> = long.iter().map(|(name, _)| name).filter(|name| is_held(name)).collect();
        let works =
            status.leader.is_some() && status.voters.iter().all(|voter| voter.problem.is_none());
        if works && left.is_empty() {
            return;
        }
        assert!(
            world.elapsed() < end,
            "the locks {left:?} were never released, or a voter is unwell: {status:?}"
        );
        world.sleep(SECOND).await;
    }
}

/// It leaves 5.5 s for a renewal. So does the default of `mingle lock`, which ends its command early.
const SHORT_TTL: Duration = Duration::from_millis(7334);

/// Checks that locks outlast an outage of up to 4 s, as the manual says.
pub(super) async fn check_short_outage(world: &World, hosts: &Hosts) {
    let time = |millis| Duration::from_millis(world.random(millis));
    let mut locks = Vec::new();
    // The pauses spread the renewals, so that one of them begins just after the outage.
    for host in hosts.iter().chain(hosts) {
        let take = async |member: &Rc<Member>| {
            member.council.lock(format!("short {}", member.unique())).ttl(SHORT_TTL).await
        };
        locks.push((host.name(), host.run(take).await.unwrap()));
        world.sleep(time(0..500)).await;
    }
    let first = usize::try_from(world.random(..)).unwrap() % hosts.len();
    world.partition(hosts.iter().skip(first).take(2)).await;
    world.sleep(time(3000..4000)).await;
    world.heal().await;
    world.sleep(10 * SECOND).await;
    for (holder, lock) in locks {
        assert!(lock.is_held(), "{holder} has lost its lock after a short outage");
    }
}
