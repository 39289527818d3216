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

use super::calls::apply;
use crate::node::Node;

/// The tickets that wait for their release, the oldest first.
#[derive(Default)]
pub(crate) struct Releases(watch::Sender<VecDeque<Ticket>>);

/// The most tickets. The oldest stay, because later requests in an outage reach no leader.
const MAX_TICKETS: usize = 1024;
const PAUSE: Duration = Duration::from_secs(1);

impl Releases {
    pub(super) fn add(&self, ticket: Ticket) {
        self.0
            .send_modify(|tickets| tickets.extend((tickets.len() < MAX_TICKETS).then_some(ticket)));
    }

    /// Never returns.
    pub(crate) async fn run(&self, node: &Arc<Node>) {
        let mut tickets = self.0.subscribe();
        while let Ok(ticket) = tickets.wait_for(|it| !it.is_empty()).await.map(|it| it[0]) {
            match apply(node, Command::Release(ticket)).await {
                Ok(_) => self.0.send_modify(|tickets| _ = tickets.pop_front()),
                Err(_) => sleep(PAUSE).await,
            }
        }
    }
}
