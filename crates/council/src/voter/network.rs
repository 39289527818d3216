//! Carries openraft's messages as requests of mingle.

use std::time::Duration;

use mingle::Cluster;
use mingle::host::runtime::sleep;
use mingle::messaging::{CodecRequest, OnlyPostcard};
use mingle::sync::lock;
use openraft::error::{InstallSnapshotError, RPCError, RaftError, RemoteError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{AnyError, BasicNode, LogId, RaftNetwork, RaftNetworkFactory, Vote};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tracing::warn;

use super::Voter;
use super::ahead::Ahead;
use super::format::{Types, encode};
use super::receipts::Receipts;
use crate::messages::Header;
use crate::node::Node;
use crate::node::calls::DECISION;

/// The time beyond a round trip after which a request to a distant voter is repeated.
const LATE: Duration = Duration::from_millis(200);
/// The longest request that is repeated, in bytes. A longer one is probably late because of its size.
const MAX_COPY: usize = 4 << 10;

/// A message for one voter. A member with the same name but another file refuses it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Rpc {
    council: u64,
    voter: u64,
    body: Body,
}

#[derive(Clone, Serialize, Deserialize)]
enum Body {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<u64>),
    Snapshot(InstallSnapshotRequest<Types>),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum RpcResponse {
    Append(AppendEntriesResponse<u64>),
    Vote(VoteResponse<u64>),
    Snapshot(Result<InstallSnapshotResponse<u64>, InstallSnapshotError>),
}

impl CodecRequest for Rpc {
    const NAME: &'static str = "mingle.council.raft";
    type Response = Option<RpcResponse>;
    type Codec = OnlyPostcard;
}

impl Voter {
    pub(crate) async fn handle_rpc(&self, rpc: Rpc) -> Option<RpcResponse> {
        if (rpc.council, rpc.voter) != (self.header.council, self.header.id) {
            return None;
        }
        let _ballot;
        let (is_led, response) = match rpc.body {
            Body::Append(request) => {
                let response = self.append(request).await?;
                (response.is_success() || response.is_conflict(), RpcResponse::Append(response))
            }
            Body::Vote(request) => {
                _ballot = self.ballot.lock().await;
                let response = self.raft.vote(request).await.ok()?;
                (response.vote_granted, RpcResponse::Vote(response))
            }
            Body::Snapshot(request) => match Box::pin(self.raft.install_snapshot(request)).await {
                Ok(response) => (true, RpcResponse::Snapshot(Ok(response))),
                Err(error) => (false, RpcResponse::Snapshot(Err(error.into_api_error()?))),
            },
        };
        if is_led {
            *lock(&self.led) = Instant::now();
        }
        Some(response)
    }

    async fn append(
        &self,
        request: AppendEntriesRequest<Types>,
    ) -> Option<AppendEntriesResponse<u64>> {
        let AppendEntriesRequest { vote, leader_commit, .. } = request;
        self.receipts.note(vote.leader_id.node_id, vote, leader_commit, leader_commit);
        let is_heartbeat = request.entries.is_empty();
        let response = self.raft.append_entries(request).await.ok()?;
        // A heartbeat, of any version, names an entry that this voter is known to have had.
        if is_heartbeat && response.is_conflict() {
            self.disk.condemn().await;
        }
        Some(response)
    }
}

#[derive(Clone)]
pub(super) struct Network {
    cluster: Cluster,
    council: u64,
    receipts: Receipts,
    ahead: Ahead,
}

impl Network {
    pub(super) fn new(node: &Node, header: &Header, receipts: &Receipts, ahead: &Ahead) -> Self {
        let (receipts, ahead) = (receipts.clone(), ahead.clone());
        Self { cluster: node.cluster.clone(), council: header.council, receipts, ahead }
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, voter: u64, node: &BasicNode) -> Peer {
        Peer { network: self.clone(), voter, name: node.addr.clone(), audit: Audit::Due }
    }
}

pub(super) struct Peer {
    network: Network,
    voter: u64,
    name: String,
    audit: Audit,
}

/// The state of the check that a voter still has the entries that it has confirmed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Audit {
    Due,
    Passed,
    Failed,
}

type Failure<E = openraft::error::Infallible> = RPCError<u64, BasicNode, RaftError<u64, E>>;

