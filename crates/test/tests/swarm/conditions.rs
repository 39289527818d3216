//! What the test does to the world at the moment, which decides what a checker may demand.
//!
//! | Phase | What may fail |
//! |---|---|
//! | Calm | Nothing |
//! | Disruption | Operations whose caller or target is a *victim* |
//! | Storm | Everything, but safety holds |

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use mingle_test::World;

use crate::coverage::{Check, Coverage};
use crate::plan::Plan;
use crate::promises::{DETOUR, Deadline, Promise};

/// The target of all calls to the council. It is a victim while a disruption costs the quorum.
pub(crate) const COUNCIL: &str = "the council";
/// It is a victim while any voter is one, which may cause an election.
pub(crate) const A_VOTER: &str = "a voter";
/// It is a victim while a link is broken, which lengthens deadlines but excuses no failure.
pub(crate) const A_LINK: &str = "a link";

/// The state that all clusters of a world share.
pub(crate) struct Conditions {
    pub(crate) world: World,
    pub(crate) plan: Plan,
    /// `true` while workloads begin new operations.
    pub(crate) is_working: Cell<bool>,
    /// Each running operation has a clone, which a kill drops.
    pub(crate) operations: Rc<()>,
    /// The members whose addition as a voter has failed.
    pub(crate) candidates: RefCell<BTreeSet<String>>,
    /// `true` once the storm has begun.
    pub(crate) has_stormed: Cell<bool>,
    /// The hosts that have ever had a wrong clock.
    pub(crate) wrong_clocks: Spells<usize>,
    /// The hosts whose disks have been full, slow or failing.
    pub(crate) bad_disks: Spells<usize>,
    /// The runs that have been paused.
    pub(crate) pauses: Spells<u64>,
    pub(crate) victims: Spells<String>,
    /// The time for which large writes can occupy a link during the present disruption.
    pub(crate) congestion: Cell<Duration>,
    /// The host on which an operation has succeeded, until a fault takes it as its trigger.
    pub(crate) last_success: Cell<Option<usize>>,
    pub(crate) coverage: RefCell<Coverage>,
    /// The time at which the cluster had recovered from the storm; `MAX` until then.
    storm_ended: Cell<Duration>,
    /// The same, but 0 while the storm has had only churn.
    faults_healed: Cell<Duration>,
    faults: Cell<usize>,
    last_fault_ended: Cell<Option<Duration>>,
    last_number: Cell<u64>,
}

/// The time at which some trouble has last ended, for each of those that had it.
#[derive(Default)]
pub(crate) struct Spells<K>(RefCell<BTreeMap<K, Duration>>);

impl<K: Ord + Clone> Spells<K> {
    pub(crate) fn begin(&self, key: K) {
        self.end(key, Duration::MAX);
    }

    pub(crate) fn end(&self, key: K, time: Duration) {
        self.0.borrow_mut().insert(key, time);
    }

    /// Returns `true` if this one has had the trouble at any moment from this time on.
    pub(crate) fn has<Q: Ord + ?Sized>(&self, key: &Q, time: Duration) -> bool
    where
        K: std::borrow::Borrow<Q>,
    {
        self.0.borrow().get(key).is_some_and(|&ended| ended >= time)
    }

    /// Returns all that have had the trouble at any moment from this time on.
    pub(crate) fn since(&self, time: Duration) -> Vec<K> {
        let all = self.0.borrow();
        all.iter().filter(|(_, ended)| **ended >= time).map(|(key, _)| key.clone()).collect()
    }
}

impl Conditions {
    pub(crate) fn new(world: World, plan: Plan) -> Self {
        Self {
            world,
            plan,
            is_working: Cell::new(false),
            operations: Rc::new(()),
            candidates: RefCell::default(),
            has_stormed: Cell::new(false),
            wrong_clocks: Spells::default(),
            bad_disks: Spells::default(),
            pauses: Spells::default(),
            victims: Spells::default(),
            congestion: Cell::default(),
            last_success: Cell::new(None),
            coverage: RefCell::default(),
            storm_ended: Cell::default(),
            faults_healed: Cell::default(),
            faults: Cell::new(0),
            last_fault_ended: Cell::new(None),
            last_number: Cell::new(0),
        }
    }

    pub(crate) fn now(&self) -> Duration {
        self.world.elapsed()
    }

    /// Returns a number that is higher than all earlier ones.
    pub(crate) fn unique(&self) -> u64 {
        self.last_number.replace(self.last_number.get() + 1)
    }

