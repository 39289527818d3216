//! Only a member writes its services, and all members list them as it has registered them. Dead
//! members' instances stop getting traffic in time and stay out, unless the observer is partitioned.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use mingle::State;
use mingle::events::Incarnation;
use mingle_services::{Doubt, Instance, Instances, Service, Status};
use tokio::time::sleep;

use super::membership::{has_just_passed, time_to_notice};
use super::{Script, Workload, ensure};
use crate::SECOND;
use crate::disruptions::make_victim;
use crate::faults::partition;
use crate::fleet::{Fleet, Run};
use crate::member::Member;
use crate::promises::{Deadline, Promise};
use crate::recovery;
use crate::site::Site;

/// The service that members with the role `web` never withdraw.
const PERMANENT: &str = "web";
const NAMES: [&str; 3] = [PERMANENT, "db", "api"];
/// The time for which a member that reaches no other keeps their instances.
const FAIL_OPEN: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(super) struct Catalogue {
    /// Everything that each member has ever registered.
    history: RefCell<BTreeMap<String, Vec<(Service, Status)>>>,
    /// The present services of each run by their ids, and the time of their last change.
    offers: RefCell<BTreeMap<u64, (Offers, Duration)>>,
    /// The list that the watch of each run has last reported.
    watched: RefCell<BTreeMap<(u64, &'static str), Instances>>,
}

type Offers = BTreeMap<String, (Service, Status)>;

impl Workload for Catalogue {
    fn successes(&self) -> &'static [&'static str] {
        &["service change"]
    }

    fn start(self: Rc<Self>, member: &Rc<Member>) {
        if member.run.identity.role == PERMANENT {
            self.register(member, Service::new(PERMANENT, 80), Status::Passing);
        }
        for _ in 0..member.fleet.number(0..=2) {
            self.register(member, any_service(member), Status::Passing);
        }
        for name in NAMES {
            member.spawn(&self, async move |this, member| this.watch(member, name).await);
        }
        member.repeat(&self, 1500, Self::change);
    }

    fn catch_up<'a>(&'a self, member: &'a Member) -> Script<'a> {
        let (fleet, began) = (&member.fleet, member.fleet.now());
        let mut runs: Vec<_> =
            fleet.bystanders(began).iter().map(|it| Rc::clone(&it.run)).collect();
        runs.retain(|run| member.node.member(run.name()).is_some_and(|it| it.state.is_live()));
        Box::pin(async move {
            member.services().caught_up().await;
            let listed = member.services().instances(PERMANENT);
            runs.retain(|run| !fleet.is_disturbed_since(run.name(), began));
            for run in runs.iter().filter(|run| run.identity.role == PERMANENT) {
                let is_listed = listed.iter().any(|instance| *instance.member == *run.name());
                assert!(is_listed, "{} has caught up without {}", member.name(), run.name());
                fleet.checked(Promise::NewMemberListsServices);
            }
        })
    }

    fn after_shutdown(&self, member: &Member, began: Duration) {
        let fleet = &member.fleet;
        for witness in fleet.bystanders(began).iter().filter(|_| !fleet.is_stormy_since(began)) {
            check_no_traffic(witness, member.name(), fleet.now());
            fleet.checked(Promise::DrainedMemberGetsNoTraffic);
        }
    }

    fn observe(&self, fleet: &Fleet) {
        for member in fleet.members() {
            for name in NAMES {
                let instances = member.services().instances(name);
                instances.iter().for_each(|instance| check_against_view(&member, instance));
                let picked = member.services().pick(name);
                let is_healthy = |picked: &Instance| instances.healthy().any(|it| it == picked);
                assert_eq!(
                    picked.as_ref().is_some_and(is_healthy),
                    instances.healthy().count() > 0,
                    "{} has picked {picked:?} among {instances:?}",
                    member.name()
                );
            }
        }
        for run in fleet.last_runs() {
            if let Some(ended) = run.ended.get() {
                let due = ended + time_to_notice(fleet, &run, ended).1;
                for witness in fleet.witnesses(ended).iter().filter(|_| fleet.now() >= due) {
                    check_no_traffic(witness, run.name(), ended);
                }
            } else if let Some(member) = run.member() {
                self.check_spread(&member);
            }
        }
    }

    fn settled(&self, fleet: &Fleet) -> Result<(), String> {
        let members = fleet.members();
        for member in &members {
            let observer = member.name();
            members.iter().try_for_each(|other| self.lists(member, other))?;
            for name in NAMES {
                let instances = member.services().instances(name);
                for instance in instances.iter() {
                    let is_right = match fleet.roster.borrow().contains_key(&*instance.member) {
                        true => instance.doubt.is_none(),
                        // A node without any other member cannot know that it is not partitioned.
                        false => instance.status() == Status::Critical || members.len() == 1,
                    };
                    ensure!(is_right, "{observer} lists {instance:?}");
                }
                let watched = self.watched.borrow().get(&(member.run.id, name)).cloned();
                ensure!(
                    watched.as_deref() == Some(&*instances),
                    "the watch of {observer} is behind"
                );
            }
        }
        Ok(())
    }

    fn finish<'a>(&'a self, site: &'a Site) -> Script<'a> {
        Box::pin(async move {
            // It takes minutes, in which ephemeral members would expire.
            let is_cheap =
                (3..=8).contains(&site.fleets[0].members().len()) && site.plan.voters == 0;
            if is_cheap && site.plan.grace.is_none() && site.chance(60) {
                check_fail_open(site).await;
            }
        })
    }
}

