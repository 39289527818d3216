//! The operations that members repeat, each with the checks of its guarantees.

mod capacity;
mod conflicts;
mod elections;
mod ephemeral;
mod events;
mod jobs;
mod keys;
pub(crate) mod large;
mod lock_scripts;
mod locks;
mod member_state;
mod membership;
mod messages;
mod requests;
mod retained;
mod services;
mod store;
mod streams;
mod tags;
mod ttls;
mod untyped;
mod watches;

use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

pub(crate) use self::membership::agree;
use crate::disruptions::Scene;
use crate::fleet::Fleet;
use crate::member::Member;
use crate::site::Site;

/// Returns an error from a condition that may still become true.
macro_rules! ensure {
    ($condition:expr, $($why:tt)+) => {
        if !$condition {
            return Err(format!($($why)+));
        }
    };
}
pub(crate) use ensure;

pub(crate) type Script<'a> = Pin<Box<dyn Future<Output = ()> + 'a>>;

/// Runs all scripts at the same time.
pub(crate) fn concurrently<'a>(scripts: impl IntoIterator<Item = Script<'a>>) -> Script<'a> {
    let both = |one: Script<'a>, other: Script<'a>| -> Script<'a> {
        Box::pin(async { _ = tokio::join!(one, other) })
    };
    scripts.into_iter().fold(Box::pin(async {}), both)
}

/// All members of a cluster share one value of each workload, which no fault affects.
pub(crate) trait Workload {
    /// Returns the kinds of operations that must succeed in the calm, and during disruptions.
    fn successes(&self) -> &'static [&'static str];

    /// Returns `true` if none of those can succeed without the present victims.
    fn is_blocked(&self, _fleet: &Fleet) -> bool {
        false
    }

    /// Subscribes, and starts the tasks of a new process.
    fn start(self: Rc<Self>, member: &Rc<Member>);

    /// Runs once before the first operation.
    fn prepare<'a>(&'a self, _site: &'a Site) -> Script<'a> {
        Box::pin(async {})
    }

    /// Waits until a member that has just joined reports that it has the others' data, and checks that.
    fn catch_up<'a>(&'a self, _member: &'a Member) -> Script<'a> {
        Box::pin(async {})
    }

    /// Makes a bystander wait for a member that is about to fail, and checks that the wait ends in time.
    fn outlast<'a>(&'a self, _scene: Scene<'a>) -> Script<'a> {
        Box::pin(async {})
    }

    /// Gives a member work that its graceful shutdown must not lose.
    fn before_shutdown<'a>(&'a self, _member: &'a Member) -> Script<'a> {
        Box::pin(async {})
    }

    /// Checks the promise of a complete report, for a shutdown that began at this time.
    fn after_shutdown(&self, _member: &Member, _began: Duration) {}

    /// Checks what must hold at any time. It runs twice a second.
    fn observe(&self, _fleet: &Fleet) {}

    /// Checks what must hold eventually, once faults and operations have ended.
    fn settled(&self, _fleet: &Fleet) -> Result<(), String> {
        Ok(())
    }

    /// Checks guarantees that need a script, at the end. It begins and ends in the calm.
    fn finish<'a>(&'a self, _site: &'a Site) -> Script<'a> {
        Box::pin(async {})
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Feature {
    Store,
    Requests,
    Locks,
    Retained,
    Events,
    Messages,
    Conflicts,
    Elections,
    Streams,
    Keys,
    Ttls,
    Services,
    Jobs,
    Watches,
    Tags,
    Untyped,
}

impl Feature {
    pub(crate) const ALL: [Self; 16] = [
        Self::Store,
        Self::Requests,
        Self::Locks,
        Self::Retained,
        Self::Events,
        Self::Messages,
        Self::Conflicts,
        Self::Elections,
        Self::Streams,
        Self::Keys,
        Self::Ttls,
        Self::Services,
        Self::Jobs,
        Self::Watches,
        Self::Tags,
        Self::Untyped,
    ];

    pub(crate) const fn needs_store(self) -> bool {
        matches!(self, Self::Store | Self::Conflicts | Self::Ttls | Self::Watches)
    }

    pub(crate) const fn needs_council(self) -> bool {
        matches!(self, Self::Locks | Self::Elections | Self::Jobs)
    }

    pub(crate) const fn needs_serf(self) -> bool {
        matches!(self, Self::Events | Self::Keys)
    }

    /// Per-member state announces itself in a tag, so it runs beside the other users of tags.
    pub(crate) const fn needs_member_state(self) -> bool {
        matches!(self, Self::Tags | Self::Services)
    }

    fn workload(self) -> Rc<dyn Workload> {
        match self {
            Self::Store => Rc::new(store::Writes::default()),
            Self::Requests => Rc::new(requests::Requests::default()),
            Self::Locks => Rc::new(locks::Locks::default()),
            Self::Retained => Rc::new(retained::Retained::default()),
            Self::Events => Rc::new(events::Events::default()),
            Self::Messages => Rc::new(messages::Messages::default()),
            Self::Conflicts => Rc::new(conflicts::Conflicts::default()),
            Self::Streams => Rc::new(streams::Streams::default()),
            Self::Elections => Rc::new(elections::Elections::default()),
            Self::Keys => Rc::new(keys::Keys::default()),
            Self::Ttls => Rc::new(ttls::Ttls::default()),
            Self::Services => Rc::new(services::Catalogue::default()),
            Self::Jobs => Rc::new(jobs::Jobs::default()),
            Self::Watches => Rc::new(watches::Watches),
            Self::Tags => Rc::new(tags::Tags::default()),
            Self::Untyped => Rc::new(untyped::Untyped::default()),
        }
    }
}

/// Returns the workloads of these features, and those that they have in common.
pub(crate) fn create(features: &[Feature]) -> Vec<Rc<dyn Workload>> {
    let mut workloads: Vec<Rc<dyn Workload>> =
        vec![Rc::new(membership::Membership), Rc::new(ephemeral::Expiry)];
    if features.iter().any(|feature| feature.needs_store()) {
        workloads.push(Rc::new(store::Convergence::default()));
        workloads.push(Rc::new(large::LargeWrites));
        workloads.push(Rc::new(capacity::Capacity));
    }
    if features.iter().any(|feature| feature.needs_member_state()) {
        workloads.push(Rc::new(member_state::States::default()));
    }
    workloads.extend(features.iter().map(|feature| feature.workload()));
    workloads
}
