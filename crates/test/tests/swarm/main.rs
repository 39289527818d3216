//! Clusters use the library during faults and churn, and check its guarantees.
//!
//! Each seed draws a [`Plan`]. `MINGLE_SEED=0..500 cargo test --workspace --test swarm -- --nocapture`
//! runs more seeds, and prints each plan and the numbers of faults and of successful operations.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod churn;
mod conditions;
mod faults;
mod fleet;
mod ledger;
mod member;
mod memory;
mod plan;
mod site;
mod topology;
mod workloads;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use mingle::join::Census;
use mingle_test::{World, for_seeds_exactly};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::churn::Churn;
use crate::conditions::Conditions;
use crate::fleet::{Counts, Fleet};
use crate::member::Member;
use crate::plan::{FULL_ROUND, Plan};
use crate::site::Site;
use crate::workloads::{Feature, ensure};

const SECOND: Duration = Duration::from_secs(1);
/// The time after which a node has written new members to its state file.
const STATE_SAVED: Duration = Duration::from_secs(11);
/// The retention of messages that must not expire. A restarted node measures its downtime with the
/// wall clock, so this exceeds the errors that faults give to clocks.
const UNEXPIRING: Duration = Duration::from_secs(20 * 365 * 86_400);

/// It is the only test of this program, because it measures the heap of all threads.
#[test]
fn no_seed_breaks_a_guarantee() {
    check_coverage();
    let (seeds, running) = (Rc::new(RefCell::new(BTreeMap::new())), PlanOnFailure::default());
    let test = |world: World| {
        let (plan, seeds) = (Plan::draw(world.seed()), Rc::clone(&seeds));
        println!("seed {}: {plan:?}", world.seed());
        running.0.replace(Some(plan.clone()));
        async move {
            let mut successes = swarm(world.clone(), plan).await;
            successes.insert("simulated seconds", world.elapsed().as_secs());
            seeds.borrow_mut().insert(world.seed(), [world.faults(), successes]);
        }
    };
    for_seeds_exactly(1..3, test);
    for (kind, name) in ["faults", "successes"].into_iter().enumerate() {
        let mut totals = Counts::new();
        for (name, count) in seeds.borrow().values().flat_map(|counts| &counts[kind]) {
            *totals.entry(name).or_default() += count;
        }
        println!("{name}: {totals:?}");
    }
}

/// Checks that the seeds of CI leave nothing out.
fn check_coverage() {
    let plans: Vec<_> = (1..=FULL_ROUND).map(Plan::draw).collect();
    for feature in Feature::ALL {
        assert!(plans.iter().any(|plan| plan.has(feature)), "no plan has {feature:?}");
    }
    for churn in Churn::ALL {
        assert!(plans.iter().any(|plan| plan.churn == churn), "no plan has {churn:?}");
    }
    for fault in faults::Fault::ALL {
        assert!(plans.iter().any(|plan| plan.faults.contains(&fault)), "no plan has {fault:?}");
    }
}

/// Prints the plan below the timeline of a failure.
#[derive(Default)]
struct PlanOnFailure(RefCell<Option<Plan>>);

impl Drop for PlanOnFailure {
    fn drop(&mut self) {
        if let Some(plan) = self.0.take().filter(|_| std::thread::panicking()) {
            println!("its plan: {plan:?}");
        }
    }
}

/// Returns the numbers of operations that succeeded.
async fn swarm(world: World, plan: Plan) -> Counts {
    world.set_time_limit(plan.profile.scale(1500));
    let site = Rc::new(found(Rc::new(Conditions::new(world, plan))).await);
    let observing = spawn_local(observe(Rc::clone(&site)));
    work_until_all_succeed(&site).await;
    if site.plan.churn == Churn::PartialSeeds || site.plan.has(Feature::Keys) {
        sleep(STATE_SAVED).await;
    }

    site.world.note("the storm begins");
    let end = site.now() + site.plan.storm;
    tokio::join!(faults::run(&site, end), churn::run(&site, end));
    site.world.note("the storm has ended");
    site.is_working.set(false);

    site.eventually(async || are_all_running(&site)).await;
    // A member that has flapped stays out for up to some minutes, unless it is needed.
    let all = site.fleets.iter().flat_map(|fleet| fleet.members());
    let needed: Vec<_> = all.map(|member| member.node.prevent_rest()).collect();
    settle(&site).await;
    remove_retired(&site).await;
    work_until_all_succeed(&site).await;
    site.is_working.set(false);
    settle(&site).await;
    for workload in &site.fleets[0].workloads {
        workload.finish(&site).await;
    }
    observing.abort();
    drop(needed);
    memory::check(&site).await;
    site.fleets[0].successes.take()
}

