//! The hosts of a world, and the operator's means to start and stop members on them.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::ops::Deref;
use std::rc::Rc;
use std::time::Duration;

use mingle::{Key, Keyring};
use mingle_test::{Host, Snapshot};

use crate::conditions::Conditions;
use crate::departure;
use crate::fleet::{Fleet, Identity, Run};
use crate::member::{Member, STATE, program};
use crate::promises::Promise;

pub(crate) struct Site {
    conditions: Rc<Conditions>,
    /// The cluster of the plan, and possibly a second one on the same network.
    pub(crate) fleets: Vec<Rc<Fleet>>,
    /// The sites of the topology, without the backbone.
    pub(crate) remote: Vec<mingle_test::Site>,
    slots: RefCell<Vec<Rc<Slot>>>,
}

/// The runs on a host, in order, each with its cluster.
type Tenants = RefCell<Vec<(Rc<Fleet>, Rc<Run>)>>;

/// A host, with the members that have run on it.
pub(crate) struct Slot {
    pub(crate) host: Host<Rc<Member>>,
    tenants: Rc<Tenants>,
    is_claimed: Cell<bool>,
}

/// The exclusive right to start, stop or pause the process of a host.
pub(crate) struct Claim(Rc<Slot>);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Stop {
    Kill,
    PowerCut,
    /// A graceful leave of any kind, which may be in a hurry.
    Leave,
    /// A shutdown with enough time, just after this many large writes.
    Shutdown(usize),
}

/// The time after which a condition must hold once all faults have ended, with the `lan` profile.
const PATIENCE_SECONDS: u64 = 150;
const POLL: Duration = Duration::from_millis(100);

impl Site {
    pub(crate) fn new(conditions: &Rc<Conditions>, fleets: Vec<Rc<Fleet>>) -> Self {
        let topology = &conditions.plan.topology;
        let remote =
            (1..topology.sites).map(|_| conditions.world.site(topology.uplink())).collect();
        Self { conditions: Rc::clone(conditions), fleets, remote, slots: RefCell::default() }
    }

    pub(crate) fn slots(&self) -> Vec<Rc<Slot>> {
        self.slots.borrow().clone()
    }

    pub(crate) fn claim_this(&self, slot: &Slot) -> Option<Claim> {
        self.claim_one(|other| other.run().host == slot.run().host)
    }

    pub(crate) fn slots_of(&self, fleet: &Fleet) -> Vec<Rc<Slot>> {
        let mut slots = self.slots();
        slots.retain(|slot| slot.run().is_running() && slot.fleet().prefix == fleet.prefix);
        slots
    }

    /// Returns the addresses of the first members of a cluster, which churn never removes.
    pub(crate) fn anchor_addresses(&self, fleet: &Fleet) -> Vec<SocketAddr> {
        let slots = self.slots();
        let own = slots.iter().filter(|slot| slot.tenants.borrow()[0].0.prefix == fleet.prefix);
        own.filter(|slot| self.is_anchor(slot)).map(|slot| slot.host.address()).collect()
    }

    pub(crate) fn is_anchor(&self, slot: &Slot) -> bool {
        let host = slot.run().host;
        host < self.plan.anchors() || (self.fleets.len() > 1 && host == self.plan.hosts)
    }

    /// Claims the running hosts that meet a condition, in random order, up to a number.
    pub(crate) fn claim(&self, most: usize, is_suitable: impl Fn(&Slot) -> bool) -> Vec<Claim> {
        let mut slots = self.slots();
        slots.retain(|slot| slot.run().is_running() && !slot.is_claimed.get() && is_suitable(slot));
        self.shuffle(&mut slots);
        slots.truncate(most);
        slots.iter().for_each(|slot| slot.is_claimed.set(true));
        slots.into_iter().map(Claim).collect()
    }

    pub(crate) fn claim_one(&self, is_suitable: impl Fn(&Slot) -> bool) -> Option<Claim> {
        self.claim(1, is_suitable).pop()
    }

