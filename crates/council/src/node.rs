//! The council's part of one node, which answers the requests of all others.

use std::sync::Arc;
use std::time::Duration;

use mingle::{Cluster, Requests};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::client::{Locator, Releases};
use crate::founding::{self, Reservation};
use crate::messages::{Condition, Request, Response};
use crate::roster::{Rosters, Voters};
use crate::voter::{Rpc, Seat};
use crate::{Error, Problem, clock};

pub(crate) struct Node {
    pub(crate) cluster: Cluster,
    pub(crate) rosters: Rosters,
    pub(crate) seat: Seat,
    pub(crate) locator: Locator,
    pub(crate) releases: Releases,
    pub(crate) reservation: Reservation,
    /// `true` when the council closes. The task of each lock has a receiver until it has released.
    pub(crate) closing: watch::Sender<bool>,
    /// `true` when all tasks have ended.
    pub(crate) stopped: watch::Sender<bool>,
}

/// The most requests of clients in progress. Further ones wait.
const MAX_CALLS: usize = 2 * mingle_leases::MAX_LEASES;
/// The time that locks get for their release when the council closes.
const LAST_RELEASES: Duration = Duration::from_secs(2);
/// The timeout for a question that a member answers from memory.
pub(crate) const HELLO: Duration = Duration::from_millis(500);

impl Node {
    /// Runs until the council closes, or the node leaves or stops.
    pub(crate) async fn run(self: Arc<Self>, requests: Requests<Request>, rpcs: Requests<Rpc>) {
        let closed = async {
            self.closed().await;
            // A lease that is not released expires.
            let _ = timeout(LAST_RELEASES, self.closing.closed()).await;
        };
        let work = async {
            tokio::join!(
                self.serve(requests, rpcs),
                self.seat.supervise(&self),
                self.locator.run(&self),
                self.releases.run(&self)
            )
        };
        tokio::select! {
            () = closed => {}
            _ = work => {}
        }
        self.releases.abandon();
        self.seat.vacate().await;
        self.rosters.0.close().await;
        self.stopped.send_replace(true);
    }

    pub(crate) async fn closed(&self) {
        drop(self.closing.subscribe().wait_for(|is_closing| *is_closing).await);
    }

    async fn serve(self: &Arc<Self>, mut requests: Requests<Request>, mut rpcs: Requests<Rpc>) {
        let mut calls = JoinSet::new();
        loop {
            let node = Arc::clone(self);
            tokio::select! {
                Some(_) = calls.join_next() => {}
                Some(call) = rpcs.next() => {
                    let Ok(voter) = self.seat.voter() else { continue };
                    calls.spawn(async move {
                        tokio::select! {
                            result = voter.handle_rpc(Rpc::clone(&call)) => drop(call.respond(&result)),
                            () = call.cancelled() => {}
                        }
                    });
                }
                call = requests.next(), if calls.len() < MAX_CALLS => {
                    let Some(call) = call else { break };
                    calls.spawn(async move {
                        tokio::select! {
                            answer = node.answer(Request::clone(&call)) => {
                                drop(call.respond(&node.readable_for(call.from(), answer)));
                            }
                            () = call.cancelled() => {}
                        }
                    });
                }
            }
        }
        self.closing.send_replace(true);
    }

    /// Replaces an error that mingle 0.3 could not decode.
    fn readable_for(&self, member: &str, response: Response) -> Response {
        match response {
            Response::Failed(error @ Error::ClocksDisagree { .. }) if self.lacks(member, 3) => {
                Response::Failed(Problem::Unreachable(error.to_string()).of(self.cluster.name()))
            }
            other => other,
        }
    }

    /// Returns a boxed future, because answering can involve asking.
    fn answer(
        self: &Arc<Self>,
        request: Request,
    ) -> std::pin::Pin<Box<dyn Future<Output = Response> + Send>> {
        let node = Arc::clone(self);
        Box::pin(async move {
            let own = |problem: Problem| problem.of(node.cluster.name());
            match (request, node.seat.voter()) {
                (Request::Hello, voter) => Response::Hello(voter.map(|voter| voter.condition())),
                (Request::Clock, _) => Response::Time(clock::local()),
                (Request::Inspect, _) => founding::inspect(&node).await.into(),
                (Request::Reserve(council), _) => {
                    node.reservation.take(&node, council).await.into()
                }
                (Request::Enlist(header), _) => founding::enlist(&node, *header).await.into(),
                (Request::Found(council, voters), Ok(voter)) => {
                    voter.found(council, voters).await.into()
                }
                (Request::Found(..), Err(problem)) => Response::Failed(own(problem)),
                (Request::Leader(council, order), Ok(voter)) if voter.header.council == council => {
                    voter.lead(&node, order).await
                }
                (Request::Leader(..), _) => Response::NotLeader,
            }
        })
    }

    /// Sends a request to a member, which may be this node.
    pub(crate) async fn request(
        self: &Arc<Self>,
        member: &str,
        request: Request,
        within: Duration,
    ) -> Result<Response, Problem> {
        // A node that is leaving accepts no requests, but it still releases its own locks.
        let answer = if member == self.cluster.name() {
            timeout(within, self.answer(request)).await.map_err(|error| error.to_string())
        } else {
            let call = self.cluster.request(member, &request).within(within);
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
        let response = self.request(member, request, Duration::from_secs(45)).await;
        match response.map_err(|it| it.of(member))? {
            Response::Done => Ok(()),
            Response::Failed(error) => Err(error),
            _ => Err(Error::Unfinished("the leader has changed".to_owned())),
        }
    }

    /// Returns `true` if a member is known to have an older dialect than this one.
    pub(crate) fn lacks(&self, member: &str, dialect: u8) -> bool {
        self.cluster.member(member).is_some_and(|it| it.versions().dialect() < Some(dialect))
    }

    /// Asks the voter with this id and name for its condition.
    pub(crate) async fn hello(self: Arc<Self>, id: u64, name: String) -> Greeting {
        let condition = match self.request(&name, Request::Hello, HELLO).await {
            Ok(Response::Hello(Ok(condition))) if condition.id == id => Ok(condition),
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

pub(crate) fn random() -> u64 {
    getrandom::u64().expect("the system provided entropy at the start, so it still does")
}

/// Locks a mutex whose data is changed in single steps.
pub(crate) fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
