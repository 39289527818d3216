//! One disruption at a time, during which all other members must keep making progress.

pub(crate) mod accidents;
mod downloads;
mod failures;
mod leaks;
mod links;
mod voters;

use std::rc::Rc;
use std::time::Duration;

use mingle::State;
use mingle::join::Census;
use tokio::time::sleep;

pub(crate) use self::failures::{Failure, Scene};
use crate::conditions::{A_VOTER, COUNCIL};
use crate::faults::{choose_victim, partition, skew_clock, spoil_disk};
use crate::fleet::Identity;
use crate::member::Member;
use crate::promises::{Deadline, Promise, UNUSED_CONNECTION};
use crate::site::{Claim, Site, Slot, Stop};
use crate::workloads::{self, ensure, large};
use crate::{SECOND, recovery};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disruption {
    /// A member fails while others wait for it.
    Failure(Failure),
    /// A pause or a partition that is too short for a verdict.
    Hiccup,
    /// A crash and a start before the others have noticed it, often at another address.
    Restart,
    /// A graceful departure, often with large writes pending.
    Shutdown,
    Join,
    /// An operator removes a dead member.
    Removal,
    BadDisk,
    WrongClock,
    /// A member fails while the voters change.
    VoterChange,
    /// The link or the source of a new member's first sync fails.
    Download,
    /// A member is reverted to a snapshot, gets an older disk, or has a file damaged.
    Accident,
    /// A client fills the council with locks.
    Leak,
    /// The link between two members breaks, and both still reach a third.
    BrokenLink,
}

impl Disruption {
    pub(crate) const FAILURES: [Self; 4] = [
        Self::Failure(Failure::Kill),
        Self::Failure(Failure::PowerCut),
        Self::Failure(Failure::Pause),
        Self::Failure(Failure::Partition),
    ];

    /// Those that need no feature. Their number shares no factor with others that seeds take in turn.
    pub(crate) const GENERAL: [Self; 11] = [
        Self::FAILURES[0],
        Self::FAILURES[1],
        Self::FAILURES[2],
        Self::FAILURES[3],
        Self::Hiccup,
        Self::Restart,
        Self::Shutdown,
        Self::Join,
        Self::Removal,
        Self::BadDisk,
        Self::WrongClock,
    ];
}

/// Begins and ends in the calm.
pub(crate) async fn run(site: &Site, disruption: Disruption) {
    if site.fleets[0].members().len() == 1 && disruption != Disruption::Download {
        return join(site).await;
    }
    site.world.note(&format!("the next disruption is {disruption:?}"));
    match disruption {
        Disruption::Failure(how) => failures::run(site, how).await,
        Disruption::Hiccup => hiccup(site).await,
        Disruption::Restart => restart(site).await,
        Disruption::Shutdown => shut_down(site).await,
        Disruption::Join => join(site).await,
        Disruption::Removal => remove(site).await,
        Disruption::BadDisk => spoil(site).await,
        Disruption::WrongClock => set_clock(site).await,
        Disruption::VoterChange => voters::run(site).await,
        Disruption::Download => downloads::run(site).await,
        Disruption::Accident => accidents::run(site).await,
        Disruption::Leak => leaks::run(site).await,
        Disruption::BrokenLink => links::run(site).await,
    }
}

/// Lets operations begin, so that some are in flight when the disruption strikes.
async fn start_work(site: &Site) {
    site.is_working.set(true);
    sleep(site.time(500..=4000)).await;
}

/// Does the same once a failure no longer overlaps with the last change of members.
async fn start_work_in_stable_cluster(site: &Site) {
    let runs = site.fleets[0].all_runs();
    let times = runs.iter().flat_map(|it| [Some(it.began), it.ended.get(), it.last_change.get()]);
    let last_change = times.flatten().max().unwrap();
    let stable = last_change + Deadline::HostFailure.of(site.plan.profile);
    sleep(stable.saturating_sub(site.now())).await;
    start_work(site).await;
}

/// Returns a member of the first cluster, preferably a voter.
fn claim_victim(site: &Site) -> Claim {
    let slot = choose_victim(site, site.slots_of(&site.fleets[0])).unwrap();
    site.claim_this(&slot).unwrap()
}

/// Returns a member that is not a victim.
fn any_bystander(site: &Site) -> Rc<Slot> {
    let mut slots = site.slots_of(&site.fleets[0]);
    slots.retain(|slot| !site.victims.has(slot.run().name(), site.now()));
    site.pick(&slots).unwrap()
}

