//! The work of the leader: commands of clients, and the expiry of leases.

use std::sync::Arc;
use std::time::Duration;

use mingle::host::runtime::{sleep, timeout, timeout_at};
use mingle_leases::{Command, Reply};
use tokio::sync::{MutexGuard, mpsc, oneshot};
use tokio::time::Instant;

use super::{MAX_BATCH, Proposal, Voter, voters_of};
use crate::clock;
use crate::error::Error;
use crate::messages::{Order, Response};
use crate::node::Node;
use crate::node::calls::check;
use crate::roster::names;

/// The time in which a leader that has restarted applies its log, and meets the other voters.
const SETTLING: Duration = Duration::from_secs(3);
/// The bytes of memory from which a page of holders is full.
const PAGE: usize = 64 << 10;
/// The pause between checks for leases whose time is over.
const EXPIRY_CHECK: Duration = Duration::from_millis(50);

impl Voter {
    pub(crate) async fn lead(&self, node: &Arc<Node>, order: Order) -> Response {
        let only_reads = !matches!(order, Order::Apply(_) | Order::Add(_) | Order::Remove(_));
        match order {
            _ if !self.leads() => Response::NotLeader,
            _ if only_reads && !self.catch_up().await => Response::NotLeader,
            // Only a leader's own timers may end a lease.
            Order::Apply(Command::Expire(..)) => Response::NotLeader,
            // Only the leader knows whether all voters can read these.
            Order::Apply(Command::AcquireSpare(..) | Command::BeginSpare { .. }) => {
                Response::NotLeader
            }
            Order::Apply(command) => {
                self.decide(node, command).await.unwrap_or_else(Response::Failed)
            }
            Order::AwaitGrant(ticket) => Response::Reply(self.state.await_grant(ticket).await),
            Order::AwaitChange(name, fence) => {
                Response::Reply(self.state.await_change(name, fence).await)
            }
            Order::List => Response::List(self.state.list(None, usize::MAX).0),
            Order::Page(after) => {
                let (held, has_more) = self.state.list(after.as_ref(), PAGE);
                Response::Page(held, has_more)
            }
            Order::Runs => Response::Runs(self.state.runs()),
            Order::Jobs => Response::Jobs(self.state.jobs()),
            Order::Time => match self.time(node).await {
                Ok(time) => time.map_or(Response::NotLeader, Response::Time),
                Err(error) => Response::Failed(error),
            },
            Order::Backlog(name) => Response::Backlog(self.backlog(&name)),
            Order::Add(name) => Box::pin(self.add(node, &name)).await.into(),
            Order::Remove(name) => Box::pin(self.remove(node, &name)).await.into(),
        }
    }

    /// Waits until this leader has applied an entry of its own term, and so all that earlier leaders have
    /// decided. Returns `false` if that takes too long, or if it no longer leads.
    async fn catch_up(&self) -> bool {
        let mut metrics = self.raft.metrics();
        let applied = metrics.wait_for(|now| {
            now.last_applied.is_some_and(|entry| entry.leader_id.term == now.current_term)
        });
        let is_applied = timeout(SETTLING, applied).await.is_ok_and(|it| it.is_ok());
        is_applied && self.leads()
    }

    async fn time(&self, node: &Arc<Node>) -> Result<Option<Duration>, Error> {
        Box::pin(clock::agreed(node, &names(&voters_of(&self.membership())))).await
    }

    async fn decide(&self, node: &Arc<Node>, mut command: Command) -> Result<Response, Error> {
        check(&command)?;
        // All voters must be able to read the log. After the first such command, no older one is added.
        let _changing;
        if command.dialect() > self.state.dialect() {
            _changing = self.check_versions(node, command.dialect()).await?;
        }
        if matches!(command, Command::Inquire { .. } | Command::Begin { .. }) {
            let Some(time) = self.time(node).await? else { return Ok(Response::NotLeader) };
            command.stamp(time);
        }
        if let Command::RevokeAll(selection) = command {
            // Counting first includes the holders that react to the revocation immediately.
            let is_current = self.catch_up().await;
            let revoked = self.state.revoked(&selection);
            let is_done = is_current && self.propose(Command::RevokeAll(selection)).await.is_some();
            return Ok(if is_done { Response::Revoked(revoked) } else { Response::NotLeader });
        }
        Ok(self.propose(command).await.map_or(Response::NotLeader, Response::Reply))
    }

