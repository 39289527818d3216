//! Locks are exclusive and fair, their fencing tokens rise, they last as long as promised, and
//! they are released.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use mingle_council::{Error, Lock, Name, Status};
use tokio::sync::oneshot;
use tokio::task::{JoinSet, spawn_local};
use tokio::time::{sleep, timeout};

use super::{Script, Workload, ensure};
use crate::SECOND;
use crate::faults::{Fault, isolate};
use crate::fleet::Run;
use crate::member::Member;
use crate::site::Site;

const NAMES: [&str; 3] = ["first", "second", "third"];
/// A lock that stays held until the end.
const KEPT: &str = "kept";
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub(super) struct Locks {
    holders: Holders,
    /// The locks that only a release can free, each with the run that has requested it.
    long: RefCell<Vec<(String, Rc<Run>)>>,
}

/// The last holder of each lock or election.
#[derive(Default)]
pub(super) struct Holders(RefCell<BTreeMap<String, Holder>>);

struct Holder {
    lock: Weak<Lock>,
    fence: u64,
    run: Rc<Run>,
    /// The time until which it was promised the lock, which also counts if it crashes.
    promised_until: Duration,
}

impl Holders {
    /// Checks a new holder against the one before it. A paused process can learn of its lock too late.
    pub(super) fn add(&self, member: &Member, name: &str, lock: &Rc<Lock>) {
        if !lock.is_held() {
            return;
        }
        let (fence, run) = (lock.fence(), Rc::clone(&member.run));
        let new = Holder { lock: Rc::downgrade(lock), fence, run, promised_until: Duration::ZERO };
        let Some(last) = self.0.borrow_mut().insert(name.to_owned(), new) else { return };
        assert!(last.lock.upgrade().is_none_or(|lock| !lock.is_held()), "{name} has two holders");
        // A holder drops its lock as soon as `Lock::lost` returns.
        assert!(
            last.lock.strong_count() == 0 || member.fleet.plan.faults.contains(&Fault::Pause),
            "{name} has passed on, and {} was not told",
            last.run.name()
        );
        assert!(
            last.fence < fence,
            "the fencing token of {name} went from {} to {fence}",
            last.fence
        );
        let (until, holder) = (last.promised_until, last.run.name());
        assert!(
            member.fleet.now() >= until || last.run.is_leaving.get(),
            "{name} was promised to {holder} until {until:?}"
        );
    }

    /// Returns the fencing token of the last holder, and whether it is still the holder.
    pub(super) fn last(&self, name: &str) -> Option<(u64, bool)> {
        let holders = self.0.borrow();
        let last = holders.get(name)?;
        Some((last.fence, last.lock.upgrade().is_some_and(|lock| lock.is_held())))
    }

    fn promise(&self, name: &str, fence: u64, until: Duration) {
        if let Some(holder) = self.0.borrow_mut().get_mut(name).filter(|it| it.fence == fence) {
            holder.promised_until = until;
        }
    }
}

impl Workload for Locks {
    fn successes(&self) -> &'static [&'static str] {
        &["lock", "long lock", "lock list"]
    }

    fn prepare<'a>(&'a self, site: &'a Site) -> Script<'a> {
        Box::pin(async move {
            let slot = &site.slots()[0];
            let take = async |member: &Member| member.council().lock(KEPT).ttl(HOUR).await;
            let _ticket = slot.call(take).await.unwrap().detach();
        })
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        member.repeat(&self, 900, Self::contend);
        member.repeat(&self, 2000, Self::take_for_an_hour);
        member.repeat(&self, 1500, Self::list);
    }

    fn before_shutdown<'a>(&'a self, member: &'a Member) -> Script<'a> {
        let name = member.fleet.unique().to_string();
        self.long.borrow_mut().push((name.clone(), Rc::clone(&member.run)));
        Box::pin(async move {
            if let Ok(Ok(lock)) = timeout(SECOND, member.council().lock(name).ttl(HOUR)).await {
                spawn_local(async move { lock.lost().await });
            }
        })
    }

    fn finish<'a>(&'a self, site: &'a Site) -> Script<'a> {
        Box::pin(async move {
            site.eventually(async || self.are_all_released(site).await).await;
            check_order_of_waiters(site).await;
            check_short_outage(site).await;
            check_long_outage(site).await;
        })
    }
}

