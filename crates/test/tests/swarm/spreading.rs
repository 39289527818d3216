//! Checks that each change reaches all members by its deadline, and a disrupted one after its return.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use crate::fleet::{Fleet, Run};
use crate::member::Member;
use crate::promises::{Deadline, Promise};

/// The changes of one cluster that some member lacks, or could lose in a disruption.
#[derive(Default)]
pub(crate) struct Spreading(RefCell<Vec<Change>>);

struct Change {
    promise: Promise,
    deadline: Deadline,
    author: Rc<Run>,
    made: Duration,
    has_reached: Box<dyn Fn(&Member) -> bool>,
    /// The runs that have it.
    reached: BTreeSet<u64>,
}

impl Spreading {
    /// Expects a change that a member has just made. During a storm, only the end result counts.
    pub(crate) fn expect(
        author: &Member,
        promise: Promise,
        deadline: Deadline,
        has_reached: impl Fn(&Member) -> bool + 'static,
    ) {
        let (fleet, made) = (&author.fleet, author.fleet.now());
        if !fleet.is_stormy_since(made) {
            let (author, has_reached) = (Rc::clone(&author.run), Box::new(has_reached));
            let reached = BTreeSet::new();
            let change = Change { promise, deadline, author, made, has_reached, reached };
            fleet.spreading.0.borrow_mut().push(change);
        }
    }

    pub(crate) fn observe(fleet: &Fleet) {
        let members = fleet.members();
        fleet.spreading.0.borrow_mut().retain_mut(|change| {
            if !change.author.is_running() || fleet.is_stormy_since(change.made) {
                return false;
            }
            members.iter().for_each(|member| change.check(member));
            let has_all = members.iter().all(|member| change.reached.contains(&member.run.id));
            !has_all || !fleet.is_calm_since(fleet.now())
        });
    }

    /// Returns an error until all running members have all changes from before this time.
    pub(crate) fn is_done(fleet: &Fleet, time: Duration) -> Result<(), String> {
        for change in fleet.spreading.0.borrow().iter().filter(|change| change.made < time) {
            let members = fleet.members();
            if let Some(member) = members.iter().find(|it| !change.reached.contains(&it.run.id)) {
                return Err(change.describe(member));
            }
        }
        Ok(())
    }
}

impl Change {
    fn check(&mut self, member: &Member) {
        if self.reached.contains(&member.run.id) {
            return;
        }
        let (fleet, author) = (&member.fleet, self.author.name());
        let is_due = member.name() != author && !member.may_fail(self.made, Some(author));
        let (time, limit) = (fleet.now() - self.made, fleet.limit(self.deadline, self.made));
        assert!(!is_due || time <= limit, "after {limit:?}, {}", self.describe(member));
        if (self.has_reached)(member) {
            self.reached.insert(member.run.id);
            if is_due {
                fleet.check_time(self.promise, time, limit);
            }
        }
    }

    fn describe(&self, member: &Member) -> String {
        let Self { promise, author, made, .. } = self;
        format!("{} lacks what {} did at {made:?}: {promise:?}", member.name(), author.name())
    }
}