    pub(crate) fn chance(&self, percent: u64) -> bool {
        self.world.random(0..100) < percent
    }

    pub(crate) fn number(&self, range: RangeInclusive<usize>) -> usize {
        let (least, most) = range.into_inner();
        usize::try_from(self.world.random(least as u64..=most as u64)).unwrap()
    }

    pub(crate) fn time(&self, millis: RangeInclusive<u64>) -> Duration {
        Duration::from_millis(self.world.random(millis))
    }

    /// Returns a time for which each power of two is equally likely.
    pub(crate) fn spread_time(&self, least_millis: u64, most_millis: u64) -> Duration {
        let low =
            least_millis << self.world.random(..=u64::from((most_millis / least_millis).ilog2()));
        self.time(low..=most_millis.min(2 * low))
    }

    pub(crate) fn pick<T: Clone>(&self, choices: &[T]) -> Option<T> {
        let last = choices.len().checked_sub(1)?;
        Some(choices[self.number(0..=last)].clone())
    }

    pub(crate) fn shuffle<T>(&self, items: &mut [T]) {
        fastrand::Rng::with_seed(self.world.random(..)).shuffle(items);
    }

    pub(crate) fn begin_storm(&self) {
        self.world.note("the storm begins");
        self.has_stormed.set(true);
        self.storm_ended.set(Duration::MAX);
    }

    /// Runs a fault of the storm, and records that the world is not quiet meanwhile.
    pub(crate) async fn during_fault(&self, fault: impl Future<Output = ()>) {
        self.faults_healed.set(Duration::MAX);
        self.faults.set(self.faults.get() + 1);
        fault.await;
        self.faults.set(self.faults.get() - 1);
        self.last_fault_ended.set(Some(self.now()));
    }

    /// Ends all excuses of the storm, or of a disruption.
    pub(crate) fn begin_calm(&self) {
        self.world.note("the calm begins");
        let now = self.now();
        self.storm_ended.set(self.storm_ended.get().min(now));
        self.faults_healed.set(self.faults_healed.get().min(now));
        self.victims.since(now).into_iter().for_each(|name| self.victims.end(name, now));
        self.congestion.take();
    }

    /// Returns `true` if no fault of the storm has been active from this time on. Churn is not a fault.
    pub(crate) fn is_quiet_since(&self, time: Duration) -> bool {
        self.faults.get() == 0 && self.last_fault_ended.get().is_none_or(|ended| ended < time)
    }

    /// Returns `true` if, in addition, the cluster had recovered from earlier faults by then.
    pub(crate) fn is_healthy_since(&self, time: Duration) -> bool {
        self.faults_healed.get() <= time
    }

    pub(crate) fn is_stormy_since(&self, time: Duration) -> bool {
        self.storm_ended.get() > time
    }

    pub(crate) fn is_calm_since(&self, time: Duration) -> bool {
        !self.is_stormy_since(time) && self.victims.since(time).is_empty()
    }

    /// Returns `true` if the storm or a disruption has affected this member from this time on.
    pub(crate) fn is_disturbed_since(&self, name: &str, time: Duration) -> bool {
        self.is_stormy_since(time) || self.victims.has(name, time)
    }

    /// Returns the time that the manual allows for something that began at this time.
    pub(crate) fn limit(&self, deadline: Deadline, began: Duration) -> Duration {
        deadline.of(self.plan.profile) + self.delay(began)
    }

    /// Returns the time that slow links and a disruption add to that.
    pub(crate) fn delay(&self, began: Duration) -> Duration {
        let is_disrupted = !self.victims.since(began).is_empty();
        self.network_time() + if is_disrupted { DETOUR } else { Duration::ZERO }
    }

    /// Returns the time that slow links can add to any deadline.
    pub(crate) fn network_time(&self) -> Duration {
        self.plan.topology.transit() + self.congestion.get()
    }

    /// Records that the situation of a promise has occurred, and was checked.
    pub(crate) fn checked(&self, promise: Promise) {
        self.coverage.borrow_mut().count(Check::Promise(promise));
    }

    #[track_caller]
    pub(crate) fn check_time(&self, promise: Promise, time: Duration, limit: Duration) {
        assert!(time <= limit, "{promise:?} took {time:?}, and its deadline is {limit:?}");
        self.coverage.borrow_mut().count_time(promise, time, limit);
    }
}