impl Locks {
    async fn contend(&self, member: &Member) {
        let (fleet, name) = (&member.fleet, member.fleet.pick(&NAMES).unwrap());
        let (ttl, asked) = (fleet.plan.topology.usable_ttl(fleet.time(2000..=8000)), fleet.now());
        let request = member.council().lock(name).ttl(ttl);
        let request = if fleet.chance(40) { request.no_wait() } else { request };
        let lock = match timeout(fleet.time(100..=10_000), request).await {
            Ok(Ok(lock)) => Rc::new(lock),
            Ok(Err(Error::Busy(_))) | Err(_) => return,
            Ok(Err(error)) => return member.tolerate("a lock", &error),
        };
        self.holders.add(member, name, &lock);
        member.count("lock");
        if fleet.chance(20) && lock.is_held() {
            return self.hand_over(member, name, Rc::into_inner(lock).unwrap()).await;
        }
        if let Ok(why) = timeout(fleet.spread_time(100, 10_000), lock.lost()).await {
            member.tolerate("a renewal", &why);
            let age = fleet.now() - asked;
            assert!(!lock.is_held(), "a lost lock is held");
            assert!(
                age > ttl * 9 / 10 || member.run.is_leaving.get(),
                "a lock for {ttl:?} was lost after {age:?}: {why}"
            );
        }
    }

    /// Renews a lock for another process, which then resumes it or vanishes.
    async fn hand_over(&self, member: &Member, name: &str, lock: Lock) {
        let (fleet, council, fence) = (&member.fleet, member.council(), lock.fence());
        let ticket = lock.detach();
        let sent = fleet.now();
        let Ok(renewal) = council.renew(ticket).await else { return };
        assert_eq!(renewal.fence, fence, "a renewal has changed the fencing token");
        if fleet.chance(60) {
            let until = sent + renewal.valid_for;
            let is_last = self.holders.last(name).is_some_and(|(last, _)| last == fence);
            assert!(is_last || fleet.now() >= until, "{name} was renewed after it had passed on");
            self.holders.promise(name, fence, until);
        } else if let Ok(lock) = council.resume(ticket).await {
            assert_eq!(lock.fence(), fence, "a resumed lock has another fencing token");
            let is_last = self.holders.last(name).is_some_and(|(last, _)| last == fence);
            assert!(is_last || !lock.is_held(), "{name} was resumed after it had passed on");
        }
    }

    /// Takes a lock that only a release can free, and gives it up in any of the possible ways.
    async fn take_for_an_hour(&self, member: &Member) {
        let (fleet, name) = (&member.fleet, member.fleet.unique().to_string());
        self.long.borrow_mut().push((name.clone(), Rc::clone(&member.run)));
        let request = member.council().lock(name).ttl(HOUR);
        let Ok(Ok(lock)) = timeout(fleet.spread_time(10, 3000), request).await else { return };
        member.count("long lock");
        sleep(fleet.time(0..=3000)).await;
        let patience = fleet.time(0..=2000);
        match fleet.number(0..=2) {
            0 => drop(lock),
            1 => drop(timeout(patience, lock.release()).await),
            _ => drop(timeout(patience, member.council().release(lock.detach())).await),
        }
    }

    async fn list(&self, member: &Member) {
        let Ok(Status { leader: Some(leader), held, .. }) = member.council().status().await else {
            return member.tolerate("a list of locks", &"there is no leader");
        };
        member.count("lock list");
        let is_listed = held.iter().any(|held| held.name == Name::lock(KEPT));
        assert!(is_listed, "{leader} shows a held lock as free");
    }

