//! Releases leases, and repeats the releases that failed because the council had no majority.
//!
//! A request that has failed can still be in the log of a former leader, and take the lock when the
//! majority returns. Its caller has no ticket, so the lock would stay taken for its time to live.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use mingle::host::runtime::{JoinSet, sleep};
use mingle_leases::{Command, Ticket};
use tokio::sync::watch;
use tracing::warn;

use super::calls::apply;
use crate::error::Error;
use crate::node::Node;

/// The caller's knowledge of a lease.
#[derive(Clone, Copy)]
pub(crate) enum Lease {
    Granted,
    /// Its request got no answer, so it probably does not exist.
    Requested,
}

/// Ends a lease. If that fails, or if the caller stops waiting, the release waits for a majority.
pub(crate) async fn release(node: &Arc<Node>, ticket: Ticket) -> Result<(), Error> {
    end(node, ticket, Lease::Granted).await
}

pub(crate) async fn end(node: &Arc<Node>, ticket: Ticket, lease: Lease) -> Result<(), Error> {
    let _duty = node.releases.duty();
    let mut pending = QueueOnDrop(&node.releases, Some((ticket, lease)));
    apply(node, Command::Release(ticket)).await?;
    pending.1.take();
    Ok(())
}

struct QueueOnDrop<'a>(&'a Releases, Option<(Ticket, Lease)>);

impl Drop for QueueOnDrop<'_> {
    fn drop(&mut self) {
        if let Some((ticket, lease)) = self.1 {
            self.0.queue.send_modify(|queue| queue.add(ticket, lease));
        }
    }
}

/// The tickets that wait for their release, with those of granted leases first.
#[derive(Default)]
pub(crate) struct Releases {
    queue: watch::Sender<Queue>,
    duties: Arc<()>,
}

#[derive(Default)]
struct Queue {
    tickets: VecDeque<Ticket>,
    /// The number of tickets that found the queue full since the last release.
    dropped: u64,
}

/// The most tickets. The oldest requests stay, because later ones in an outage reach no leader.
const MAX_TICKETS: usize = 1024;
/// The most concurrent releases. One at a time, a distant member would need minutes for its queue.
const BATCH: usize = 32;
const PAUSE: Duration = Duration::from_millis(100);

impl Releases {
    /// Returns a token to keep until a lease is released, queued or detached.
    pub(crate) fn duty(&self) -> Arc<()> {
        Arc::clone(&self.duties)
    }

    pub(super) fn has_duties(&self) -> bool {
        Arc::strong_count(&self.duties) > 1
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.queue.borrow().tickets.is_empty()
    }

    /// Reports the releases that are lost when the node stops.
    pub(crate) fn abandon(&self) {
        if let leases @ 1.. = self.queue.borrow().tickets.len() {
            warn!(
                leases,
                "lock releases are still waiting for quorum; these leases expire after their TTL"
            );
        }
    }

    /// Never returns.
    pub(crate) async fn run(&self, node: &Arc<Node>) {
        let mut queue = self.queue.subscribe();
        // During an outage, one release is enough to notice its end.
        let mut width = 1;
        while let Ok(tickets) = (queue.wait_for(|it| !it.tickets.is_empty()).await)
            .map(|it| Vec::from_iter(it.tickets.iter().copied().take(width)))
        {
            let attempts = tickets.into_iter().map(|ticket| repeat(Arc::clone(node), ticket));
            if attempts.collect::<JoinSet<_>>().join_all().await.contains(&true) {
                width = BATCH;
            } else {
                width = 1;
                sleep(PAUSE).await;
            }
        }
    }
}

/// Tries a queued release again, and returns whether it succeeded.
async fn repeat(node: Arc<Node>, ticket: Ticket) -> bool {
    let is_released = apply(&node, Command::Release(ticket)).await.is_ok();
    if is_released {
        node.releases.queue.send_modify(|queue| queue.remove(ticket));
    }
    is_released
}

impl Queue {
    fn add(&mut self, ticket: Ticket, lease: Lease) {
        match lease {
            _ if self.tickets.contains(&ticket) => {}
            Lease::Granted => self.tickets.push_front(ticket),
            Lease::Requested => self.tickets.push_back(ticket),
        }
        if self.tickets.len() > MAX_TICKETS {
            self.tickets.pop_back();
            self.dropped += 1;
        }
    }

    fn remove(&mut self, ticket: Ticket) {
        self.tickets.retain(|&other| other != ticket);
        let leases = std::mem::take(&mut self.dropped);
        if leases > 0 {
            warn!(
                leases,
                "too many releases failed while the council had no quorum; these leases expire \
                 after their TTL"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_requests_and_retries_leave_room_for_a_granted_lease() {
        let mut queue = Queue::default();
        (1..5000).for_each(|number| queue.add(Ticket(number), Lease::Requested));
        (0..5000).for_each(|_| queue.add(Ticket(0), Lease::Granted));
        assert!(queue.tickets.into_iter().eq((0..).map(Ticket).take(MAX_TICKETS)));
    }
}
