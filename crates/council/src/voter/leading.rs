//! The work of the leader: commands of clients, and the expiry of leases.

use std::sync::Arc;
use std::time::Duration;

use mingle_leases::{Command, Reply};
use tokio::sync::{mpsc, oneshot};

use super::Voter;
use crate::client::check;
use crate::messages::{Order, Response};
use crate::node::Node;

/// The most commands in one log entry.
pub(super) const MAX_BATCH: usize = 256;
/// The bytes of memory from which a page of holders is full.
const PAGE: usize = 64 << 10;
/// The pause between checks for leases whose time is over.
const EXPIRY_CHECK: Duration = Duration::from_millis(50);

pub(super) type Proposal = (Command, oneshot::Sender<Reply>);

impl Voter {
    pub(crate) async fn lead(&self, node: &Arc<Node>, order: Order) -> Response {
        match order {
            _ if !self.leads() => Response::NotLeader,
            // Only a leader's own timers may end a lease.
            Order::Apply(Command::Expire(..)) => Response::NotLeader,
            Order::Apply(command) => match check(&command) {
                Ok(()) => self.propose(command).await.map_or(Response::NotLeader, Response::Reply),
                Err(error) => Response::Failed(error),
            },
            Order::AwaitGrant(ticket) => Response::Reply(self.state.await_grant(ticket).await),
            Order::AwaitChange(name, fence) => {
                Response::Reply(self.state.await_change(name, fence).await)
            }
            Order::List => Response::List(self.state.list(None, usize::MAX).0),
            Order::Page(after) => {
                let (held, has_more) = self.state.list(after.as_ref(), PAGE);
                Response::Page(held, has_more)
            }
            Order::Add(name) => Box::pin(self.add(node, &name)).await.into(),
            Order::Remove(name) => Box::pin(self.remove(node, &name)).await.into(),
        }
    }

    async fn propose(&self, command: Command) -> Option<Reply> {
        let (sender, reply) = oneshot::channel();
        self.proposals.send((command, sender)).await.ok()?;
        reply.await.ok()
    }

    /// Writes one entry at a time. The commands that arrive meanwhile share the next one.
    pub(super) async fn write_proposals(&self, mut queue: mpsc::Receiver<Proposal>) {
        let mut batch = Vec::new();
        while queue.recv_many(&mut batch, MAX_BATCH).await > 0 {
            let awaited = batch.drain(..).filter(|(_, caller)| !caller.is_closed());
            let (commands, callers): (Vec<_>, Vec<_>) = awaited.unzip();
            for (caller, reply) in callers.into_iter().zip(self.write(commands).await) {
                // The caller may have given up.
                let _ = caller.send(reply);
            }
        }
    }

    pub(super) async fn expire_leases(&self) {
        loop {
            tokio::time::sleep(EXPIRY_CHECK).await;
            // A leader that was deposed still has the clients of its time.
            self.state.forget_gone_clients();
            while self.leads() && !self.write(self.state.due(MAX_BATCH)).await.is_empty() {}
        }
    }

    /// Returns the replies, or nothing if this voter is deposed first.
    async fn write(&self, commands: Vec<Command>) -> Vec<Reply> {
        if commands.is_empty() {
            return Vec::new();
        }
        let mut metrics = self.raft.server_metrics();
        let vote = metrics.borrow().vote;
        tokio::select! {
            written = self.raft.client_write(commands) => written.map(|it| it.data).unwrap_or_default(),
            _ = metrics.wait_for(|now| now.vote != vote || !now.state.is_leader()) => Vec::new(),
        }
    }
}
