//! The program that each host runs.

use std::fmt::Debug;
use std::rc::Rc;
use std::time::Duration;

use mingle::member_state::MemberState;
use mingle::registry::PeerList;
use mingle::rumors::Rumors;
use mingle::serf::Serf;
use mingle::{Builder, CallError, Cluster};
use mingle_council::Council;
use mingle_services::Services;
use mingle_store::Store;
use mingle_test::Machine;
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::coverage::Check;
use crate::fleet::{Fleet, Run};
use crate::ledger::Audience;
use crate::promises::{Deadline, Promise};
use crate::workloads::Feature;
use crate::{SECOND, UNEXPIRING};

pub(crate) const STATE: &str = "/state";

/// The handles of one process. It opens only those that its cluster's features need.
pub(crate) struct Member {
    pub(crate) fleet: Rc<Fleet>,
    pub(crate) run: Rc<Run>,
    pub(crate) node: Cluster,
    store: Option<Store>,
    council: Option<Council>,
    rumors: Option<Rumors>,
    services: Option<Services>,
    serf: Option<Serf>,
    state: Option<MemberState>,
}

pub(crate) async fn program(host: Machine, fleet: Rc<Fleet>, run: Rc<Run>) -> Rc<Member> {
    // The node stays silent until all workloads have subscribed.
    let start = async || {
        let (builder, hold) = builder(&host, &fleet, &run).held();
        builder.start().await.map(|node| (node, hold))
    };
    let (node, hold) = despite_faults(&fleet, start).await;
    let (mut store, mut council, mut rumors) = (None, None, None);
    if fleet.uses(Feature::needs_store) {
        store = Some(despite_faults(&fleet, async || Store::open(&node, "swarm").await).await);
    }
    if fleet.uses(Feature::needs_council) {
        council = Some(despite_faults(&fleet, async || Council::join(&node).await).await);
    }
    if fleet.features.contains(&Feature::Retained) {
        let open = async || Rumors::builder("swarm").keep(UNEXPIRING).among(&node).await;
        rumors = Some(despite_faults(&fleet, open).await);
    }
    let services = fleet.features.contains(&Feature::Services).then(|| Services::open(&node));
    let serf = fleet.uses(Feature::needs_serf).then(|| Serf::open(&node));
    let has_state = fleet.uses(Feature::needs_member_state);
    let state = if has_state { Some(MemberState::open(&node).await.unwrap()) } else { None };
    let member =
        Rc::new(Member { fleet, run, node, store, council, rumors, services, serf, state });
    for workload in &member.fleet.workloads {
        Rc::clone(workload).start(&member);
    }
    if let Some(services) = &member.services {
        services.announced().await.unwrap();
    }
    drop(hold);
    member.run.member.replace(Rc::downgrade(&member));
    member
}

fn builder(host: &Machine, fleet: &Fleet, run: &Run) -> Builder {
    let identity = &run.identity;
    let mut builder = host
        .adapt(Cluster::builder(&identity.name))
        .config(fleet.plan.profile.config())
        .tag("role", identity.role)
        .tag("zone", &run.zone);
    builder = match run.id % 4 {
        0 => builder.registry(PeerList::new(&identity.seeds)),
        _ => builder.seeds(&identity.seeds),
    };
    if let Some(grace) = identity.grace {
        builder = builder.ephemeral(grace);
    }
    if identity.disk.is_some() {
        builder = builder.state(STATE);
    }
    match fleet.keyrings.borrow().get(&identity.name) {
        Some(keyring) => builder.keyring(keyring.clone()),
        None => builder,
    }
}

/// Repeats a step of the start, as a supervisor would, but only if a fault can explain the error.
async fn despite_faults<T, E: Debug>(fleet: &Fleet, step: impl AsyncFn() -> Result<T, E>) -> T {
    loop {
        let began = fleet.now();
        match step().await {
            Ok(result) => return result,
            Err(error) => assert!(!fleet.is_quiet_since(began), "the start has failed: {error:?}"),
        }
        sleep(SECOND).await;
    }
}

impl Member {
    pub(crate) fn name(&self) -> &str {
        self.run.name()
    }

    pub(crate) fn store(&self) -> &Store {
        self.store.as_ref().unwrap()
    }

    pub(crate) fn council(&self) -> &Council {
        self.council.as_ref().unwrap()
    }

    pub(crate) fn rumors(&self) -> &Rumors {
        self.rumors.as_ref().unwrap()
    }

    pub(crate) fn services(&self) -> &Services {
        self.services.as_ref().unwrap()
    }

    pub(crate) fn serf(&self) -> &Serf {
        self.serf.as_ref().unwrap()
    }

    pub(crate) fn state(&self) -> &MemberState {
        self.state.as_ref().unwrap()
    }

