//! The council's part of one node, through which its clients and its voter send requests.

pub(crate) mod calls;
mod departure;
pub(crate) mod locator;
mod packets;
pub(crate) mod releases;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use mingle::host::runtime::{JoinSet, sleep, timeout};
use mingle::monitoring::Connections;
use mingle::{Cluster, Target};
use tokio::sync::watch;
use tokio::time::Instant;

use self::locator::Locator;
use self::packets::Packets;
use self::releases::Releases;
use crate::error::{Error, Problem};
use crate::messages::{Condition, Order, Request, Response};
use crate::roster::{Rosters, Voters};

pub(crate) struct Node {
    pub(crate) cluster: Cluster,
    pub(crate) rosters: Rosters,
    pub(crate) locator: Locator,
    pub(crate) packets: Packets,
    pub(crate) releases: Releases,
    handler: Handler,
    /// `true` when the council closes. The task of each lock has a receiver until it has released.
    pub(crate) closing: watch::Sender<bool>,
    /// `true` while a node that leaves the cluster waits for its releases.
    pub(crate) departing: watch::Sender<bool>,
    /// `true` when all tasks have ended.
    pub(crate) stopped: watch::Sender<bool>,
}

/// Answers requests. The server passes it in, because answering can involve asking.
type Handler = Box<dyn Fn(Arc<Node>, Request) -> Answer + Send + Sync>;
type Answer = Pin<Box<dyn Future<Output = Response> + Send>>;

/// The timeout for a question that a member answers from memory.
pub(crate) const HELLO: Duration = Duration::from_millis(500);
/// The timeout for an operator's request, which takes several decisions.
const ORDER: Duration = Duration::from_secs(45);
/// The timeout for adding a voter. The leader gives up as soon as the new voter makes no progress.
const ADDITION: Duration = Duration::from_secs(24 * 3600);
/// The same for a leader before dialect 5, which does not watch the progress.
const BLIND_ADDITION: Duration = Duration::from_secs(30 * 60);

impl Node {
    pub(crate) fn new(cluster: &Cluster, rosters: Rosters, handler: Handler) -> Arc<Self> {
        Arc::new(Self {
            cluster: cluster.clone(),
            rosters,
            locator: Locator::default(),
            packets: Packets::default(),
            releases: Releases::default(),
            handler,
            closing: watch::Sender::new(false),
            departing: watch::Sender::new(false),
            stopped: watch::Sender::new(false),
        })
    }

    pub(crate) fn answer(self: &Arc<Self>, request: Request) -> Answer {
        (self.handler)(Arc::clone(self), request)
    }

    pub(crate) async fn closed(&self) {
        drop(self.closing.subscribe().wait_for(|is_closing| *is_closing).await);
    }

    /// Sends a request to a member, which may be this node. `within` is the timeout on a LAN.
    pub(crate) async fn request(
        self: &Arc<Self>,
        member: &str,
        request: Request,
        within: Duration,
    ) -> Result<Response, Problem> {
        self.request_on(0, member, request, within).await
    }

    async fn request_on(
        self: &Arc<Self>,
        connection: u8,
        member: &str,
        request: Request,
        within: Duration,
    ) -> Result<Response, Problem> {
        // A node that is leaving accepts no requests, but it still releases its own locks.
        let answer = if member == self.cluster.name() {
            timeout(within, self.answer(request)).await.map_err(|error| error.to_string())
        } else {
            let within = within + self.cluster.allowance([member]);
            let call = self.cluster.request(member, &request).stall_timeout(within);
            let call = if request.is_bulk() { call } else { call.urgent(connection) };
            call.await.map_err(|error| match error {
                mingle::CallError::NotSent { why, .. } => why.to_string(),
                mingle::CallError::Unclear { why, .. } => why.to_string(),
                error => error.to_string(),
            })
        };
        answer.map_err(Problem::Unreachable)
    }