/// Excuses the operations from and to this member, until the next calm.
pub(crate) fn make_victim(site: &Site, name: &str) {
    site.victims.begin(name.to_owned());
    let voters = site.fleets[0].members().first().map(|it| it.voters()).unwrap_or_default();
    if voters.iter().any(|voter| voter == name) {
        site.victims.begin(A_VOTER.to_owned());
        if voters.len() < 3 {
            site.victims.begin(COUNCIL.to_owned());
        }
    }
}

/// Waits until the bystanders' open operations have ended, and each kind has succeeded anew.
pub(crate) async fn require_progress(site: &Site) {
    let (fleet, began) = (&site.fleets[0], site.now());
    let before = fleet.successes.borrow().clone();
    let open = fleet.bystanders(began).into_iter().map(|member| {
        (member.name().to_owned(), Rc::downgrade(&member.run.operations.replace(Rc::new(()))))
    });
    let open: Vec<_> = open.collect();
    site.is_working.set(true);
    site.eventually(async || {
        for (name, operations) in &open {
            ensure!(operations.strong_count() == 0, "an operation of {name} hangs since {began:?}");
        }
        let able = fleet.workloads.iter().filter(|workload| !workload.is_blocked(fleet));
        for kind in able.flat_map(|workload| workload.successes()) {
            ensure!(fleet.successes.borrow().get(kind) > before.get(kind), "no {kind} succeeds");
        }
        Ok(())
    })
    .await;
}

/// Checks that a member which is starting joins in time, and then has the data of the others.
async fn check_start(site: &Site, slot: &Slot) {
    let (fleet, run, began) = (&site.fleets[0], slot.run(), site.now());
    // The wait for a failed member ends with the verdict.
    let has_failed = |name: &String| fleet.runs_of(name).last().is_some_and(|it| it.id != run.id);
    let is_other_down = site.victims.since(began).iter().any(has_failed);
    let extra = if is_other_down {
        Deadline::OverlappingFailures.of(site.plan.profile)
    } else {
        Duration::ZERO
    };
    // The only seed has nobody to dial, unless it remembers other members.
    let is_found = run.identity.disk.is_none()
        && run.identity.seeds.iter().all(|it| *it == slot.host.address());
    let limit =
        site.limit(if is_found { Deadline::Return } else { Deadline::Gossip }, began) + extra;
    let start = slot.call(async |member| {
        while member.node.select(&mingle::Target::others()).is_empty() {
            sleep(SECOND / 100).await;
        }
        let scripts = member.fleet.workloads.iter().map(|workload| workload.catch_up(member));
        workloads::concurrently(scripts).await;
    });
    let is_in_time = tokio::time::timeout(limit, start).await.is_ok();
    if !run.was_locked_out.get() {
        assert!(is_in_time, "{} has not caught up {limit:?} after its start", run.name());
        site.check_time(Promise::MemberJoins, site.now() - began, limit);
    }
}

/// Starts a new member, whose seed works.
fn add_newcomer(site: &Site, seed: &Slot, zone: Option<&'static str>) -> Rc<Slot> {
    let fleet = &site.fleets[0];
    let mut seeds = site.anchor_addresses(fleet);
    seeds.push(seed.host.address());
    let identity = Identity { zone, ..site.new_identity(fleet, seeds) };
    make_victim(site, &identity.name);
    site.add_member(fleet, identity)
}

async fn join(site: &Site) {
    start_work(site).await;
    check_start(site, &add_newcomer(site, &any_bystander(site), None)).await;
    recovery::after_disruption(site, Duration::ZERO).await;
}

async fn hiccup(site: &Site) {
    start_work(site).await;
    let (victim, length, began) = (claim_victim(site), site.time(100..=2900), site.now());
    make_victim(site, victim.run().name());
    if site.chance(50) {
        victim.pause(sleep(length)).await;
    } else {
        let _outage = partition(site, &victim);
        sleep(length).await;
    }
    sleep(Deadline::Crash.of(site.plan.profile)).await;
    recovery::after_disruption(site, length).await;
    assert!(victim.run().last_verdict.get() < Some(began), "{length:?} have caused a verdict");
    site.checked(Promise::HiccupCausesNoVerdict);
}

async fn restart(site: &Site) {
    start_work(site).await;
    let (victim, length) = (claim_victim(site), site.spread_time(1, 2000));
    make_victim(site, victim.run().name());
    let is_silent = site.chance(50);
    victim.stop(if is_silent { Stop::PowerCut } else { Stop::Kill }).await;
    sleep(length).await;
    if !site.is_anchor(&victim) && site.chance(70) {
        check_start(site, &site.move_to_new_host(&victim)).await;
        site.checked(Promise::MemberMovesToNewAddress);
    } else {
        victim.start().await;
        check_start(site, &victim).await;
    }
    require_progress(site).await;
    recovery::after_disruption(site, if is_silent { UNUSED_CONNECTION } else { length }).await;
}

