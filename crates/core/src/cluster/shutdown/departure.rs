//! The state that a node keeps for its own shutdown, and for those of other members.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use tokio::sync::broadcast;
use tokio::time::Instant;

use super::report::{Report, Unfinished};
use crate::driver::notices::Confirmation;
use crate::error::LeaveError;
use crate::sync::{Flag, lock};

pub(crate) struct Departure {
    pub(super) has_begun: AtomicBool,
    /// `true` once a call of `leave` has returned the outcome.
    pub(super) is_reported: AtomicBool,
    pub(super) outcome: OnceLock<Outcome>,
    /// Set after the outcome.
    pub(super) ended: Flag,
    /// Created on first use, because the channel reserves its memory.
    confirmations: OnceLock<broadcast::Sender<Confirmation>>,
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
            predecessors: Mutex::default(),
        }
    }

    /// Notes that a member departs. Returns `true` if this node stays.
    pub(crate) fn on_notice(&self, member: &str) -> bool {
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
