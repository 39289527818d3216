//! Checks the history of one lock.
//!
//! Fences determine the only possible order of operations, so linearizability needs no search. Each
//! operation has a rank in that order, and none may begin after one with a higher rank has ended.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::swarm::Trouble;

/// A completed operation of a client. All times of a history come from one clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Operation {
    /// A number for one attempt to get the lock.
    pub claim: u64,
    /// The time of the call.
    pub began: Duration,
    /// The time of the result.
    pub ended: Duration,
    /// The result.
    pub step: Step,
}

/// The result of an [`Operation`]. The number is a fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Step {
    /// The claim has a place in the line.
    Queued,
    /// The claim has become the holder.
    Granted(u64),
    /// A read, a refused try or the holder itself found this holder.
    Held(u64),
    /// A read found no holder.
    Free,
    /// The holder's write reached a storage that refuses fences below the highest so far.
    Wrote(u64),
    /// The release was confirmed.
    Released(u64),
    /// The operation failed, and may or may not have had an effect.
    Failed,
}

/// Selects what the writes of a history must satisfy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Pauses {
    /// No process was paused, so each write must happen during its hold.
    None,
    /// A holder may write too late, and the storage must refuse that.
    Processes,
    /// A monotonic clock was wrong, so holders may even believe in their lock for too long.
    Clocks,
}

impl Operation {
    /// Creates an operation.
    #[must_use]
    pub const fn new(claim: u64, began: Duration, ended: Duration, step: Step) -> Self {
        Self { claim, began, ended, step }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (began, ended) = (self.began.as_secs_f64(), self.ended.as_secs_f64());
        write!(f, "{began:.4} to {ended:.4} s, claim {}: {:?}", self.claim, self.step)
    }
}

/// Returns the first broken promise of a history.
#[must_use]
pub fn check(history: &[Operation], pauses: Pauses) -> Option<Trouble> {
    let mut history = history.to_vec();
    history.sort_by_key(|operation| (operation.began, operation.ended));
    let (checker, (one, other)) = (fences(&history).map(|pair| ("fence", pair)))
        .or_else(|| storage(&history).map(|pair| ("storage", pair)))
        .or_else(|| linearizable(&history, pauses).map(|pair| ("linearizability", pair)))
        .or_else(|| fair(&history).map(|pair| ("order", pair)))?;
    Some(Trouble { checker: checker.to_owned(), what: format!("[{other}] contradicts [{one}]") })
}

type Conflict = Option<(Operation, Operation)>;

fn grants(history: &[Operation]) -> impl Iterator<Item = (u64, Operation)> {
    let grant =
        |it: &Operation| if let Step::Granted(fence) = it.step { Some((fence, *it)) } else { None };
    history.iter().filter_map(grant)
}

/// Finds two holders with the same fence.
fn fences(history: &[Operation]) -> Conflict {
    let mut known = BTreeMap::new();
    grants(history).find_map(|(fence, grant)| Some((known.insert(fence, grant)?, grant)))
}

/// Finds a write that the storage accepts although it has accepted one of a later holder.
fn storage(history: &[Operation]) -> Conflict {
    let grants: BTreeMap<_, _> = grants(history).map(|(_, it)| (it.claim, it)).collect();
    let mut accepted: Option<(u64, Operation)> = None;
    history.iter().find_map(|&write| {
        let Step::Wrote(fence) = write.step else { return None };
        if accepted.is_some_and(|(highest, _)| fence < highest) {
            return None;
        }
        let (_, before) = accepted.replace((fence, write))?;
        (grants.get(&write.claim)?.ended < grants.get(&before.claim)?.began)
            .then_some((before, write))
    })
}

/// Finds an operation that begins after a later one has ended. Overlapping holds are such a case.
fn linearizable(history: &[Operation], pauses: Pauses) -> Conflict {
    let (mut running, mut floor) = (BinaryHeap::new(), ((0, 0), 0));
    for (index, operation) in history.iter().enumerate() {
        while let Some(&(Reverse(ended), rank, earlier)) = running.peek()
            && ended < operation.began
        {
            floor = floor.max((rank, earlier));
            running.pop();
        }
        let (least, cause) = floor;
        let is_belief = operation.began == operation.ended;
        let rank = match operation.step {
            Step::Granted(fence) => (fence, 0),
            Step::Held(_) if is_belief && pauses == Pauses::Clocks => continue,
            Step::Held(fence) => (fence, 1),
            Step::Wrote(fence) if pauses == Pauses::None => (fence, 1),
            // The lease may have expired long before its release.
            Step::Released(fence) => least.max((fence, 2)),
            // The earliest possible gap between two holders leaves most room for later operations.
            Step::Free => (least.0, 2),
            Step::Wrote(_) | Step::Queued | Step::Failed => continue,
        };
        if rank < least {
            return Some((history[cause], *operation));
        }
        running.push((Reverse(operation.ended), rank, index));
    }
    None
}

/// Finds a claim that overtook one that was already waiting.
fn fair(history: &[Operation]) -> Conflict {
    let grants: Vec<_> = grants(history).collect();
    history.iter().filter(|it| it.step == Step::Queued).find_map(|&queued| {
        let (own, _) = grants.iter().find(|(_, grant)| grant.claim == queued.claim)?;
        let overtook = grants.iter().find(|(fence, it)| fence < own && it.began > queued.ended);
        Some((queued, overtook?.1))
    })
}
