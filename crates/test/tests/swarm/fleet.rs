//! The truth about one cluster: who belongs to it, and which processes have run.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Deref;
use std::rc::{Rc, Weak};
use std::time::Duration;

use mingle::Keyring;

use crate::conditions::Conditions;
use crate::member::Member;
use crate::spreading::Spreading;
use crate::workloads::{self, Feature, Workload};

pub(crate) type Counts = BTreeMap<&'static str, u64>;

/// One cluster. No fault affects this knowledge.
pub(crate) struct Fleet {
    conditions: Rc<Conditions>,
    /// The beginning of all its members' names.
    pub(crate) prefix: &'static str,
    pub(crate) features: Vec<Feature>,
    pub(crate) workloads: Vec<Rc<dyn Workload>>,
    /// The members that are expected to run, or to come back.
    pub(crate) roster: RefCell<BTreeMap<String, Identity>>,
    /// The keyring that each member of the roster has stored.
    pub(crate) keyrings: RefCell<BTreeMap<String, Keyring>>,
    pub(crate) spreading: Spreading,
    pub(crate) successes: RefCell<Counts>,
    /// All runs of each name, in order.
    runs: RefCell<BTreeMap<String, Vec<Rc<Run>>>>,
}

/// The settings of a member, which outlast its processes.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) name: String,
    pub(crate) role: &'static str,
    pub(crate) seeds: Vec<SocketAddr>,
    /// Its zone, if its host is in no site of the topology.
    pub(crate) zone: Option<&'static str>,
    /// The number of its state directory, if it has one.
    pub(crate) disk: Option<u64>,
    /// Its grace period, if it is ephemeral.
    pub(crate) grace: Option<Duration>,
    /// `true` if it has been a member without a break since before the storm.
    pub(crate) is_founder: bool,
}

/// One process of a member.
pub(crate) struct Run {
    pub(crate) id: u64,
    pub(crate) identity: Identity,
    pub(crate) host: usize,
    /// The zone of its host, which is empty if that has none.
    pub(crate) zone: String,
    pub(crate) began: Duration,
    pub(crate) ended: Cell<Option<Duration>>,
    /// `true` from the beginning of a graceful leave.
    pub(crate) is_leaving: Cell<bool>,
    /// `true` if `Cluster::leave` has succeeded.
    pub(crate) has_left: Cell<bool>,
    /// `true` if `Cluster::shutdown` has returned a complete report.
    pub(crate) has_shut_down: Cell<bool>,
    /// `true` if its host has lost power, so that its port was not simply closed.
    pub(crate) is_silent: Cell<bool>,
    /// `true` once an operator has begun to remove the member.
    pub(crate) is_removed: Cell<bool>,
    /// `true` if it has missed a key rotation, and has needed a copy of the keyring.
    pub(crate) was_locked_out: Cell<bool>,
    /// The last time at which any member has declared it dead.
    pub(crate) last_verdict: Cell<Option<Duration>>,
    /// The last time at which any member has declared it dead, or has seen it join or return.
    pub(crate) last_change: Cell<Option<Duration>>,
    /// Each operation that begins takes a clone. Replacing it shows when the earlier ones have ended.
    pub(crate) operations: RefCell<Rc<()>>,
    pub(crate) member: RefCell<Weak<Member>>,
}

impl Run {
    pub(crate) fn name(&self) -> &str {
        &self.identity.name
    }

    /// Returns a number that exactly those runs share that remember each other's work.
    pub(crate) fn memory(&self) -> u64 {
        self.identity.disk.unwrap_or(self.id)
    }

    pub(crate) fn is_running(&self) -> bool {
        self.ended.get().is_none() && !self.is_leaving.get()
    }

    /// Returns its handles if it has started and still runs. Do not keep them across an `await`.
    pub(crate) fn member(&self) -> Option<Rc<Member>> {
        self.member.borrow().upgrade().filter(|_| self.is_running())
    }
}