/// Members share few definitions, because equal ones are fetched only once.
fn any_service(member: &Member) -> Service {
    let fleet = &member.fleet;
    let name = fleet.pick(&NAMES).unwrap();
    let service = Service::new(name, 8000).id(format!("{name}-{}", fleet.number(0..=1)));
    match fleet.number(0..=2) {
        0 => service,
        1 => service.tag("canary").weight(3),
        _ => service.meta("revision", fleet.unique().to_string()),
    }
}

impl Catalogue {
    /// Checks that all members list a member's last change when its deadline passes.
    fn check_spread(&self, member: &Member) {
        let (fleet, run) = (&member.fleet, &member.run);
        let changed = self.offers.borrow().get(&run.id).map_or(run.began, |offers| offers.1);
        // During churn, a witness may not even know a new or restarted member yet.
        let is_known = match fleet.is_stormy_since(changed) {
            true => run.identity.is_founder && fleet.runs_of(run.name()).len() == 1,
            false => !member.may_fail(changed, None),
        };
        // After a mass failure, most gossip goes to members that are gone.
        let factor = if fleet.is_stormy_since(changed) { 2 } else { 1 };
        let due = changed + factor * Deadline::Gossip.of(fleet.plan.profile) + fleet.delay(changed);
        if is_known && has_just_passed(fleet, due) && !has_lost_majority(fleet, changed) {
            for witness in fleet.witnesses(changed) {
                self.lists(&witness, member).unwrap_or_else(|why| panic!("too late: {why}"));
                fleet.checked(Promise::ServiceChangeSpreads);
            }
        }
    }

    fn register(&self, member: &Member, service: Service, status: Status) {
        self.record(member, &service.id, Some((service.clone(), status)));
        member.services().offer(service, status).unwrap();
    }

    fn record(&self, member: &Member, id: &str, offer: Option<(Service, Status)>) {
        self.history
            .borrow_mut()
            .entry(member.name().to_owned())
            .or_default()
            .extend(offer.clone());
        let mut all = self.offers.borrow_mut();
        let (offers, changed) = all.entry(member.run.id).or_default();
        *changed = member.fleet.now();
        match offer {
            Some(offer) => offers.insert(id.to_owned(), offer),
            None => offers.remove(id),
        };
    }

    fn offers_of(&self, member: &Member) -> Offers {
        self.offers.borrow().get(&member.run.id).map(|offers| offers.0.clone()).unwrap_or_default()
    }

    async fn change(&self, member: &Member) {
        let fleet = &member.fleet;
        for _ in 0..if fleet.chance(15) { 6 } else { 1 } {
            let offers: Vec<_> = self.offers_of(member).into_values().collect();
            let status =
                if fleet.chance(50) { Status::Passing } else { fleet.pick(&Status::ALL).unwrap() };
            match (fleet.pick(&offers), fleet.number(0..=3)) {
                (Some((service, _)), 0) if service.id != PERMANENT => {
                    self.record(member, &service.id, None);
                    member.services().withdraw(&service.id).unwrap();
                }
                (Some((service, _)), 1 | 2) => {
                    self.record(member, &service.id, Some((service.clone(), status)));
                    member.services().set_status(&service.id, status).unwrap();
                }
                _ => self.register(member, any_service(member), status),
            }
        }
        match member.services().announced().await {
            Ok(()) => member.count("service change"),
            Err(error) => {
                assert!(member.run.is_leaving.get(), "a change is not announced: {error}");
            }
        }
    }

    /// Checks that a member lists exactly the present services of another.
    fn lists(&self, observer: &Member, member: &Member) -> Result<(), String> {
        let all = observer.services().all();
        let own = all.values().flat_map(|all| all.iter()).filter(|it| *it.member == *member.name());
        let (own, ip) = (Vec::from_iter(own), member.node.local().address().ip());
        for instance in &own {
            let is_reachable = instance.address() == (ip, instance.service.port).into();
            ensure!(is_reachable, "{} lists {instance:?}, which is at {ip}", observer.name());
        }
        let listed: Offers = own
            .iter()
            .map(|it| (it.service.id.clone(), (Service::clone(&it.service), it.reported)))
            .collect();
        let (observer, name, offers) = (observer.name(), member.name(), self.offers_of(member));
        ensure!(listed == offers, "{observer} lists {listed:?} for {name} instead of {offers:?}");
        Ok(())
    }