    /// Sends a request that a member carries out once.
    pub(crate) async fn order(
        self: &Arc<Self>,
        member: &str,
        request: Request,
    ) -> Result<(), Error> {
        let response = if matches!(request, Request::Leader(_, Order::Add(_))) {
            let within = if self.lacks(member, 5) { BLIND_ADDITION } else { ADDITION };
            tokio::select! {
                biased;
                response = self.request(member, request, within) => response,
                problem = self.await_silence(member) => Err(problem),
            }
        } else {
            self.request(member, request, ORDER).await
        };
        match response.map_err(|it| it.of(member))? {
            Response::Done => Ok(()),
            Response::Failed(error) => Err(error),
            _ => Err(Error::Unfinished("the leader has changed".to_owned())),
        }
    }

    /// Returns when a member has responded to no greeting for as long as an order may take.
    async fn await_silence(self: &Arc<Self>, member: &str) -> Problem {
        let mut heard = Instant::now();
        loop {
            sleep(ORDER / 10).await;
            match self.request(member, Request::Hello, ORDER / 10).await {
                Ok(_) => heard = Instant::now(),
                Err(problem) if heard.elapsed() > ORDER => return problem,
                Err(_) => {}
            }
        }
    }

    /// Returns the time that the network can add to a request to any voter.
    pub(crate) fn voter_allowance(&self) -> Duration {
        self.cluster.allowance(self.rosters.all().iter().flat_map(|it| it.voters.values()))
    }

    /// Waits until the roster would have arrived, which takes at most `within` on a LAN.
    pub(crate) async fn catch_up(&self, within: Duration) {
        let others = self.cluster.select(&Target::others());
        if !others.is_empty() {
            let allowance = self.cluster.allowance(others.iter().map(|it| it.name()));
            // No other member may have a replica.
            let _ = timeout(within + allowance, self.rosters.0.caught_up()).await;
        }
    }

    /// Returns `true` if a member is known to have an older dialect than this one.
    pub(crate) fn lacks(&self, member: &str, dialect: u8) -> bool {
        self.cluster.member(member).is_some_and(|it| it.versions().dialect() < Some(dialect))
    }

    /// Returns `true` if this node can't connect to a live member, even through a relay.
    pub(crate) fn is_blocked(&self, member: &str) -> bool {
        let links = self.cluster.broken_links();
        links.iter().any(|it| *it.member == *member && it.connections == Connections::Blocked)
    }

    /// Returns `None` once a member is blocked. Work that needs a new connection would wait for its time limit.
    pub(crate) async fn unless_blocked<T>(
        &self,
        member: &str,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let blocked = async {
            // An open connection may still work.
            sleep(HELLO).await;
            while !self.is_blocked(member) {
                sleep(locator::ROUND).await;
            }
        };
        tokio::select! {
            biased;
            result = work => Some(result),
            () = blocked => None,
        }
    }

    fn is_any_relayed(&self, members: &[String]) -> bool {
        self.cluster.broken_links().iter().any(|link| {
            matches!(link.connections, Connections::Relayed(_))
                && members.iter().any(|name| **name == *link.member)
        })
    }

    /// Asks the voter with this id and name for its condition.
    pub(crate) async fn hello(self: Arc<Self>, id: u64, name: String) -> Greeting {
        let condition = match self.request(&name, Request::Hello, HELLO).await {
            Ok(Response::Hello(Ok(condition))) if condition.id == id => Ok(condition),
            Ok(Response::Blocked(condition)) if condition.id == id => {
                Ok(Condition { is_blocked: true, ..condition })
            }
            Ok(Response::Hello(Err(problem))) | Err(problem) => Err(problem),
            Ok(_) => Err(Problem::LostDisk),
        };
        (name, condition)
    }

    /// Asks all voters for their conditions at once.
    pub(crate) fn hello_all(self: &Arc<Self>, voters: Voters) -> JoinSet<Greeting> {
        voters.into_iter().map(|(id, name)| Arc::clone(self).hello(id, name)).collect()
    }
}

/// The name of a voter, and its answer.
pub(crate) type Greeting = (String, Result<Condition, Problem>);