impl Fleet {
    pub(crate) fn new(
        conditions: &Rc<Conditions>,
        prefix: &'static str,
        features: Vec<Feature>,
    ) -> Rc<Self> {
        Rc::new(Self {
            conditions: Rc::clone(conditions),
            prefix,
            workloads: workloads::create(&features),
            features,
            roster: RefCell::default(),
            keyrings: RefCell::default(),
            spreading: Spreading::default(),
            successes: RefCell::default(),
            runs: RefCell::default(),
        })
    }

    pub(crate) fn uses(&self, is_wanted: impl Fn(Feature) -> bool) -> bool {
        self.features.iter().copied().any(is_wanted)
    }

    pub(crate) fn begin_run(&self, name: &str, host: usize) -> Rc<Run> {
        let identity = self.roster.borrow()[name].clone();
        let run = Rc::new(Run {
            id: self.unique(),
            zone: identity.zone.map_or_else(|| self.plan.zone_of(host), str::to_owned),
            identity,
            host,
            began: self.now(),
            ended: Cell::new(None),
            is_leaving: Cell::new(false),
            has_left: Cell::new(false),
            has_shut_down: Cell::new(false),
            is_silent: Cell::new(false),
            is_removed: Cell::new(false),
            was_locked_out: Cell::new(false),
            last_verdict: Cell::new(None),
            last_change: Cell::new(None),
            operations: RefCell::default(),
            member: RefCell::default(),
        });
        self.runs.borrow_mut().entry(name.to_owned()).or_default().push(Rc::clone(&run));
        run
    }

    pub(crate) fn runs_of(&self, name: &str) -> Vec<Rc<Run>> {
        self.runs.borrow().get(name).cloned().unwrap_or_default()
    }

    /// Returns the runs of a name that have existed at any moment from this time on.
    pub(crate) fn runs_since(&self, name: &str, time: Duration) -> Vec<Rc<Run>> {
        let mut runs = self.runs_of(name);
        runs.retain(|run| run.ended.get().is_none_or(|ended| ended >= time));
        runs
    }

    /// Returns the last run of each name that has ever existed.
    pub(crate) fn last_runs(&self) -> Vec<Rc<Run>> {
        self.runs.borrow().values().filter_map(|runs| runs.last().cloned()).collect()
    }

    /// Returns all runs that have ever existed.
    pub(crate) fn all_runs(&self) -> Vec<Rc<Run>> {
        self.runs.borrow().values().flatten().cloned().collect()
    }

    /// Returns the members that run now. Do not keep them across an `await`.
    pub(crate) fn members(&self) -> Vec<Rc<Member>> {
        self.last_runs().iter().filter_map(|run| run.member()).collect()
    }

    /// Returns the running members that nothing has disturbed from this time on.
    pub(crate) fn bystanders(&self, time: Duration) -> Vec<Rc<Member>> {
        let mut members = self.members();
        members.retain(|member| !self.is_disturbed_since(member.name(), time));
        members
    }

    /// Returns the members that have been together on a healthy network since well before this time.
    /// A single one does not count, because it must assume that its own network has failed.
    pub(crate) fn witnesses(&self, time: Duration) -> Vec<Rc<Member>> {
        let mut members = self.members();
        members.retain(|member| member.run.began + self.plan.profile.scale(3) < time);
        members.retain(|member| !self.victims.has(member.name(), time));
        if members.len() < 2 || !self.is_healthy_since(time) {
            members.clear();
        }
        members
    }

    /// Returns `true` if data that this run has stored still exists on a member.
    pub(crate) fn has_kept_data(&self, run: &Run) -> bool {
        let last = self.runs_of(run.name()).pop();
        last.is_some_and(|last| last.is_running() && last.memory() == run.memory())
    }

    /// Returns the run that has confirmed something since this time; `None` if there are several
    /// candidates that share no state. Panics if there is no candidate.
    pub(crate) fn confirmer(&self, name: &str, since: Duration, what: &str) -> Option<Rc<Run>> {
        let runs = self.runs_since(name, since);
        let Some(first) = runs.first() else {
            panic!("{name} has confirmed {what}, but has not run since {since:?}");
        };
        runs.iter().all(|run| run.memory() == first.memory()).then(|| Rc::clone(first))
    }
}

impl Deref for Fleet {
    type Target = Conditions;

    fn deref(&self) -> &Conditions {
        &self.conditions
    }
}
