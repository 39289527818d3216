//! Locks are exclusive and fair, their fencing tokens rise, they last as long as promised, and
//! they are released.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::time::Duration;

use mingle_council::{Error, Lock, Name, Status};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::{Script, Workload, ensure, lock_scripts};
use crate::SECOND;
use crate::conditions::{A_VOTER, COUNCIL};
use crate::disruptions::Scene;
use crate::fleet::{Fleet, Run};
use crate::member::Member;
use crate::promises::{Deadline, Promise};
use crate::site::Site;

const NAMES: [&str; 3] = ["first", "second", "third"];
/// A lock that stays held until the end.
const KEPT: &str = "kept";
const HOUR: Duration = Duration::from_secs(3600);
/// The time after which a call to the council has failed at the latest.
pub(super) const LONGEST_CALL: Duration = Duration::from_secs(21);

/// Accepts the failure of a call that needs a lease. If a voter has failed, the manual asks for a
/// TTL of 20 round trips. Otherwise it asks for ten, which matters if the voters are far apart.
#[track_caller]
pub(super) fn tolerate_loss(
    member: &Member,
    operation: &str,
    began: Duration,
    ttl: Duration,
    why: &Error,
) {
    let (fleet, round_trip) = (&member.fleet, member.fleet.plan.topology.round_trip());
    let runs = member.voters().into_iter().filter_map(|name| fleet.runs_of(&name).pop());
    let sites: BTreeSet<_> =
        runs.map(|run| fleet.plan.topology.site_of(run.host, fleet.plan.voters)).collect();
    if matches!(why, Error::Lost) && sites.len() > 1 && ttl < 10 * round_trip {
        return;
    }
    let is_short = ttl < 20 * round_trip;
    member.tolerate(operation, began, Some(if is_short { A_VOTER } else { COUNCIL }), why);
}