    /// Creates the settings of a member with a new name.
    pub(crate) fn new_identity(&self, fleet: &Fleet, seeds: Vec<SocketAddr>) -> Identity {
        let number = fleet.last_runs().len();
        let has_state = number < self.plan.voters || !self.chance(self.plan.stateless);
        Identity {
            name: format!("{}{number}", fleet.prefix),
            role: if self.chance(60) { "web" } else { "db" },
            seeds,
            zone: None,
            disk: has_state.then(|| self.unique()),
            grace: self.plan.grace.filter(|_| number >= self.plan.anchors() && self.chance(75)),
            is_founder: !self.has_stormed.get(),
        }
    }

    /// Starts a new member on a new host.
    pub(crate) fn add_host(&self, fleet: &Rc<Fleet>, seeds: Vec<SocketAddr>) {
        self.add_member(fleet, self.new_identity(fleet, seeds));
    }

    pub(crate) fn add_member(&self, fleet: &Rc<Fleet>, identity: Identity) -> Rc<Slot> {
        let name = enrol(fleet, identity);
        let run = fleet.begin_run(&name, self.slots.borrow().len());
        self.world.note(&format!("host-{} starts as {name}", run.host));
        let tenants = Rc::new(RefCell::new(vec![(Rc::clone(fleet), run)]));
        let shared = Rc::clone(&tenants);
        let mut hosts = self.world.hosts(1, move |host| {
            let (fleet, run) = shared.borrow().last().cloned().unwrap();
            async move { Ok::<_, Infallible>(program(host, fleet, run).await) }
        });
        if let site @ 1.. = self.plan.topology.site_of(self.slots.borrow().len(), self.plan.voters)
        {
            self.remote[site - 1].add(&hosts);
        }
        let slot = Rc::new(Slot { host: hosts.remove(0), tenants, is_claimed: Cell::new(false) });
        self.slots.borrow_mut().push(Rc::clone(&slot));
        slot
    }

    /// Starts a new member on a host whose process has ended, with an empty disk.
    pub(crate) async fn replace(&self, slot: &Claim, fleet: &Rc<Fleet>) {
        let name = enrol(fleet, self.new_identity(fleet, self.anchor_addresses(fleet)));
        slot.host.disk().remove(STATE);
        slot.start_as(fleet, &name).await;
    }

    /// Starts the last member of a host on a new one, with a copy of its disk.
    pub(crate) fn move_to_new_host(&self, old: &Claim) -> Rc<Slot> {
        let (fleet, disk) = (old.fleet(), old.host.disk());
        let identity = fleet.roster.borrow()[old.run().name()].clone();
        let new = self.add_member(&fleet, identity);
        for file in disk.files() {
            new.host.disk().write(&file, disk.read(&file).unwrap());
        }
        new
    }

    /// Starts a retired member again, with its old disk.
    pub(crate) async fn bring_back(&self, slot: &Claim) {
        let fleet = slot.fleet();
        enrol(&fleet, Identity { is_founder: false, ..slot.run().identity.clone() });
        slot.start().await;
    }

    /// Waits until a condition holds, which must be within a limit of this time.
    pub(crate) async fn within(
        &self,
        promise: Promise,
        began: Duration,
        limit: Duration,
        mut condition: impl AsyncFnMut() -> Result<(), String>,
    ) {
        while let Err(why) = condition().await {
            assert!(self.now() < began + limit, "{promise:?}: {limit:?} after {began:?}, {why}");
            self.world.sleep(POLL.min(began + limit - self.now())).await;
        }
        self.check_time(promise, self.now() - began, limit);
    }

    /// Waits until a condition holds, and otherwise fails with its last error.
    pub(crate) async fn eventually(&self, mut condition: impl AsyncFnMut() -> Result<(), String>) {
        let patience = self.plan.profile.scale(PATIENCE_SECONDS);
        let end = self.now() + patience;
        while let Err(why) = condition().await {
            assert!(self.now() < end, "after {patience:?} without faults, {why}");
            self.world.sleep(POLL).await;
        }
    }
}

