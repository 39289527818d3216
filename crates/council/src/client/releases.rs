//! Repeats the releases that failed because the council had no majority.
//!
//! A request that has failed can still be in the log of a former leader, and take the lock when the
//! majority returns. Its caller has no ticket, so the lock would stay taken for its time to live.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use mingle_leases::{Command, Ticket};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::warn;

use super::calls::apply;
use crate::node::Node;

/// The tickets that wait for their release, the oldest first.
#[derive(Default)]
pub(crate) struct Releases(watch::Sender<Queue>);

#[derive(Default)]
struct Queue {
    tickets: VecDeque<Ticket>,
    /// The number of tickets that found the queue full since the last release.
    dropped: u64,
}

/// The most tickets. The oldest stay, because later requests in an outage reach no leader.
const MAX_TICKETS: usize = 1024;
const PAUSE: Duration = Duration::from_secs(1);

impl Releases {
    pub(super) fn add(&self, ticket: Ticket) {
        self.0.send_modify(|queue| {
            if queue.tickets.len() < MAX_TICKETS {
                queue.tickets.push_back(ticket);
            } else {
                queue.dropped += 1;
            }
        });
    }

    /// Never returns.
    pub(crate) async fn run(&self, node: &Arc<Node>) {
        let mut queue = self.0.subscribe();
        while let Ok(ticket) =
            queue.wait_for(|it| !it.tickets.is_empty()).await.map(|it| it.tickets[0])
        {
            match apply(node, Command::Release(ticket)).await {
                Ok(_) => self.0.send_modify(Queue::advance),
                Err(_) => sleep(PAUSE).await,
            }
        }
    }
}

impl Queue {
    fn advance(&mut self) {
        self.tickets.pop_front();
        let leases = std::mem::take(&mut self.dropped);
        if leases > 0 {
            warn!(
                leases,
                "too many releases failed while the council had no majority; these leases end with their time to live"
            );
        }
    }
}
