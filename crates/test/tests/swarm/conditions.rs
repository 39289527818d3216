//! What the test does to the world at the moment, which decides what a checker may demand.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use mingle_test::World;

use crate::plan::Plan;

/// The state that all clusters of a world share.
pub(crate) struct Conditions {
    pub(crate) world: World,
    pub(crate) plan: Plan,
    /// `true` while workloads begin new operations.
    pub(crate) is_working: Cell<bool>,
    /// Each running operation has a clone, which a kill drops.
    pub(crate) operations: Rc<()>,
    /// `true` from the first fault or churn on.
    pub(crate) is_disturbed: Cell<bool>,
    /// The hosts that have ever had a wrong clock.
    pub(crate) skewed_hosts: RefCell<BTreeSet<usize>>,
    /// The host on which an operation has succeeded, until a fault takes it as its trigger.
    pub(crate) last_success: Cell<Option<usize>>,
    faults: Cell<usize>,
    last_fault_ended: Cell<Option<Duration>>,
    last_number: Cell<u64>,
}

impl Conditions {
    pub(crate) fn new(world: World, plan: Plan) -> Self {
        Self {
            world,
            plan,
            is_working: Cell::new(false),
            operations: Rc::new(()),
            is_disturbed: Cell::new(false),
            skewed_hosts: RefCell::default(),
            last_success: Cell::new(None),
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

    /// Runs a fault, and records that the world is not quiet meanwhile.
    pub(crate) async fn during_fault(&self, fault: impl Future<Output = ()>) {
        self.is_disturbed.set(true);
        self.faults.set(self.faults.get() + 1);
        fault.await;
        self.faults.set(self.faults.get() - 1);
        self.last_fault_ended.set(Some(self.now()));
    }

    /// Returns `true` if no fault has been active from this time on. Churn is not a fault.
    pub(crate) fn is_quiet_since(&self, time: Duration) -> bool {
        self.faults.get() == 0 && self.last_fault_ended.get().is_none_or(|ended| ended < time)
    }

    /// Returns `true` if, in addition, streams and probes had recovered from earlier faults by then.
    pub(crate) fn is_healthy_since(&self, time: Duration) -> bool {
        self.is_quiet_since(time.saturating_sub(self.plan.profile.scale(90)))
    }
}