/// Adds a member to the roster, with a copy of a present keyring. Returns its name.
fn enrol(fleet: &Fleet, identity: Identity) -> String {
    let name = identity.name.clone();
    if fleet.plan.is_encrypted {
        let mut keyrings = fleet.keyrings.borrow_mut();
        let first = || Keyring::new(vec![Key::from_bytes(&[0xff; 16]).unwrap()]);
        let keyring = keyrings.values().next().cloned().unwrap_or_else(first);
        keyrings.insert(name.clone(), keyring);
    }
    fleet.roster.borrow_mut().insert(name.clone(), identity);
    name
}

impl Deref for Site {
    type Target = Conditions;

    fn deref(&self) -> &Conditions {
        &self.conditions
    }
}

impl Slot {
    pub(crate) fn fleet(&self) -> Rc<Fleet> {
        Rc::clone(&self.tenants.borrow().last().unwrap().0)
    }

    /// Returns the present run, or the last one.
    pub(crate) fn run(&self) -> Rc<Run> {
        Rc::clone(&self.tenants.borrow().last().unwrap().1)
    }

    /// Runs a task in the process. During faults, claim the host first.
    pub(crate) async fn call<R: 'static>(
        &self,
        task: impl AsyncFnOnce(&Member) -> R + 'static,
    ) -> R {
        self.host.run(async move |member: &Rc<Member>| task(member).await).await
    }
}

impl Claim {
    pub(crate) async fn stop(&self, how: Stop) {
        let (fleet, run) = (self.fleet(), self.run());
        if let Stop::Leave | Stop::Shutdown(_) = how {
            fleet.world.note(&format!("{} leaves", run.name()));
            self.call(async move |member| departure::leave(member, how).await).await;
        }
        run.ended.set(Some(fleet.now()));
        match how {
            Stop::Kill | Stop::Leave | Stop::Shutdown(_) => self.host.kill().await,
            Stop::PowerCut => {
                self.tenants.borrow().iter().for_each(|(_, run)| run.is_silent.set(true));
                self.host.power_cut().await;
            }
        }
    }

    /// Stops the member, and no longer expects it back.
    pub(crate) async fn retire(&self, how: Stop) {
        self.stop(how).await;
        let (fleet, run) = (self.fleet(), self.run());
        fleet.roster.borrow_mut().remove(run.name());
        // The last keyring stays, for members to copy.
        if fleet.keyrings.borrow().len() > 1 {
            fleet.keyrings.borrow_mut().remove(run.name());
        }
    }

    /// Starts the last member of this host again.
    pub(crate) async fn start(&self) {
        self.start_as(&self.fleet(), self.run().name()).await;
    }

    pub(crate) async fn start_as(&self, fleet: &Rc<Fleet>, name: &str) {
        let last = self.run();
        if last.name() != name {
            fleet.world.note(&format!(
                "{} changes from {} to {name}",
                self.host.name(),
                last.name()
            ));
        }
        self.tenants.borrow_mut().push((Rc::clone(fleet), fleet.begin_run(name, last.host)));
        self.host.restart().await;
    }

    /// Does the same as [`Claim::start`], from a snapshot.
    pub(crate) async fn revert(&self, snapshot: Snapshot) {
        let (fleet, last) = (self.fleet(), self.run());
        let run = fleet.begin_run(last.name(), last.host);
        self.tenants.borrow_mut().push((fleet, run));
        self.host.revert(snapshot).await;
    }

    pub(crate) async fn pause(&self, length: impl Future<Output = ()>) {
        let (fleet, run) = (self.fleet(), self.run());
        fleet.pauses.begin(run.id);
        self.host.pause().await;
        length.await;
        self.host.resume().await;
        fleet.pauses.end(run.id, fleet.now());
    }

    /// Changes the settings for the member's next start.
    pub(crate) fn configure(&self, change: impl FnOnce(&mut Identity)) {
        change(self.fleet().roster.borrow_mut().get_mut(self.run().name()).unwrap());
    }
}

impl Deref for Claim {
    type Target = Slot;

    fn deref(&self) -> &Slot {
        &self.0
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.0.is_claimed.set(false);
    }
}