/// Starts the first members, and bootstraps the council.
async fn found(conditions: Rc<Conditions>) -> Site {
    let plan = &conditions.plan;
    let mut fleets = vec![(Fleet::new(&conditions, "a", plan.features.clone()), plan.hosts)];
    if plan.churn == Churn::SecondCluster {
        // Without rotations, both clusters keep the same key.
        let mut features = plan.features.clone();
        features.retain(|feature| !feature.needs_council() && *feature != Feature::Keys);
        fleets.push((Fleet::new(&conditions, "b", features), conditions.number(1..=3)));
    }
    let site = Site::new(&conditions, fleets.iter().map(|(fleet, _)| Rc::clone(fleet)).collect());
    for (fleet, hosts) in &fleets {
        for _ in 0..*hosts {
            let seeds = match plan.churn {
                Churn::PartialSeeds => {
                    site.pick(&site.slots()).iter().map(|slot| slot.host.address()).collect()
                }
                _ => site.anchor_addresses(fleet),
            };
            site.add_host(fleet, seeds).await;
        }
    }
    site.eventually(async || are_all_running(&site)).await;
    site.eventually(async || site.fleets.iter().try_for_each(|fleet| workloads::agree(fleet)))
        .await;
    let slots = site.slots_of(&site.fleets[0]);
    let voters: Vec<_> =
        slots[..plan.voters].iter().map(|slot| slot.run().name().to_owned()).collect();
    if !voters.is_empty() {
        slots[0].call(async |member| member.council().create(voters).await).await.unwrap();
        for slot in &slots {
            let knows_leader = async |member: &Member| {
                member.council().status().await.is_ok_and(|status| status.leader.is_some())
            };
            site.eventually(async || {
                ensure!(slot.call(knows_leader).await, "{} knows no leader", slot.host.name());
                Ok(())
            })
            .await;
        }
    }
    for workload in &site.fleets[0].workloads {
        workload.prepare(&site).await;
    }
    site
}

async fn observe(site: Rc<Site>) {
    loop {
        sleep(SECOND / 2).await;
        for fleet in &site.fleets {
            fleet.workloads.iter().for_each(|workload| workload.observe(fleet));
        }
    }
}

fn are_all_running(site: &Site) -> Result<(), String> {
    for fleet in &site.fleets {
        let (running, expected) = (fleet.members().len(), fleet.roster.borrow().len());
        ensure!(running == expected, "only {running} of {expected} programs have started");
    }
    Ok(())
}

/// Lets the workloads run until each kind of operation has succeeded anew, so that none passes by
/// failing all the time.
async fn work_until_all_succeed(site: &Site) {
    let fleet = &site.fleets[0];
    let before = fleet.successes.borrow().clone();
    site.is_working.set(true);
    site.eventually(async || {
        for kind in fleet.workloads.iter().flat_map(|workload| workload.successes()) {
            ensure!(fleet.successes.borrow().get(kind) > before.get(kind), "no {kind} succeeds");
        }
        Ok(())
    })
    .await;
}

/// Waits until all operations have ended, and all members agree on their results.
async fn settle(site: &Site) {
    site.eventually(async || {
        let running = Rc::strong_count(&site.operations) - 1;
        ensure!(running == 0, "{running} operations have not ended");
        Ok(())
    })
    .await;
    for fleet in &site.fleets {
        site.eventually(async || fleet.workloads.iter().try_for_each(|it| it.settled(fleet))).await;
    }
}

/// Marks the members that are gone for good as left, because a key rotation would wait for them.
/// Ephemeral members must disappear by themselves.
async fn remove_retired(site: &Site) {
    let remove = async |member: &Member| {
        let missing: Vec<_> = Census::local(&member.node).missing().map(str::to_owned).collect();
        let is_retired = |name: &&String| !member.fleet.roster.borrow().contains_key(*name);
        let is_permanent = |name: &&String| member.fleet.runs_of(name)[0].identity.grace.is_none();
        for name in missing.iter().filter(is_retired).filter(is_permanent) {
            member.fleet.runs_of(name)[0].is_removed.set(true);
            // Another member's removal may arrive first. The next round shows whether one has worked.
            let _ = member.node.force_leave(name).await;
        }
        ensure!(missing.is_empty(), "{} still misses {missing:?}", member.name());
        Ok(())
    };
    for slot in site.slots_of(&site.fleets[0]) {
        site.eventually(async || slot.call(remove).await).await;
    }
}
