//! Waits until a new voter has the log. It counts for the majority at once, so it must have that before.

use std::sync::Arc;
use std::time::Duration;

use mingle::host::runtime::timeout;
use openraft::{BasicNode, LogId, RaftMetrics};
use tokio::time::Instant;

use super::Voter;
use crate::error::Error;
use crate::node::Node;
use crate::node::calls::DECISION;

/// The pause between checks of a new voter. A round that takes less than this is the last.
const CHECK: Duration = Duration::from_secs(1);
/// The most rounds, in each of which the new voter fetches the entries that were written during the one before.
const ROUNDS: usize = 8;
/// The longest time without any response. Greetings get lost while the log fills a slow link.
const SILENCE: Duration = Duration::from_secs(30);
/// The longest time without a confirmed message. The longest one takes a quarter of this at 64 kbit/s.
const STALL: Duration = Duration::from_secs(150);

impl Voter {
    pub(super) async fn await_learner(
        &self,
        node: &Arc<Node>,
        id: u64,
        name: &str,
    ) -> Result<(), Error> {
        for _ in 0..ROUNDS {
            let began = Instant::now();
            self.await_entry(node, id, name, self.log.last()).await?;
            if began.elapsed() < CHECK + node.cluster.allowance([name]) {
                break;
            }
        }
        Ok(())
    }

    async fn await_entry(
        &self,
        node: &Arc<Node>,
        id: u64,
        name: &str,
        goal: Option<LogId<u64>>,
    ) -> Result<(), Error> {
        let (mut metrics, mut position) = (self.raft.metrics(), self.position(id));
        let (mut moved, mut heard) = (Instant::now(), Instant::now());
        loop {
            let has_entry = metrics.wait_for(|now| matched(now, id) >= goal);
            if timeout(CHECK, has_entry).await.is_ok_and(|it| it.is_ok()) {
                return Ok(());
            }
            let is_deposed = !metrics.borrow().state.is_leader();
            if is_deposed || self.failure().is_some() || self.lacks_leader() {
                return Err(Error::Unfinished("the leader has changed or lost quorum".to_owned()));
            }
            if std::mem::replace(&mut position, self.position(id)) != position {
                (moved, heard) = (Instant::now(), Instant::now());
                continue;
            }
            let is_live = node.cluster.member(name).is_some_and(|it| it.state.is_live());
            let patience = if is_live { SILENCE } else { DECISION };
            match Arc::clone(node).hello(id, name.to_owned()).await.1 {
                Ok(_) => heard = Instant::now(),
                Err(problem) if heard.elapsed() > patience => return Err(problem.of(name)),
                Err(_) => {}
            }
            if moved.elapsed() > STALL {
                return Err(Error::Unfinished(format!(
                    "{name:?} has confirmed no part of the log for {STALL:?}, so check its link and its disk"
                )));
            }
        }
    }

    /// Returns the last entry that a voter has, and the bytes of the snapshot that it is receiving.
    fn position(&self, id: u64) -> (Option<LogId<u64>>, u64) {
        let last = matched(&self.raft.metrics().borrow(), id);
        (last, self.receipts.snapshot_bytes(id))
    }

    /// Returns the bytes that a member must still fetch, if it is being added.
    pub(super) fn backlog(&self, name: &str) -> Option<u64> {
        let membership = self.membership();
        let is_meant = |id: &u64| membership.get_node(id).is_some_and(|it| it.addr == name);
        let (last, received) = self.position(membership.learner_ids().find(is_meant)?);
        self.log.bytes_after(last).or_else(|| {
            let (last, size) = self.state.snapshot_size()?;
            Some(size.saturating_sub(received) + self.log.bytes_after(last)?)
        })
    }
}

fn matched(metrics: &RaftMetrics<u64, BasicNode>, id: u64) -> Option<LogId<u64>> {
    *metrics.replication.as_ref()?.get(&id)?
}
