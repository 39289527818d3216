//! Carries openraft's messages as requests of mingle.

use std::time::Duration;

use mingle::{Cluster, Request};
use openraft::error::{InstallSnapshotError, RPCError, RaftError, RemoteError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{AnyError, BasicNode, RaftNetwork, RaftNetworkFactory};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{Header, Types, Voter};
use crate::node::{Node, lock};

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
pub(crate) enum Response {
    Append(AppendEntriesResponse<u64>),
    Vote(VoteResponse<u64>),
    Snapshot(Result<InstallSnapshotResponse<u64>, InstallSnapshotError>),
}

impl Request for Rpc {
    const NAME: &'static str = "mingle.council.raft";
    type Response = Option<Response>;
}

impl Voter {
    pub(crate) async fn handle_rpc(&self, rpc: Rpc) -> Option<Response> {
        if (rpc.council, rpc.voter) != (self.header.council, self.header.id) {
            return None;
        }
        let _ballot;
        let (is_led, response) = match rpc.body {
            Body::Append(request) => {
                let response = self.raft.append_entries(request).await.ok()?;
                (response.is_success() || response.is_conflict(), Response::Append(response))
            }
            Body::Vote(request) => {
                _ballot = self.ballot.lock().await;
                let response = self.raft.vote(request).await.ok()?;
                (response.vote_granted, Response::Vote(response))
            }
            Body::Snapshot(request) => match Box::pin(self.raft.install_snapshot(request)).await {
                Ok(response) => (true, Response::Snapshot(Ok(response))),
                Err(error) => (false, Response::Snapshot(Err(error.into_api_error()?))),
            },
        };
        if is_led {
            *lock(&self.led) = Instant::now();
        }
        Some(response)
    }
}

#[derive(Clone)]
pub(super) struct Network {
    cluster: Cluster,
    council: u64,
}

impl Network {
    pub(super) fn new(node: &Node, header: &Header) -> Self {
        Self { cluster: node.cluster.clone(), council: header.council }
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, voter: u64, node: &BasicNode) -> Peer {
        Peer { network: self.clone(), voter, name: node.addr.clone() }
    }
}

pub(super) struct Peer {
    network: Network,
    voter: u64,
    name: String,
}

type Failure<E = openraft::error::Infallible> = RPCError<u64, BasicNode, RaftError<u64, E>>;

impl Peer {
    async fn send(&self, body: Body, option: RPCOption) -> Option<Response> {
        let rpc = Rpc { council: self.network.council, voter: self.voter, body };
        self.network.cluster.request(&self.name, &rpc).within(option.hard_ttl()).await.ok()?
    }
}

fn unreachable<E: std::error::Error>() -> Failure<E> {
    Unreachable::new(&AnyError::error("the voter does not answer")).into()
}

impl RaftNetwork<Types> for Peer {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, Failure> {
        let response = self.send(Body::Append(request), option).await;
        if let Some(Response::Append(response)) = response {
            Ok(response)
        } else {
            Err(unreachable())
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        option: RPCOption,
    ) -> Result<VoteResponse<u64>, Failure> {
        let response = self.send(Body::Vote(request), option).await;
        if let Some(Response::Vote(response)) = response {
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
        let Some(Response::Snapshot(result)) = self.send(Body::Snapshot(request), option).await
        else {
            return Err(unreachable());
        };
        result.map_err(|error| RemoteError::new(self.voter, RaftError::APIError(error)).into())
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(Duration::from_millis(100)))
    }
}
