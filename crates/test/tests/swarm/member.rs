//! The program that each host runs.

use std::fmt::Debug;
use std::rc::Rc;
use std::time::Duration;

use mingle::member_state::MemberState;
use mingle::registry::PeerList;
use mingle::rumors::Rumors;
use mingle::serf::Serf;
use mingle::shutdown::Unfinished;
use mingle::{Builder, Cluster};
use mingle_council::Council;
use mingle_services::Services;
use mingle_store::Store;
use mingle_test::Machine;
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::faults::Fault;
use crate::fleet::{Fleet, Run};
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
        .tag("zone", fleet.plan.zone_of(run.host));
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
                let longest = 2 * millis * fleet.roster.borrow().len().max(1) as u64;
                sleep(fleet.time(0..=if fleet.chance(20) { 20 } else { longest })).await;
                if fleet.is_working.get() && member.run.is_running() {
                    let running = Rc::clone(&fleet.operations);
                    member.spawn(&workload, async move |workload, member| {
                        operation(workload, member).await;
                        drop(running);
                    });
                }
            }
        });
    }

    pub(crate) fn count(&self, success: &'static str) {
        *self.fleet.successes.borrow_mut().entry(success).or_default() += 1;
        self.fleet.last_success.set(Some(self.run.host));
    }

    /// Accepts the failure of an operation, unless nothing has disturbed the cluster yet.
    #[track_caller]
    pub(crate) fn tolerate(&self, operation: &str, why: &impl Debug) {
        assert!(self.fleet.is_disturbed.get(), "{operation} has failed without any fault: {why:?}");
    }

    /// Checks that a call has kept its time limit. A paused process cannot.
    #[track_caller]
    pub(crate) fn check_time_limit(&self, operation: &str, began: Duration, limit: Duration) {
        let time = self.fleet.now() - began;
        let may_have_paused = self.fleet.plan.faults.contains(&Fault::Pause);
        assert!(
            time <= limit + SECOND || may_have_paused,
            "{operation} took {time:?}, and its limit was {limit:?}"
        );
    }

    async fn shut_down(&self) {
        let fleet = &self.fleet;
        for workload in &fleet.workloads {
            workload.before_shutdown(self).await;
        }
        self.run.is_leaving.set(true);
        let (began, is_hasty) = (fleet.now(), fleet.chance(25));
        let limit = if is_hasty { fleet.spread_time(1, 4000) } else { 20 * SECOND };
        let mut shutdown = self.node.shutdown(limit);
        if fleet.chance(30) {
            shutdown = shutdown.finish(sleep(fleet.time(0..=2000)));
        }
        let report = shutdown.await;
        fleet.world.note(&format!("{}: {report}", self.name()));
        // A slow disk can delay the stop.
        if fleet.is_quiet_since(began) {
            self.check_time_limit("a shutdown", began, limit);
        }
        let has_left = !report.unfinished.iter().any(|it| matches!(it, Unfinished::Leave(_)));
        assert!(
            has_left || is_hasty || fleet.witnesses(began).is_empty(),
            "on a healthy network, {report}"
        );
        for name in &report.confirmed {
            fleet.confirmer(name, began, "a shutdown");
        }
        self.run.has_left.set(has_left && !report.confirmed.is_empty());
        self.run.has_shut_down.set(report.is_complete());
        if report.is_complete() && self.run.has_left.get() {
            fleet.workloads.iter().for_each(|workload| workload.after_shutdown(self, began));
        }
    }

    /// Departs gracefully, with `shutdown` or with `leave` and `stop`.
    pub(crate) async fn leave(&self) {
        if self.fleet.chance(60) {
            self.shut_down().await;
        } else {
            self.leave_in_steps().await;
        }
        if let Some(serf) = &self.serf {
            serf.flush().await;
        }
        self.node.stop().await;
    }

    async fn leave_in_steps(&self) {
        let began = self.fleet.now();
        self.run.is_leaving.set(true);
        if self.fleet.chance(50) {
            self.node.announce_leaving().await.unwrap();
            sleep(self.fleet.time(0..=2000)).await;
        }
        if let Some(council) = self.council.as_ref().filter(|_| self.fleet.chance(50)) {
            council.close().await;
        }
        match self.node.leave().await {
            Ok(receipt) => {
                for name in &receipt.confirmed {
                    self.fleet.confirmer(name, began, "a leave");
                }
                self.run.has_left.set(!receipt.confirmed.is_empty());
            }
            Err(error) => assert!(
                self.fleet.witnesses(began).is_empty(),
                "a leave has failed on a healthy network: {error}"
            ),
        }
    }
}