impl Peer {
    async fn send(&self, body: Body, option: RPCOption) -> Option<RpcResponse> {
        // The seat stops this voter only at its next review, and a clone could win an election by then.
        if self.network.cluster.conflicting_node().is_some() {
            return None;
        }
        let rpc = Rpc { council: self.network.council, voter: self.voter, body };
        let cluster = &self.network.cluster;
        let allowance = cluster.allowance([&self.name]);
        // No commit waits for a learner, and repeating a late message would only add to the load of its link.
        let is_bulk =
            matches!(rpc.body, Body::Snapshot(_)) || self.network.receipts.is_learner(self.voter);
        let within = if is_bulk { DECISION } else { option.hard_ttl().min(DECISION) } + allowance;
        let request = || cluster.request(&self.name, &rpc).stall_timeout(within);
        if is_bulk {
            return request().await.ok()?;
        }
        // All commits wait while a loss blocks the stream, so a late request is repeated on other streams.
        let copy = |number: u8| {
            let (request, rpc) = (&request, &rpc);
            async move {
                sleep((cluster.round_trip([&self.name]) + LATE) * number.into()).await;
                if encode(rpc).len() > MAX_COPY {
                    return None;
                }
                request().urgent(number).await.ok()?
            }
        };
        tokio::select! {
            biased;
            response = request().urgent(0) => response.ok()?,
            Some(response) = copy(1), if !allowance.is_zero() => Some(response),
            Some(response) = copy(2), if !allowance.is_zero() => Some(response),
        }
    }

    /// Sends a heartbeat with the last entry that the voter must have. A voter that lacks it stops
    /// voting, and gets no other message. openraft assumes that no log goes back, so it must not see that.
    async fn check_log(&mut self, vote: Vote<u64>, option: &RPCOption) -> Option<()> {
        let Some(owed) = self.network.receipts.owed(self.voter, vote) else { return Some(()) };
        let request = AppendEntriesRequest {
            vote,
            prev_log_id: Some(owed),
            entries: vec![],
            leader_commit: None,
        };
        let response = self.send(Body::Append(request), option.clone()).await?;
        if matches!(response, RpcResponse::Append(AppendEntriesResponse::Conflict)) {
            if std::mem::replace(&mut self.audit, Audit::Failed) != Audit::Failed {
                warn!(
                    voter = ?self.name,
                    "the log of a voter was rolled back, so it no longer counts; move its \
                     council.redb away, and run \"mingle council add\""
                );
            }
            return None;
        }
        Some(())
    }
}

/// Returns the entry with which the receiver's log matches the leader's after this request.
fn last_of(request: &AppendEntriesRequest<Types>) -> Option<LogId<u64>> {
    request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)
}

fn unreachable<E: std::error::Error>() -> Failure<E> {
    Unreachable::new(&AnyError::error("the voter does not respond")).into()
}

impl RaftNetwork<Types> for Peer {
    async fn append_entries(
        &mut self,
        mut request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, Failure> {
        let AppendEntriesRequest { vote, prev_log_id, leader_commit, .. } = request;
        if self.audit != Audit::Passed {
            self.check_log(vote, &option).await.ok_or_else(unreachable)?;
            self.audit = Audit::Passed;
        }
        let confirmed = self.network.receipts.confirmed(self.voter, vote);
        if last_of(&request) <= confirmed {
            // The voter has confirmed an entry that was sent ahead, and the commit waits for that.
            if prev_log_id.max(leader_commit) < confirmed {
                return Ok(AppendEntriesResponse::Success);
            }
            request.prev_log_id = confirmed;
            request.entries = self.network.ahead.after(vote, confirmed).await;
        }
        let last = last_of(&request);
        let Some(RpcResponse::Append(response)) = self.send(Body::Append(request), option).await
        else {
            return Err(unreachable());
        };
        let receipts = &self.network.receipts;
        if response.is_success() {
            receipts.note(self.voter, vote, last, leader_commit);
        } else if response.is_conflict() && prev_log_id <= receipts.owed(self.voter, vote) {
            self.audit = Audit::Due;
            return Err(unreachable());
        }
        Ok(response)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        option: RPCOption,
    ) -> Result<VoteResponse<u64>, Failure> {
        let response = self.send(Body::Vote(request), option).await;
        if let Some(RpcResponse::Vote(response)) = response {
            Ok(response)
        } else {
            Err(unreachable())
        }
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Types>,
        option: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, Failure<InstallSnapshotError>> {
        let (vote, last) = (request.vote, request.meta.last_log_id.filter(|_| request.done));
        let bytes = if request.done { 0 } else { request.offset + request.data.len() as u64 };
        // A snapshot would hide the loss.
        self.check_log(vote, &option).await.ok_or_else(unreachable)?;
        let Some(RpcResponse::Snapshot(result)) = self.send(Body::Snapshot(request), option).await
        else {
            return Err(unreachable());
        };
        if result.as_ref().is_ok_and(|response| response.vote == vote) {
            self.network.receipts.note(self.voter, vote, last, last);
            self.network.receipts.note_snapshot(self.voter, bytes);
        }
        result.map_err(|error| RemoteError::new(self.voter, RaftError::APIError(error)).into())
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(Duration::from_millis(100)))
    }
}
