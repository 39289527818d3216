//! A member fails while others wait for it.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use super::{
    add_newcomer, any_bystander, are_all_told, check_start, claim_victim, make_victim,
    require_progress, start_work_in_stable_cluster,
};
use crate::faults::partition;
use crate::promises::{Deadline, Promise};
use crate::site::{Claim, Site, Slot, Stop};
use crate::workloads::concurrently;
use crate::{SECOND, recovery};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    Kill,
    PowerCut,
    Pause,
    Partition,
}

/// A script's view of a failure, which happens when each clone is dropped or calls [`Scene::failure`].
#[derive(Clone)]
pub(crate) struct Scene<'a> {
    pub(crate) site: &'a Site,
    pub(crate) victim: &'a Slot,
    /// A member that keeps running.
    pub(crate) bystander: &'a Slot,
    pub(crate) how: Failure,
    preparing: RefCell<Option<Rc<()>>>,
    failed: watch::Receiver<Option<Duration>>,
}

impl Scene<'_> {
    /// Lets the victim fail, and returns the time of that.
    pub(crate) async fn failure(&self) -> Duration {
        self.preparing.take();
        self.failed.clone().wait_for(Option::is_some).await.unwrap().unwrap()
    }

    /// Returns the time within which a bystander stops waiting for the victim.
    pub(crate) fn time_to_verdict(&self) -> Duration {
        time_to_verdict(self.site, self.how)
    }
}

impl Failure {
    /// Causes the failure, and ends it when the future has completed.
    pub(super) async fn during(self, site: &Site, victim: &Claim, work: impl Future<Output = ()>) {
        make_victim(site, victim.run().name());
        match self {
            Self::Kill | Self::PowerCut => {
                victim.stop(if self == Self::Kill { Stop::Kill } else { Stop::PowerCut }).await;
                work.await;
                victim.start().await;
                check_start(site, victim).await;
            }
            Self::Pause => victim.pause(work).await,
            Self::Partition => {
                let _outage = partition(site, victim);
                work.await;
            }
        }
    }

    /// Returns the time for which streams may have stalled, if the failure has lasted since this time.
    pub(super) fn outage(self, site: &Site, began: Duration) -> Duration {
        match self {
            Self::Kill | Self::Pause => Duration::ZERO,
            Self::PowerCut | Self::Partition => site.now() - began,
        }
    }
}

pub(super) async fn run(site: &Site, how: Failure) {
    start_work_in_stable_cluster(site).await;
    let (fleet, victim) = (&site.fleets[0], claim_victim(site));
    let bystander = site.claim_one(|slot| slot.fleet().prefix == fleet.prefix).unwrap();
    let (preparing, (fail, failed)) = (Rc::new(()), watch::channel(None));
    let scene = Scene {
        site,
        victim: &victim,
        bystander: &bystander,
        how,
        preparing: RefCell::new(Some(Rc::clone(&preparing))),
        failed,
    };
    let scripts = concurrently(fleet.workloads.iter().map(|it| it.outlast(scene.clone())));
    drop(scene);
    let (ended, has_ended) = tokio::sync::oneshot::channel();
    let direct = async {
        while Rc::strong_count(&preparing) > 1 {
            sleep(SECOND / 100).await;
        }
        let began = site.now();
        let work = async {
            fail.send_replace(Some(began));
            let leaver = react(site, &victim, how, began).await;
            has_ended.await.unwrap();
            require_progress(site).await;
            if let Some(leaver) = leaver {
                site.bring_back(&leaver).await;
            }
        };
        how.during(site, &victim, work).await;
        began
    };
    let (began, ()) = tokio::join!(direct, async {
        scripts.await;
        ended.send(()).unwrap();
    });
    recovery::after_disruption(site, how.outage(site, began)).await;
}

/// Waits for the verdict. Meanwhile, a member may join or shut down, which both wait for the victim.
async fn react(site: &Site, victim: &Slot, how: Failure, began: Duration) -> Option<Claim> {
    let fleet = &site.fleets[0];
    let can_leave =
        |slot: &Slot| slot.fleet().prefix == fleet.prefix && !slot.host.is(|it| it.votes());
    let leaver =
        site.claim_one(can_leave).filter(|_| fleet.members().len() >= 5 && site.chance(40));
    // A partition does not cover hosts that are added later.
    let has_newcomer = leaver.is_none() && how != Failure::Partition && site.chance(30);
    let company = async {
        sleep(site.spread_time(1, 2000)).await;
        if let Some(leaver) = &leaver {
            make_victim(site, leaver.run().name());
            leaver.retire(Stop::Shutdown(0)).await;
        } else if has_newcomer {
            check_start(site, &add_newcomer(site, &any_bystander(site), None)).await;
        }
    };
    if leaver.is_some() || has_newcomer {
        tokio::join!(company, await_late_verdict(site, victim, began));
    } else {
        tokio::join!(company, await_verdict(site, victim, how, began));
    }
    leaver
}

pub(super) async fn await_verdict(site: &Site, victim: &Slot, how: Failure, began: Duration) {
    let promise = match how {
        Failure::Kill => Promise::CrashIsDetected,
        Failure::PowerCut | Failure::Partition => Promise::HostFailureIsDetected,
        Failure::Pause => Promise::PauseIsDetected,
    };
    let is_dead = async || are_all_told(site, victim, |state| !state.is_live());
    site.within(promise, began, time_to_verdict(site, how), is_dead).await;
}

/// Waits for the verdict about a failure that overlaps with another change of members.
pub(super) async fn await_late_verdict(site: &Site, victim: &Slot, began: Duration) {
    let is_alone = site.fleets[0].bystanders(site.now()).len() < 2;
    let deadline =
        if is_alone { Deadline::UnconfirmedFailure } else { Deadline::OverlappingFailures };
    let limit = deadline.of(site.plan.profile);
    let is_dead = async || are_all_told(site, victim, |state| !state.is_live());
    site.within(Promise::OverlappingFailuresAreDetected, began, limit, is_dead).await;
}

fn time_to_verdict(site: &Site, how: Failure) -> Duration {
    let (fleet, now) = (&site.fleets[0], site.now());
    let victims = site.victims.since(now).iter().filter(|it| !fleet.runs_of(it).is_empty()).count();
    let deadline = match how {
        _ if fleet.bystanders(now).len() < 2 => Deadline::UnconfirmedFailure,
        _ if victims > 1 => Deadline::OverlappingFailures,
        Failure::Kill => Deadline::Crash,
        Failure::PowerCut | Failure::Partition => Deadline::HostFailure,
        Failure::Pause => Deadline::Pause,
    };
    deadline.of(site.plan.profile) + site.network_time()
}
