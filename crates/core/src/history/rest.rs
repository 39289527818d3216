use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use mingle_proto::RestReason;

use crate::host::Clock;
use crate::sync::lock;

/// The time in which this node stays out of the cluster, because it kept failing and returning.
/// Other members see it as dead. Returned by [`Cluster::resting`](crate::Cluster::resting).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rest {
    /// The reason for it.
    pub reason: RestReason,
    /// The time when it began.
    pub since: SystemTime,
    /// The time for which other members must answer this node before it returns.
    pub needs: Duration,
    /// The time for which they have done so.
    pub calm: Duration,
}

impl Rest {
    pub(crate) fn of(rest: mingle_proto::Rest, clock: &Clock) -> Self {
        let calm = clock.now().since(rest.calm_since).min(rest.needs);
        Self { reason: rest.reason, since: clock.system_time(rest.since), needs: rest.needs, calm }
    }
}

/// Writes the reason, and the condition for the return.
impl fmt::Display for Rest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { reason, needs, .. } = self;
        write!(f, "{reason}; it rejoins once its network has been stable for {needs:?}")
    }
}

/// Keeps a node from resting until it is dropped. Returned by
/// [`Cluster::prevent_rest`](crate::Cluster::prevent_rest).
#[derive(Debug)]
#[must_use = "the node may rest again when this is dropped"]
pub struct RestGuard {
    _count: Arc<()>,
}

/// The present rest, and the guards against one.
#[derive(Debug, Default)]
pub(crate) struct Rests {
    present: Mutex<Option<mingle_proto::Rest>>,
    guards: Arc<()>,
}

impl Rests {
    pub(crate) fn set(&self, rest: Option<mingle_proto::Rest>) {
        *lock(&self.present) = rest;
    }

    pub(crate) fn get(&self, clock: &Clock) -> Option<Rest> {
        lock(&self.present).map(|rest| Rest::of(rest, clock))
    }

    pub(crate) fn guard(&self) -> RestGuard {
        RestGuard { _count: Arc::clone(&self.guards) }
    }

    pub(crate) fn is_prevented(&self) -> bool {
        Arc::strong_count(&self.guards) > 1
    }
}