async fn shut_down(site: &Site) {
    let has_store = site.fleets[0].uses(workloads::Feature::needs_store);
    let writes = if has_store && site.chance(60) { site.number(1..=3) } else { 0 };
    site.congestion.set(large::time_for(site, writes));
    start_work(site).await;
    let victim = claim_victim(site);
    make_victim(site, victim.run().name());
    victim
        .retire(if writes > 0 || site.chance(60) { Stop::Shutdown(writes) } else { Stop::Leave })
        .await;
    let left = site.now();
    if writes > 0 {
        let fleet = &site.fleets[0];
        let is_held = fleet.members().iter().any(|member| large::count(member) == writes);
        assert!(is_held, "a complete shutdown has lost a large write");
        large::await_spread(site, Promise::ShutdownHandsOverLargeWrite, writes).await;
        any_bystander(site).call(large::remove).await;
    }
    // A hasty shutdown may send its leave only once.
    if victim.run().has_left.get() {
        let (promise, limit) = (Promise::LeaveIsReportedAsLeft, site.limit(Deadline::Gossip, left));
        let has_left = async || are_all_told(site, &victim, |state| state == State::Left);
        site.within(promise, site.now(), limit, has_left).await;
    }
    require_progress(site).await;
    site.bring_back(&victim).await;
    check_start(site, &victim).await;
    recovery::after_disruption(site, Duration::ZERO).await;
}

/// Returns an error until no bystander lists the victim in a state other than the expected one.
fn are_all_told(site: &Site, victim: &Slot, is_right: fn(State) -> bool) -> Result<(), String> {
    let run = victim.run();
    for member in site.fleets[0].bystanders(site.now()) {
        let state = member.node.member(run.name()).map(|it| it.state);
        ensure!(state.is_none_or(is_right), "{} sees {} as {state:?}", member.name(), run.name());
    }
    Ok(())
}

async fn remove(site: &Site) {
    let is_spare = |slot: &Slot| {
        let is_permanent = slot.run().identity.grace.is_none();
        slot.fleet().prefix == site.fleets[0].prefix
            && is_permanent
            && !site.is_anchor(slot)
            && !slot.host.is(|member| member.votes())
    };
    let Some(victim) = site.claim_one(is_spare) else { return join(site).await };
    start_work_in_stable_cluster(site).await;
    let (run, began) = (victim.run(), site.now());
    make_victim(site, run.name());
    victim.retire(Stop::Kill).await;
    failures::await_verdict(site, &victim, Failure::Kill, began).await;
    run.is_removed.set(true);
    let (name, prunes, began) = (run.name().to_owned(), site.chance(50), site.now());
    let remove = async move |member: &Member| match prunes {
        true => drop(member.node.forget(name).await.unwrap()),
        false => member.node.force_leave(name).await.unwrap(),
    };
    any_bystander(site).call(remove).await;
    let is_removed = async || {
        for member in site.fleets[0].members() {
            let is_missed = Census::local(&member.node).missing().any(|it| it == run.name());
            let is_listed = prunes && member.node.member(run.name()).is_some();
            ensure!(!is_missed && !is_listed, "{} still knows {}", member.name(), run.name());
        }
        Ok(())
    };
    site.within(Promise::RemovalSpreads, began, site.limit(Deadline::Gossip, began), is_removed)
        .await;
    require_progress(site).await;
    // A removal is not a ban.
    if site.chance(50) {
        site.bring_back(&victim).await;
        check_start(site, &victim).await;
    }
    recovery::after_disruption(site, Duration::ZERO).await;
}

async fn spoil(site: &Site) {
    start_work(site).await;
    let (victim, is_full, began) = (claim_victim(site), site.chance(50), site.now());
    make_victim(site, victim.run().name());
    let disk = victim.host.disk();
    let spoil = async { if is_full { disk.fill().await } else { disk.fail().await } };
    let work = async {
        sleep(site.time(2000..=10_000)).await;
        require_progress(site).await;
    };
    spoil_disk(site, &victim, spoil, work).await;
    assert!(victim.run().last_verdict.get() < Some(began), "a bad disk has caused a verdict");
    recovery::after_disruption(site, site.now() - began).await;
}

async fn set_clock(site: &Site) {
    start_work(site).await;
    let victim = claim_victim(site);
    make_victim(site, victim.run().name());
    skew_clock(site, &victim, require_progress(site)).await;
    recovery::after_disruption(site, Duration::ZERO).await;
}
