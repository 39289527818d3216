//! Sends heartbeats, and decides when to start an election of the council's own leader.
//!
//! openraft 0.9 has no pre-vote. With its timers, a voter that returns from a partition would depose a
//! working leader. This file only decides when to try; openraft counts the votes.

use std::collections::BTreeSet;
use std::iter::from_fn;
use std::sync::Arc;
use std::time::Duration;

use mingle::host::random;
use mingle::host::runtime::{sleep, timeout};
use mingle::sync::lock;
use openraft::{BasicNode, Membership};
use tokio::time::Instant;
use tracing::{info, warn};

use super::{LOYALTY, Voter, voters_of};
use crate::node::Node;

/// The pause between two greetings of the other voters.
const GREETING: Duration = Duration::from_secs(1);
/// The time that the others get to elect a successor on a LAN.
const HANDOVER: Duration = Duration::from_secs(2);
/// The pause before another handover. The others may be unable to reach each other too.
const HANDOVER_PAUSE: Duration = Duration::from_secs(10);

impl Voter {
    /// Greets the other voters, so that an election finds their sessions open and their round trips measured.
    pub(super) async fn greet_voters(&self, node: &Arc<Node>) {
        let mut changes = self.raft.server_metrics();
        loop {
            let voters = voters_of(changes.borrow_and_update().membership_config.membership());
            let mut greetings = node.hello_all(voters);
            if let Ok(Err(_stopped)) = timeout(GREETING, changes.changed()).await {
                return;
            }
            let conditions = from_fn(|| greetings.try_join_next()).flatten().flat_map(|it| it.1);
            let blocked = conditions.filter(|it| it.is_blocked).map(|it| it.id).collect();
            if self.leads() && is_quorum(&self.membership(), &blocked) {
                self.hand_over();
            }
        }
    }

    /// Falls silent, so that the others elect a leader which clients can reach. Its own connections would
    /// keep this one in office for ever.
    fn hand_over(&self) {
        let mut end = lock(&self.handover);
        if end.is_none_or(|end| end.elapsed() >= HANDOVER_PAUSE) {
            warn!(
                "a quorum of voters can't connect to this leader of the council, so it hands over; \
                 check its firewall"
            );
            *end = Some(Instant::now() + HANDOVER + 10 * self.farthest());
        }
    }

    pub(super) fn hands_over(&self) -> bool {
        lock(&self.handover).is_some_and(|end| Instant::now() < end)
    }

    pub(super) async fn keep_a_leader(&self, node: &Arc<Node>) {
        let (mut has_led, mut unanswered) = (false, 0_u128);
        loop {
            // Random pauses keep voters from becoming candidates at the same moment.
            sleep(Duration::from_millis(50 + random() % 50)).await;
            let leads = self.leads();
            if leads {
                *lock(&self.in_office) = Some(Instant::now());
            }
            match (std::mem::replace(&mut has_led, leads), leads) {
                (false, true) => info!("this voter leads the council"),
                (true, false) => info!("this voter no longer leads a quorum of the council"),
                (false, false) | (true, true) => {}
            }
            if self.stall().is_some() || self.hands_over() {
                continue;
            }
            let is_leader = self.raft.metrics().borrow().state.is_leader();
            unanswered = if is_leader && !leads { unanswered + 1 } else { 0 };
            // The triggers fail only when openraft has stopped, which the seat notices.
            if is_leader {
                // Without a majority, long pauses let the remaining followers elect another voter.
                // Distant followers need longer for that.
                let stretch = 1 + self.farthest().as_millis() / 150;
                if unanswered / stretch % 16 < 6 {
                    let _ = self.raft.trigger().heartbeat().await;
                }
            } else if self.is_abandoned() && self.could_win(node).await && self.stand().await {
                let pause = Duration::from_millis(LOYALTY / 2 + random() % LOYALTY);
                let mut metrics = self.raft.server_metrics();
                let won = metrics.wait_for(|now| now.state.is_leader());
                drop(timeout(pause + 2 * self.farthest(), won).await);
            }
        }
    }

    /// Becomes a candidate, unless this voter has just voted for another. It waits for a vote that is
    /// still being synced, because a second election would depose the winner of the first.
    async fn stand(&self) -> bool {
        let _ballot = self.ballot.lock().await;
        self.is_abandoned() && self.raft.trigger().elect().await.is_ok()
    }

    fn is_abandoned(&self) -> bool {
        // A leader has one request in flight, so its heartbeats are a round trip apart.
        !self.was_led(LOYALTY + 50, 2)
    }

    /// Returns `true` if a majority has no leader, and no longer log than this voter.
    async fn could_win(&self, node: &Arc<Node>) -> bool {
        let (membership, last_entry) = (self.membership(), self.log.last());
        let voters = voters_of(&membership);
        if !voters.contains_key(&self.header.id) {
            return false;
        }
        let (mut greetings, mut willing) = (node.hello_all(voters), BTreeSet::new());
        let poll = async {
            while let Some(Ok((_, condition))) = greetings.join_next().await {
                let condition = condition.ok().filter(|it| !it.has_leader);
                willing.extend(condition.filter(|it| it.last_entry <= last_entry).map(|it| it.id));
                if is_quorum(&membership, &willing) {
                    return true;
                }
            }
            false
        };
        timeout(Duration::from_millis(LOYALTY) + 2 * self.farthest(), poll).await.unwrap_or(false)
    }
}

fn is_quorum(membership: &Membership<u64, BasicNode>, voters: &BTreeSet<u64>) -> bool {
    membership.get_joint_config().iter().all(|ids| 2 * (ids & voters).len() > ids.len())
}