    async fn are_all_released(&self, site: &Site) -> Result<(), String> {
        let slot = &site.slots_of(&site.fleets[0])[0];
        let status = slot.call(async |member| member.council().status().await).await.unwrap();
        let are_well = status.voters.iter().all(|voter| voter.problem.is_none());
        ensure!(status.leader.is_some() && are_well, "the council has not recovered: {status:?}");
        let is_held = |name: &str| status.held.iter().any(|held| held.name == Name::lock(name));
        // A process that was killed could not release its locks.
        let must_release = |run: &Run| run.is_running() || run.has_shut_down.get();
        for (name, run) in self.long.borrow().iter().filter(|(_, run)| must_release(run)) {
            ensure!(!is_held(name), "{} has not released the lock {name}", run.name());
        }
        ensure!(!NAMES.into_iter().any(is_held), "an abandoned lease has not expired: {status:?}");
        Ok(())
    }
}

/// Checks that waiters get a lock in the order of their requests, also after one has given up.
async fn check_order_of_waiters(site: &Site) {
    let slots = site.slots_of(&site.fleets[0]);
    let take = async |member: &Member| member.council().lock("line").await.unwrap();
    let first = slots[0].call(take).await;
    let list = async |member: &Member| member.council().status().await.unwrap().held;
    let await_waiters = async |count: usize| {
        site.eventually(async || {
            let held = slots[0].call(list).await;
            let line = held.iter().find(|held| held.name == Name::lock("line"));
            ensure!(
                line.is_some_and(|line| line.waiters.len() == count),
                "{line:?} lacks {count} waiters"
            );
            Ok(())
        })
        .await;
    };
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
        await_waiters(cancels.len()).await;
    }
    cancels.remove(site.number(0..=2));
    await_waiters(cancels.len()).await;
    slots[0].call(async move |_| first.release().await).await.unwrap();
    let mut grants: Vec<_> = waiters.join_all().await.into_iter().flatten().collect();
    grants.sort_unstable();
    assert!(grants.is_sorted_by_key(|(_, place)| place), "a waiter was overtaken: {grants:?}");
}

/// It leaves 5.5 s for a renewal. So does the default of `mingle lock`, which ends its command early.
const SHORT_TTL: Duration = Duration::from_millis(7334);

/// Checks that locks outlast an outage of up to 4 s, as the manual says.
async fn check_short_outage(site: &Site) {
    let (slots, mut locks) = (site.slots_of(&site.fleets[0]), Vec::new());
    // The pauses spread the renewals, so that one of them begins just after the outage.
    for slot in slots.iter().cycle().take(8) {
        let take = async |member: &Member| {
            // After the outage, a renewal needs a new connection, and may have to find a new leader.
            let ttl = SHORT_TTL + 10 * member.fleet.plan.topology.round_trip();
            member.council().lock(format!("short {}", member.fleet.unique())).ttl(ttl).await
        };
        locks.push((slot.run(), slot.call(take).await.unwrap()));
        sleep(site.time(0..=500)).await;
    }
    let victim = site.pick(&slots[..slots.len().min(8)]).unwrap();
    site.during_fault(isolate(site, &victim, site.time(3000..=3999))).await;
    sleep(6 * SECOND + 10 * site.plan.topology.round_trip()).await;
    for (holder, lock) in locks {
        assert!(lock.is_held(), "{} has lost its lock after a short outage", holder.name());
    }
}

/// Checks that a partitioned holder learns that it has lost its lock.
async fn check_long_outage(site: &Site) {
    let slot = site.pick(&site.slots_of(&site.fleets[0])).unwrap();
    let ttl = site.plan.topology.usable_ttl(2 * SECOND);
    let take = async move |member: &Member| member.council().lock("long").ttl(ttl).await;
    let lock = slot.call(take).await.unwrap();
    // The only voter of a council keeps its lock.
    let wait = slot.call(async move |_| {
        let is_told = timeout(ttl + SECOND, lock.lost()).await.is_ok();
        assert!(is_told || lock.is_held(), "a lock has expired, and its holder was not told");
    });
    tokio::join!(site.during_fault(isolate(site, &slot, ttl + SECOND)), wait);
}