#[derive(Default)]
pub(super) struct Locks {
    holders: Holders,
    /// The locks that only a release can free, each with the run that has requested it.
    long: RefCell<Vec<(String, Rc<Run>)>>,
    /// The locks that members have detached before their shutdown.
    detached: RefCell<Vec<String>>,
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
            last.lock.strong_count() == 0
                || member.fleet.pauses.has(&last.run.id, member.fleet.now()),
            "{name} has passed on, and {} was not told",
            last.run.name()
        );
        assert!(
            last.fence < fence,
            "the fencing token of {name} went from {} to {fence}",
            last.fence
        );
        member.fleet.checked(Promise::LockIsExclusive);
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
        &["lock", "free lock", "long lock", "lock list"]
    }

    fn is_blocked(&self, fleet: &Fleet) -> bool {
        fleet.victims.has(COUNCIL, fleet.now())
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
        member.repeat(&self, 1500, async |_: &Self, member: &Member| take_free(member).await);
    }

    fn outlast<'a>(&'a self, scene: Scene<'a>) -> Script<'a> {
        lock_scripts::outlast(&scene)
    }

    fn before_shutdown<'a>(&'a self, member: &'a Member) -> Script<'a> {
        let name = member.fleet.unique().to_string();
        self.long.borrow_mut().push((name.clone(), Rc::clone(&member.run)));
        Box::pin(async move {
            if let Ok(Ok(lock)) = timeout(SECOND, member.council().lock(name).ttl(HOUR)).await {
                spawn_local(async move { lock.lost().await });
            }
            let name = format!("detached {}", member.fleet.unique());
            if let Ok(Ok(lock)) = timeout(SECOND, member.council().lock(&name).ttl(HOUR)).await {
                let _ticket = lock.detach();
                self.detached.borrow_mut().push(name);
            }
        })
    }

    fn finish<'a>(&'a self, site: &'a Site) -> Script<'a> {
        Box::pin(async move {
            site.eventually(async || self.are_all_released(site).await).await;
            lock_scripts::finish(site).await;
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
            Ok(Err(error)) => return tolerate_loss(member, "a lock", asked, ttl, &error),
        };
        self.holders.add(member, name, &lock);
        member.count("lock");
        if fleet.chance(20) && lock.is_held() {
            return self.hand_over(member, name, Rc::into_inner(lock).unwrap(), asked, ttl).await;
        }
        if let Ok(why) = timeout(fleet.spread_time(100, 10_000), lock.lost()).await {
            tolerate_loss(member, "a renewal", asked, ttl, &why);
            let age = fleet.now() - asked;
            assert!(!lock.is_held(), "a lost lock is held");
            assert!(
                age + SECOND / 100 > ttl * 95 / 100 || member.run.is_leaving.get(),
                "a lock for {ttl:?} was lost after {age:?}: {why}"
            );
            fleet.checked(Promise::LockIsNotLostEarly);
        }
    }

    /// Renews a lock for another process, which then resumes it or vanishes.
    async fn hand_over(
        &self,
        member: &Member,
        name: &str,
        lock: Lock,
        asked: Duration,
        ttl: Duration,
    ) {
        let (fleet, council, fence) = (&member.fleet, member.council(), lock.fence());
        let ticket = lock.detach();
        let sent = fleet.now();
        let renewal = match council.renew(ticket).await {
            Ok(renewal) => renewal,
            Err(error) => return tolerate_loss(member, "a detached renewal", asked, ttl, &error),
        };
        assert_eq!(renewal.fence, fence, "a renewal has changed the fencing token");
        if fleet.chance(60) {
            let until = sent + renewal.valid_for;
            let is_last = self.holders.last(name).is_some_and(|(last, _)| last == fence);
            assert!(is_last || fleet.now() >= until, "{name} was renewed after it had passed on");
            self.holders.promise(name, fence, until);
        } else {
            let lock = match council.resume(ticket).await {
                Ok(lock) => lock,
                Err(error) => return tolerate_loss(member, "a resumption", asked, ttl, &error),
            };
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
        let (began, status) = (member.fleet.now(), member.council().status().await);
        // It reports an election instead of waiting for its end.
        let Ok(Status { leader: Some(leader), held, .. }) = status else {
            return member.tolerate("a list of locks", began, Some(A_VOTER), &status);
        };
        member.count("lock list");
        let is_listed = held.iter().any(|held| held.name == Name::lock(KEPT));
        assert!(is_listed, "{leader} shows a held lock as free");
    }

    async fn are_all_released(&self, site: &Site) -> Result<(), String> {
        let slot = &site.slots_of(&site.fleets[0])[0];
        let status = slot.call(async |member| member.council().status().await).await.unwrap();
        ensure!(status.leader.is_some(), "the council has no leader: {status:?}");
        let is_held = |name: &str| status.held.iter().any(|held| held.name == Name::lock(name));
        // A process that was killed could not release its locks.
        let must_release = |run: &Run| run.is_running() || run.has_shut_down.get();
        for (name, run) in self.long.borrow().iter().filter(|(_, run)| must_release(run)) {
            ensure!(!is_held(name), "{} has not released the lock {name}", run.name());
        }
        ensure!(!NAMES.into_iter().any(is_held), "an abandoned lease has not expired: {status:?}");
        for name in &*self.detached.borrow() {
            assert!(is_held(name), "a shutdown has released the lock {name}");
            site.checked(Promise::DetachedLockOutlastsShutdown);
        }
        Ok(())
    }
}

/// Takes and releases a lock that nobody else wants. Each call ends in time, also without quorum.
async fn take_free(member: &Member) {
    let (fleet, name) = (&member.fleet, format!("free {}", member.fleet.unique()));
    let ttl = (10 * SECOND).max(20 * fleet.plan.topology.round_trip());
    let check = |began: Duration, result: &Result<(), Error>| {
        let (time, limit) = (fleet.now() - began, fleet.limit(Deadline::Call, began));
        match result {
            Ok(()) if member.may_fail(began, Some(COUNCIL)) => {}
            Ok(()) => fleet.check_time(Promise::FreeLockIsGranted, time, limit),
            Err(_) if member.may_fail(began, None) => {}
            Err(error) => {
                member.tolerate("a free lock", began, Some(COUNCIL), error);
                fleet.check_time(Promise::CallWithoutQuorumFails, time, LONGEST_CALL);
            }
        }
    };
    // The second request shows that the release has taken effect.
    for _ in 0..2 {
        let (asked, result) = (fleet.now(), member.council().lock(&name).ttl(ttl).no_wait().await);
        check(asked, &result.as_ref().map(drop).map_err(Error::clone));
        let Ok(lock) = result else { return };
        let (began, result) = (fleet.now(), lock.release().await);
        check(began, &result);
        if result.is_err() {
            return;
        }
    }
    member.count("free lock");
}