    /// Returns the names of the voters, as this member knows them.
    pub(crate) fn voters(&self) -> Vec<String> {
        self.council.as_ref().map(|council| council.local().voters).unwrap_or_default()
    }

    pub(crate) fn leads_council(&self) -> bool {
        self.council.as_ref().is_some_and(|council| council.local().leads)
    }

    pub(crate) fn votes(&self) -> bool {
        self.council.as_ref().is_some_and(|council| council.local().votes)
    }

    /// Runs a task until the process ends.
    pub(crate) fn spawn<W: 'static>(
        self: &Rc<Self>,
        workload: &Rc<W>,
        task: impl AsyncFnOnce(&W, &Self) + 'static,
    ) {
        let (workload, member) = (Rc::clone(workload), Rc::clone(self));
        spawn_local(async move { task(&workload, &member).await });
    }

    /// Repeats an operation while the swarm is working. The whole cluster begins one about every
    /// `millis`, so a large cluster costs little more than a small one. Operations overlap.
    pub(crate) fn repeat<W: 'static>(
        self: &Rc<Self>,
        workload: &Rc<W>,
        millis: u64,
        operation: impl AsyncFn(&W, &Self) + Copy + 'static,
    ) {
        let (workload, member) = (Rc::clone(workload), Rc::clone(self));
        spawn_local(async move {
            let fleet = &member.fleet;
            loop {
                let members = fleet.roster.borrow().len().max(1) as u64;
                let is_stormy = fleet.is_stormy_since(fleet.now());
                let restraint = if is_stormy { 1 } else { fleet.plan.topology.overload(members) };
                let longest = 2 * millis * members * restraint;
                sleep(fleet.time(0..=if fleet.chance(20) { 20 } else { longest })).await;
                if fleet.is_working.get() && member.run.is_running() {
                    let running =
                        [&fleet.operations, &member.run.operations.borrow()].map(Rc::clone);
                    member.spawn(&workload, async move |workload, member| {
                        operation(workload, member).await;
                        drop(running);
                    });
                }
            }
        });
    }

    pub(crate) fn count(&self, success: &'static str) {
        let (fleet, now) = (&self.fleet, self.fleet.now());
        fleet.last_success.set(Some(self.run.host));
        if fleet.victims.has(self.name(), now) {
            return;
        }
        *fleet.successes.borrow_mut().entry(success).or_default() += 1;
        if fleet.is_calm_since(now) {
            fleet.coverage.borrow_mut().count(Check::InCalm(success));
        } else if !fleet.is_stormy_since(now) {
            fleet.coverage.borrow_mut().count(Check::InDisruption(success));
        }
    }

    /// Returns `true` if an operation that began at this time has an excuse for failing.
    pub(crate) fn may_fail(&self, began: Duration, target: Option<&str>) -> bool {
        let mut parties = [self.name()].into_iter().chain(target);
        parties.any(|name| self.fleet.is_disturbed_since(name, began))
    }

    /// Accepts the failure of an operation only if its caller or its target was disturbed.
    #[track_caller]
    pub(crate) fn tolerate(
        &self,
        operation: &str,
        began: Duration,
        target: Option<&str>,
        why: &impl Debug,
    ) {
        let victims = self.fleet.victims.since(began);
        assert!(
            self.may_fail(began, target),
            "{operation} from {began:?} has failed, and the victims are {victims:?}: {why:?}"
        );
    }

    /// Does the same for a call to any one member, which must move on to a member that works.
    #[track_caller]
    pub(crate) fn tolerate_for_one(
        &self,
        operation: &str,
        began: Duration,
        audience: &Audience,
        error: &CallError,
    ) {
        let others = self.fleet.bystanders(began);
        if error.may_have_run() {
            self.tolerate(operation, began, error.member(), error);
        } else if others.iter().any(|other| audience.includes(&self.run, &other.run)) {
            self.tolerate(operation, began, None, error);
        }
    }

    /// Checks that a call has kept its time limit. A paused process cannot.
    #[track_caller]
    pub(crate) fn check_time_limit(&self, began: Duration, limit: Duration) {
        if !self.fleet.pauses.has(&self.run.id, began) {
            let (time, slack) = (self.fleet.now() - began, SECOND / 20);
            self.fleet.check_time(Promise::CallKeepsItsLimit, time, limit.saturating_add(slack));
        }
    }

    /// Checks the duration of a call that has succeeded, besides the time for its work and its bytes.
    #[track_caller]
    pub(crate) fn check_promptness(&self, began: Duration, extra: Duration) {
        let fleet = &self.fleet;
        if fleet.is_calm_since(began) {
            let limit = fleet.limit(Deadline::Call, began) + extra;
            fleet.check_time(Promise::CallIsPrompt, fleet.now() - began, limit);
        }
    }
}
