//! The state that a node keeps for its own shutdown, and for those of other members.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use tokio::sync::{broadcast, oneshot};
use tokio::time::Instant;

use super::report::{Report, Unfinished};
use crate::driver::notices::Confirmation;
use crate::error::LeaveError;
use crate::sync::{Flag, lock};

/// A feature that takes part in shutdowns. No method may block.
/// This is for mingle's own crates, and may change with any version.
pub trait Participant: Send + Sync {
    /// Reads the state of a member again, before this node confirms that it knows of its departure.
    fn on_departure(&self, _member: &str) {}

    /// Returns `true` if other members route traffic to this node.
    fn needs_draining(&self) -> bool {
        false
    }

    /// Returns `true` until all locks are known to be released.
    fn holds_locks(&self) -> bool {
        false
    }

    /// Begins to release all locks.
    fn release_locks(&self) {}

    /// Returns `true` while waiting can still get a lock released.
    fn is_releasing(&self) -> bool {
        false
    }

    /// Begins to pass received events to their listeners. The channel closes when that is done.
    fn flush_events(&self) -> Option<oneshot::Receiver<()>> {
        None
    }
}

pub(crate) struct Departure {
    pub(super) has_begun: AtomicBool,
    /// `true` once a call of `leave` has returned the outcome.
    pub(super) is_reported: AtomicBool,
    pub(super) outcome: OnceLock<Outcome>,
    /// Set after the outcome.
    pub(super) ended: Flag,
    /// Created on first use, because the channel reserves its memory.
    confirmations: OnceLock<broadcast::Sender<Confirmation>>,
    participants: Mutex<Vec<Weak<dyn Participant>>>,
    /// The members that have recently told this node of their departure, the oldest first.
    predecessors: Mutex<VecDeque<(Arc<str>, Instant)>>,
}

/// The result of the one departure that all callers share.
#[derive(Clone)]
pub(super) struct Outcome {
    pub(super) unfinished: Vec<Unfinished>,
    pub(super) left: Result<Vec<Arc<str>>, LeaveError>,
}

const MAX_CONFIRMATIONS: usize = 256;
const MAX_PREDECESSORS: usize = 64;
/// The time after which the writes of a predecessor are assumed to have spread.
const SPREADING: Duration = Duration::from_secs(3600);

impl Departure {
    pub(crate) fn new() -> Self {
        Self {
            has_begun: false.into(),
            is_reported: false.into(),
            outcome: OnceLock::new(),
            ended: Flag::new(),
            confirmations: OnceLock::new(),
            participants: Mutex::default(),
            predecessors: Mutex::default(),
        }
    }

    /// Notes that a member departs. Returns `true` if this node stays.
    pub(crate) fn on_notice(&self, member: &str) -> bool {
        self.participants().iter().for_each(|it| it.on_departure(member));
        let mut predecessors = lock(&self.predecessors);
        predecessors.retain(|(name, _)| **name != *member);
        if predecessors.len() == MAX_PREDECESSORS {
            predecessors.pop_front();
        }
        predecessors.push_back((member.into(), Instant::now()));
        !self.has_begun.load(SeqCst)
    }

    pub(crate) fn on_confirmation(&self, confirmation: Confirmation) {
        if let Some(sender) = self.confirmations.get() {
            // A late confirmation has no receiver.
            let _ = sender.send(confirmation);
        }
    }

    pub(super) fn confirmations(&self) -> broadcast::Receiver<Confirmation> {
        self.confirmations.get_or_init(|| broadcast::Sender::new(MAX_CONFIRMATIONS)).subscribe()
    }

    /// Returns the members whose last writes may exist only on this node.
    pub(super) fn predecessors(&self) -> BTreeSet<Arc<str>> {
        let all = lock(&self.predecessors);
        let recent = all.iter().filter(|(_, at)| at.elapsed() < SPREADING);
        recent.map(|(name, _)| Arc::clone(name)).collect()
    }

    pub(super) fn add(&self, participant: Weak<dyn Participant>) {
        let mut all = lock(&self.participants);
        all.retain(|it| it.strong_count() > 0);
        all.push(participant);
    }

    pub(super) fn participants(&self) -> Vec<Arc<dyn Participant>> {
        lock(&self.participants).iter().filter_map(Weak::upgrade).collect()
    }
}

impl Outcome {
    pub(super) const STOPPED: Self =
        Self { unfinished: Vec::new(), left: Err(LeaveError::Stopped) };

    pub(super) fn into_report(self) -> Report {
        let Self { mut unfinished, left } = self;
        unfinished.extend(left.clone().err().map(Unfinished::Leave));
        Report { unfinished, confirmed: left.unwrap_or_default() }
    }
}