    async fn watch(&self, member: &Member, name: &'static str) {
        let (mut watch, mut permanent) = (member.services().watch(name), BTreeSet::new());
        let mut dropped = BTreeMap::new();
        while let Some(instances) = watch.next().await {
            for instance in instances.iter() {
                self.check_origin(instance);
                check_no_return(member, instance, &mut dropped);
            }
            let listed = instances.iter().filter(|instance| instance.service.id == PERMANENT);
            let listed: BTreeSet<_> = listed.map(|instance| instance.member.clone()).collect();
            for other in permanent.difference(&listed) {
                let is_live = member.node.member(other).is_some_and(|other| other.state.is_live());
                let has_left = member.fleet.runs_of(other).iter().any(|run| run.is_leaving.get());
                assert!(!is_live || has_left, "the instance on {other} has vanished");
            }
            permanent = listed;
            self.watched.borrow_mut().insert((member.run.id, name), instances);
        }
    }

    /// Checks that the member has registered this definition, and has reported this status for it.
    fn check_origin(&self, instance: &Instance) {
        let history = self.history.borrow();
        let mut offers = history.get(&*instance.member).into_iter().flatten();
        // The instances of an earlier process are critical until the new definitions arrive.
        let is_same = |(service, status): &(Service, Status)| {
            *service == *instance.service
                && [*status, Status::Critical].contains(&instance.reported)
        };
        assert!(offers.any(is_same), "its member has never registered {instance:?}");
    }
}

/// Returns `true` if most members that the others may have taken for alive since this time were gone.
fn has_lost_majority(fleet: &Fleet, time: Duration) -> bool {
    let is_unnoticed = |run: &&Rc<Run>| {
        run.ended.get().is_some_and(|ended| ended + time_to_notice(fleet, run, ended).1 > time)
    };
    fleet.last_runs().iter().filter(is_unnoticed).count() > fleet.members().len()
}

fn check_against_view(observer: &Member, instance: &Instance) {
    let (name, state) =
        (observer.name(), observer.node.member(&instance.member).map(|it| it.state));
    let is_right = match state {
        Some(State::Alive | State::Suspect) => true,
        Some(State::Dead) => {
            observer.fleet.checked(Promise::DeadMemberGetsNoTraffic);
            // Only a member that reaches no other may fail open.
            let fleet = &observer.fleet;
            let has_company =
                !observer.may_fail(fleet.now(), None) && fleet.bystanders(fleet.now()).len() > 1;
            assert!(!has_company || instance.status() == Status::Critical, "{name} fails open");
            instance.status() == Status::Critical || observer.services().cut_off().is_some()
        }
        _ => false,
    };
    assert!(is_right, "{name} lists {instance:?}, whose member is {state:?}");
}

fn check_no_traffic(witness: &Member, member: &str, ended: Duration) {
    for instances in witness.services().all().values() {
        let instance = instances.healthy().find(|instance| *instance.member == *member);
        let name = witness.name();
        assert!(instance.is_none(), "{member} ended at {ended:?}, and {name} returns {instance:?}");
    }
}

/// Checks that the instances of a dead member stay critical until that has a new incarnation.
fn check_no_return(
    observer: &Member,
    instance: &Instance,
    dropped: &mut BTreeMap<String, Incarnation>,
) {
    let Some(member) = observer.node.member(&instance.member) else { return };
    if instance.doubt == Some(Doubt::Dead) && member.state == State::Dead {
        dropped.insert(member.name().to_owned(), member.incarnation);
    } else if dropped.get(member.name()) == Some(&member.incarnation) {
        assert_eq!(
            instance.status(),
            Status::Critical,
            "a dropped instance has returned: {instance:?}"
        );
    }
}

/// Checks that a member which reaches no other keeps their instances, but only for five minutes.
async fn check_fail_open(site: &Site) {
    let slots = site.slots_of(&site.fleets[0]);
    let Some(slot) = site.pick(&slots).filter(|_| slots.len() >= 3) else { return };
    let usable = || -> Vec<_> {
        let (member, all) = (slot.run(), slot.host.output().services().all());
        let others =
            all.values().flat_map(|all| all.iter()).filter(|it| *it.member != *member.name());
        let usable = others.filter(|instance| instance.status() <= Status::Warning);
        usable.map(|instance| (instance.member.clone(), instance.service.id.clone())).collect()
    };
    let before = usable();
    make_victim(site, slot.run().name());
    let (began, outage) = (site.now(), partition(site, &slot));
    let (host, mut noticed) = (slot.host.name(), BTreeMap::new());
    while site.now() < began + FAIL_OPEN || !usable().is_empty() {
        let (now, usable) = (site.now(), usable());
        assert!(now >= began + FAIL_OPEN || usable == before, "{host} has dropped instances");
        assert!(now < began + 4 * FAIL_OPEN, "{host} never drops {usable:?}");
        // An isolated member notices one silence after another, and the time counts from there.
        for (name, _) in usable {
            let state = slot.host.output().node.member(&name).unwrap().state;
            if state != State::Alive {
                let is_over = now > *noticed.entry(name).or_insert(now) + FAIL_OPEN;
                assert!(state.is_live() || !is_over, "{host} has kept instances for too long");
            }
        }
        sleep(10 * SECOND).await;
    }
    site.checked(Promise::IsolatedMemberFailsOpen);
    drop(outage);
    recovery::after_disruption(site, site.now() - began).await;
}
