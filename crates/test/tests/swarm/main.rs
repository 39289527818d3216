//! Clusters use the library during faults and churn, and check its guarantees.
//!
//! Each seed draws a [`Plan`], and passes through a storm, a calm and some disruptions.
//! `MINGLE_SEED=0..500 cargo test --profile swarm -p mingle-test --test swarm -- --nocapture` runs more
//! seeds, and prints each plan and how often each guarantee was checked.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod churn;
mod conditions;
mod coverage;
mod departure;
mod disruptions;
mod faults;
mod fleet;
mod ledger;
mod member;
mod memory;
mod plan;
mod promises;
mod recovery;
mod site;
mod spreading;
mod topology;
mod workloads;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use mingle_test::{World, for_seeds_exactly};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::churn::Churn;
use crate::conditions::Conditions;
use crate::coverage::Coverage;
use crate::disruptions::{Disruption, require_progress};
use crate::fleet::{Counts, Fleet};
use crate::plan::{FULL_ROUND, Plan};
use crate::promises::MEMBERS_SAVED;
use crate::recovery::{are_all_running, settle};
use crate::site::Site;
use crate::spreading::Spreading;
use crate::workloads::Feature;

const SECOND: Duration = Duration::from_secs(1);
/// The retention of messages that must not expire. A restarted node measures its downtime with the
/// wall clock, so this exceeds the errors that faults give to clocks.
const UNEXPIRING: Duration = Duration::from_secs(20 * 365 * 86_400);

/// It is the only test of this program, because it measures the heap of all threads.
#[test]
fn no_seed_breaks_a_guarantee() {
    check_full_round();
    let (seeds, running) = (Rc::new(RefCell::new(BTreeMap::new())), PlanOnFailure::default());
    let test = |world: World| {
        let (plan, seeds) = (Plan::draw(world.seed()), Rc::clone(&seeds));
        println!("seed {}: {plan:?}", world.seed());
        running.0.replace(Some(plan.clone()));
        async move {
            let coverage = swarm(world.clone(), plan).await;
            seeds.borrow_mut().insert(world.seed(), (world.faults(), coverage));
        }
    };
    for_seeds_exactly(1..3, test);
    running.0.take();
    let (mut all_faults, mut all_checks) = (Counts::new(), Coverage::default());
    for (faults, coverage) in seeds.borrow().values() {
        faults.iter().for_each(|(name, count)| *all_faults.entry(name).or_default() += count);
        all_checks.add(coverage);
    }
    println!("faults: {all_faults:?}\n{all_checks}");
    all_checks.check();
}

/// Checks that the seeds of CI leave nothing out.
fn check_full_round() {
    let plans: Vec<_> = (1..=FULL_ROUND).map(Plan::draw).collect();
    for feature in Feature::ALL {
        assert!(plans.iter().any(|plan| plan.has(feature)), "no plan has {feature:?}");
    }
    for churn in Churn::ALL {
        assert!(plans.iter().any(|plan| plan.churn == churn), "no plan has {churn:?}");
    }
    for fault in faults::Fault::ALL.into_iter().chain(faults::Fault::OF_LINKS) {
        assert!(plans.iter().any(|plan| plan.faults.contains(&fault)), "no plan has {fault:?}");
    }
    let special = [
        Disruption::VoterChange,
        Disruption::Download,
        Disruption::Accident,
        Disruption::Leak,
        Disruption::BrokenLink,
    ];
    for kind in Disruption::GENERAL.iter().chain(&special) {
        assert!(plans.iter().any(|plan| plan.disruptions.contains(kind)), "no plan has {kind:?}");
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

async fn swarm(world: World, plan: Plan) -> Coverage {
    world.set_time_limit(plan.profile.scale(3000));
    let site = Rc::new(found(Rc::new(Conditions::new(world, plan))).await);
    let observing = spawn_local(observe(Rc::clone(&site)));
    require_progress(&site).await;
    // These plans rely on state directories to know the founders after a blackout.
    if site.plan.churn == Churn::PartialSeeds || site.plan.has(Feature::Keys) {
        sleep(MEMBERS_SAVED + SECOND).await;
    }

    site.begin_storm();
    let began = site.now();
    let end = began + site.plan.storm;
    tokio::join!(faults::run(&site, end), churn::run(&site, end));
    site.world.note("the storm has ended");
    recovery::after_storm(&site, site.now() - began).await;

    require_progress(&site).await;
    site.is_working.set(false);
    settle(&site).await;
    for disruption in &site.plan.disruptions {
        disruptions::run(&site, *disruption).await;
    }

    for workload in &site.fleets[0].workloads {
        workload.finish(&site).await;
    }
    observing.abort();
    memory::check(&site).await;
    site.coverage.take()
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
            site.add_host(fleet, seeds);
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
        recovery::await_council(&site).await;
    }
    for workload in &site.fleets[0].workloads {
        workload.prepare(&site).await;
    }
    site
}

async fn observe(site: Rc<Site>) {
    loop {
        for _ in 0..5 {
            sleep(SECOND / 10).await;
            site.fleets.iter().for_each(|fleet| Spreading::observe(fleet));
        }
        for fleet in &site.fleets {
            fleet.workloads.iter().for_each(|workload| workload.observe(fleet));
        }
    }
}