    /// Fails unless all voters have this dialect. The guard keeps others from being added.
    async fn check_versions(
        &self,
        node: &Node,
        dialect: u8,
    ) -> Result<Option<MutexGuard<'_, ()>>, Error> {
        // An addition holds the guard during its whole transfer, but its new voter is known by then.
        if self.membership().learner_ids().next().is_some()
            && self.outdated(node, dialect).is_empty()
        {
            return Ok(None);
        }
        let end = Instant::now() + SETTLING;
        loop {
            let changing = self.changing.lock().await;
            let voters = self.outdated(node, dialect);
            if self.state.dialect() >= dialect {
                // With the guard, the commands that queued behind the first would each need an entry.
                return Ok(None);
            } else if voters.is_empty() {
                return Ok(Some(changing));
            } else if Instant::now() >= end {
                return Err(Error::outdated(dialect, voters));
            }
            drop(changing);
            sleep(SETTLING / 30).await;
        }
    }

    /// Returns the voters, including future ones, that are not known to have this dialect.
    fn outdated(&self, node: &Node, dialect: u8) -> Vec<String> {
        let mut voters = Vec::from_iter(self.membership().nodes().map(|(_, it)| it.addr.clone()));
        voters.retain(|name| node.cluster.member(name).is_none() || node.lacks(name, dialect));
        voters
    }

    /// Lets commands use the reserve where they may need it, provided that all voters can read that.
    fn offer_reserve(&self, node: &Node, commands: &mut [Command]) {
        for (ahead, command) in commands.iter_mut().enumerate() {
            if let Some(spare) = self.state.with_reserve(command, ahead)
                && self.outdated(node, spare.dialect()).is_empty()
            {
                *command = spare;
            }
        }
    }

    async fn propose(&self, command: Command) -> Option<Reply> {
        let (sender, reply) = oneshot::channel();
        self.proposals.send((command, sender)).await.ok()?;
        reply.await.ok()
    }

    /// Writes one entry at a time. The commands that arrive meanwhile share the next one.
    pub(super) async fn write_proposals(&self, node: &Node, mut queue: mpsc::Receiver<Proposal>) {
        while let Some(batch) = next_batch(&mut queue, |it| self.state.only_queues(it)).await {
            let awaited = batch.into_iter().filter(|(_, caller)| !caller.is_closed());
            let (mut commands, callers): (Vec<_>, Vec<_>) = awaited.unzip();
            self.offer_reserve(node, &mut commands);
            for (caller, reply) in callers.into_iter().zip(self.write(commands).await) {
                // The caller may have given up.
                let _ = caller.send(reply);
            }
        }
    }

    pub(super) async fn expire_leases(&self) {
        loop {
            sleep(EXPIRY_CHECK).await;
            // A leader that was deposed still has the clients of its time.
            self.state.forget_gone_clients();
            while self.leads() && !self.write(self.state.due(MAX_BATCH)).await.is_empty() {}
        }
    }

    /// Returns the replies, or nothing if this voter is deposed first.
    async fn write(&self, mut commands: Vec<Command>) -> Vec<Reply> {
        if commands.is_empty() {
            return Vec::new();
        }
        // The log keeps this list in memory, and most entries have a single command.
        commands.shrink_to_fit();
        let mut metrics = self.raft.server_metrics();
        let vote = metrics.borrow().vote;
        // This heartbeat takes the entry ahead. If openraft has stopped, the write fails too.
        let _ = self.raft.trigger().heartbeat().await;
        tokio::select! {
            written = self.raft.client_write(commands) => written.map(|it| it.data).unwrap_or_default(),
            _ = metrics.wait_for(|now| now.vote != vote || !now.state.is_leader()) => Vec::new(),
        }
    }
}

/// Returns the commands for the next entry, in the order of their arrival.
///
/// A new waiter gains nothing before the next release, so it waits a moment to share that entry. An
/// entry of its own would delay the release.
async fn next_batch(
    queue: &mut mpsc::Receiver<Proposal>,
    can_wait: impl Fn(&Command) -> bool,
) -> Option<Vec<Proposal>> {
    let mut batch = vec![queue.recv().await?];
    let deadline = Instant::now() + LINGER;
    while let room @ 1.. = MAX_BATCH - batch.len()
        && (!queue.is_empty() || batch.iter().all(|(command, _)| can_wait(command)))
    {
        if timeout_at(deadline, queue.recv_many(&mut batch, room)).await.unwrap_or(0) == 0 {
            break;
        }
    }
    Some(batch)
}

/// The longest time for which new waiters wait for another command.
const LINGER: Duration = Duration::from_millis(5);

#[cfg(test)]
mod tests {
    use mingle_leases::Ticket;
    use tokio::time::sleep_until;

    use super::*;

    /// Returns the length of the first batch, and its time in milliseconds. Each command has its time
    /// of arrival, and `true` if it can wait.
    async fn first_batch(commands: &[(u64, bool)]) -> (usize, u128) {
        let ((sender, mut queue), start) = (mpsc::channel(2 * MAX_BATCH), Instant::now());
        let clients = async {
            for &(time, can_wait) in commands {
                sleep_until(start + Duration::from_millis(time)).await;
                let command = if can_wait { Command::Renew } else { Command::Release };
                sender.send((command(Ticket(1)), oneshot::channel().0)).await.unwrap();
            }
        };
        let leader = async {
            let batch = next_batch(&mut queue, |it| matches!(it, Command::Renew(_))).await;
            (batch.unwrap().len(), start.elapsed().as_millis())
        };
        tokio::join!(clients, leader).1
    }

    #[tokio::test(start_paused = true)]
    async fn only_waiters_wait_for_other_commands_and_only_for_a_moment() {
        assert_eq!(first_batch(&[(0, false), (1, true)]).await, (1, 0));
        assert_eq!(first_batch(&[(0, false), (0, true), (1, true)]).await, (2, 0));
        assert_eq!(first_batch(&[(0, true), (1, true), (2, false), (3, true)]).await, (3, 2));
        assert_eq!(first_batch(&[(0, true), (4, true), (7, false)]).await, (2, 5));
        assert_eq!(first_batch(&[(0, true); MAX_BATCH + 1]).await, (MAX_BATCH, 0));
    }
}
