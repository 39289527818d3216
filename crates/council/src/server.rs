//! Runs the tasks of a node, and answers the requests of all members.

use std::sync::Arc;
use std::time::Duration;

use mingle::host::runtime::{JoinSet, timeout};
use mingle::shutdown::Turn;
use mingle::{Cluster, Requests};

use crate::clock;
use crate::error::{Error, Problem};
use crate::founding::{self, Reservation};
use crate::messages::{Header, Request, Response};
use crate::node::Node;
use crate::roster::Rosters;
use crate::voter::{Rpc, Seat};

pub(crate) struct Server {
    pub(crate) seat: Seat,
    reservation: Reservation,
}

/// Ends all waits when the task ends, even if its runtime shuts down.
struct OnEnd {
    node: Arc<Node>,
    _turn: Option<Turn>,
}

impl Drop for OnEnd {
    fn drop(&mut self) {
        self.node.closing.send_replace(true);
        self.node.stopped.send_replace(true);
    }
}

/// The most requests of clients in progress. Further ones wait.
const MAX_CALLS: usize = 2 * mingle_leases::MAX_LEASES;
/// The time that locks get for their release when the council closes.
const LAST_RELEASES: Duration = Duration::from_secs(2);

impl Server {
    pub(crate) fn start(
        cluster: &Cluster,
        rosters: Rosters,
        turn: Option<Turn>,
    ) -> (Arc<Self>, Arc<Node>) {
        let server =
            Arc::new(Self { seat: Seat::new(cluster), reservation: Reservation::default() });
        let own = Arc::clone(&server);
        let node = Node::new(
            cluster,
            rosters,
            Box::new(move |node, request| Box::pin(Arc::clone(&own).answer(node, request))),
        );
        cluster.add_participant(Arc::<Node>::downgrade(&node));
        let (requests, rpcs) = (cluster.requests(), cluster.requests());
        let on_end = OnEnd { node: Arc::clone(&node), _turn: turn };
        cluster.runtime().spawn(Arc::clone(&server).run(on_end, requests, rpcs));
        (server, node)
    }

    /// Runs until the council closes, or the node leaves or stops.
    async fn run(self: Arc<Self>, on_end: OnEnd, requests: Requests<Request>, rpcs: Requests<Rpc>) {
        let node = Arc::clone(&on_end.node);
        let closed = async {
            node.closed().await;
            // A departure has its own deadline, and may need this node's vote until then.
            drop(node.departing.subscribe().wait_for(|is_departing| !is_departing).await);
            // A lease that is not released expires.
            let _ = timeout(LAST_RELEASES + node.voter_allowance(), node.closing.closed()).await;
        };
        let work = async {
            tokio::join!(
                self.serve(&node, requests, rpcs),
                self.seat.supervise(&node),
                node.locator.run(&node),
                node.packets.run(&node),
                node.releases.run(&node)
            )
        };
        tokio::select! {
            () = closed => {}
            _ = work => {}
        }
        node.releases.abandon();
        self.seat.vacate().await;
        node.rosters.0.close().await;
    }

    async fn serve(
        &self,
        node: &Arc<Node>,
        mut requests: Requests<Request>,
        mut rpcs: Requests<Rpc>,
    ) {
        let mut calls = JoinSet::new();
        loop {
            let node = Arc::clone(node);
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
                                drop(call.respond(&readable_for(&node, call.from(), answer)));
                            }
                            () = call.cancelled() => {}
                        }
                    });
                }
            }
        }
        node.departing.send_replace(false);
        node.closing.send_replace(true);
    }

    async fn answer(self: Arc<Self>, node: Arc<Node>, request: Request) -> Response {
        let own = |problem: Problem| problem.of(node.cluster.name());
        match (request, self.seat.voter()) {
            (Request::Hello, voter) => Response::Hello(voter.map(|voter| voter.condition())),
            (Request::Clock, _) => Response::Time(clock::local()),
            (Request::Disk, Ok(voter)) => Response::Disk(voter.check_disk().await),
            (Request::Disk, Err(_)) => Response::Disk(None),
            (Request::Doubt(member), voter) => {
                voter.iter().for_each(|_| node.cluster.doubt_link(&member));
                Response::Done
            }
            (Request::Inspect, _) => founding::inspect(&node, &self.seat).await.into(),
            (Request::Reserve(council), _) => self.reservation.take(&node, council).await.into(),
            (Request::Enlist(header), _) => self.enlist(&node, *header).await.into(),
            (Request::Found(council, voters), Ok(voter)) => {
                voter.found(council, voters).await.into()
            }
            (Request::Found(..), Err(problem)) => Response::Failed(own(problem)),
            (Request::Leader(council, order), Ok(voter)) if voter.header.council == council => {
                voter.lead(&node, order).await
            }
            (Request::Leader(..), _) => Response::NotLeader,
        }
    }

    /// Creates the file of a voter, for a founder or for the leader of a council.
    async fn enlist(&self, node: &Arc<Node>, header: Header) -> Result<(), Error> {
        let is_founding = header.since == 0;
        if is_founding {
            self.reservation.take(node, header.council).await?;
        }
        self.seat.enlist(node, header).await.map_err(|problem| problem.of(node.cluster.name()))
    }
}

/// Adapts a response to its receiver. An older member could not decode some errors.
fn readable_for(node: &Node, member: &str, response: Response) -> Response {
    match response {
        Response::Hello(Ok(condition)) if node.is_blocked(member) && !node.lacks(member, 5) => {
            Response::Blocked(condition)
        }
        Response::Failed(error @ Error::ClocksDisagree { .. }) if node.lacks(member, 3) => {
            Response::Failed(Problem::Unreachable(error.to_string()).of(node.cluster.name()))
        }
        Response::Failed(Error::Member { name, problem: problem @ Problem::Ephemeral })
            if node.lacks(member, 4) =>
        {
            Response::Failed(Problem::Unreachable(format!("it {problem}")).of(&name))
        }
        Response::Hello(Err(problem @ Problem::Ephemeral)) if node.lacks(member, 4) => {
            Response::Hello(Err(Problem::Unreachable(format!("it {problem}"))))
        }
        other => other,
    }
}
