//! The task that connects the catalogue to the node.

use std::collections::{BTreeMap, VecDeque};
use std::future::pending;
use std::iter::from_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use mingle::events::Via;
use mingle::host::runtime::{JoinSet, sleep_until};
use mingle::messaging::{Call, CodecRequest, OnlyPostcard, Requests};
use mingle::shutdown::Turn;
use mingle::{Cluster, Event, EventKind, Events, Member};
use mingle_catalogue::{Fetch, Hash, Output};
use serde::{Deserialize, Serialize};
use tokio::sync::{oneshot, watch};
use tracing::{info, warn};

use crate::shared::Shared;

/// Asks for the definitions with these hashes.
#[derive(Serialize, Deserialize)]
struct Definitions(Vec<Hash>);

impl CodecRequest for Definitions {
    const NAME: &'static str = "mingle.services";
    type Response = Vec<Vec<u8>>;
    type Codec = OnlyPostcard;
}

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::services";
/// The most events in one turn.
const MAX_EVENTS: usize = 1024;
/// The timeout of a request. It grows with the health score, because a retry adds to an overload.
const FETCH_WITHIN: Duration = Duration::from_secs(3);
/// The longest time for which a request waits for lists that this node is fetching too.
const HOLD: Duration = Duration::from_secs(2);
/// The same while several lists are missing, when two members may each wait for a response of the other.
const SHORT_HOLD: Duration = Duration::from_millis(300);
const MAX_HELD: usize = 64;

pub(crate) struct Task {
    shared: Arc<Shared>,
    events: Events,
    requests: Requests<Definitions>,
    /// The requests that wait for lists, each with the end of its wait.
    held: VecDeque<(Duration, Call<Definitions>)>,
    names: Names,
    isolation: watch::Receiver<bool>,
    fetches: JoinSet<(Fetch, Vec<Vec<u8>>)>,
    is_cut_off: bool,
}

/// The names of the members by their addresses, as they were when one was last missing or wrong.
#[derive(Default)]
struct Names(BTreeMap<SocketAddr, Box<str>>);

impl Names {
    /// Makes the names at these addresses right. With a former name, two members could each wait for
    /// the other one to fetch a list.
    fn update(&mut self, cluster: &Cluster, mut addresses: impl Iterator<Item = SocketAddr>) {
        let is_right = |address| {
            let member = self.0.get(&address).and_then(|name| cluster.member(name));
            member.is_some_and(|it| it.state.is_live() && it.address() == address)
        };
        if !addresses.all(is_right) {
            let live = cluster.members().into_iter().filter(|it| it.state.is_live());
            self.0 = live.map(|it| (it.address(), it.name().into())).collect();
        }
    }
}

impl Task {
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        let (events, requests) = (shared.cluster.events(), shared.cluster.requests());
        let isolation = shared.isolation.clone();
        let (shared, (held, names, fetches)) = (Arc::clone(shared), Default::default());
        Self { shared, events, requests, held, names, isolation, fetches, is_cut_off: false }
    }

    /// Runs until the node stops, or until `closed` completes. In the second case it withdraws the services.
    pub(crate) async fn run(mut self, mut turn: Turn, closed: oneshot::Receiver<()>) {
        // An earlier catalogue may still be withdrawing its services.
        turn.begin().await;
        let shared = Arc::clone(&self.shared);
        tokio::select! {
            _ = closed => drop(shared.tag.set(&shared.cluster, None).await),
            () = async { while self.turn().await {} } => {}
        }
    }

    /// Does what is due, and then waits for one input. Returns `false` when the node has stopped.
    async fn turn(&mut self) -> bool {
        self.answer();
        self.carry_out().await;
        let shared = &*self.shared;
        let due =
            [shared.lock().catalogue.poll_timeout(), self.held.iter().map(|held| held.0).min()];
        let due = due.into_iter().flatten().min().map(|due| shared.instant(due));
        tokio::select! {
            event = self.events.next() => {
                let Some(event) = event else { return false };
                self.on_events(event);
            }
            Some(call) = self.requests.next() => {
                let hold = if shared.lock().catalogue.counters().missing > 1 { SHORT_HOLD } else { HOLD };
                self.held.push_back((shared.now() + hold, call));
            }
            Some(Ok((fetch, lists))) = self.fetches.join_next() => {
                shared.lock().catalogue.handle_definitions(shared.now(), &fetch, lists);
            }
            Ok(()) = self.isolation.changed() => shared.refresh_isolation(&mut shared.lock().catalogue),
            () = or_never(due.map(sleep_until)) => {}
            () = shared.wake.notified() => {}
        }
        true
    }

    /// Answers the requests that need not wait any longer.
    fn answer(&mut self) {
        let now = self.shared.now();
        for (end, call) in std::mem::take(&mut self.held) {
            let catalogue = &self.shared.lock().catalogue;
            if now < end && self.held.len() < MAX_HELD && catalogue.awaits(&call.0) {
                self.held.push_back((end, call));
            } else {
                let lists = catalogue.definitions(&call.0);
                // This fails if the peer has given up. It then asks again.
                let _ = call.respond(&lists);
            }
        }
    }

    /// Takes the events that wait too, because a turn looks at all missing definitions and silent members.
    fn on_events(&mut self, first: Event) {
        let mut context = Context::from_waker(Waker::noop());
        let waiting = from_fn(|| match pin!(self.events.next()).poll(&mut context) {
            Poll::Ready(event) => event,
            Poll::Pending => None,
        });
        let mut sources = Vec::new();
        for event in Vec::from_iter([first].into_iter().chain(waiting.take(MAX_EVENTS))) {
            match event.kind {
                EventKind::Snapshot(_) => self.shared.refresh_all(),
                EventKind::Member(change) => {
                    self.shared.refresh(&mut self.shared.lock().catalogue, change.member.name());
                    if let Via::Packet(source) | Via::Stream(source) = change.evidence.via {
                        sources.push((Arc::clone(&change.member), source));
                    }
                }
                _ => {}
            }
        }
        self.note_sources(&sources);
    }

    /// Tells the catalogue from which addresses the changes of these members have come.
    fn note_sources(&mut self, sources: &[(Arc<Member>, SocketAddr)]) {
        if self.shared.lock().catalogue.counters().missing == 0 {
            return;
        }
        self.names.update(&self.shared.cluster, sources.iter().map(|(_, source)| *source));
        let catalogue = &mut self.shared.lock().catalogue;
        for (member, source) in sources {
            if let Some(source) = self.names.0.get(source) {
                catalogue.handle_source(member.name(), source);
            }
        }
    }

    async fn carry_out(&mut self) {
        let shared = Arc::clone(&self.shared);
        let health = shared.cluster.health_score();
        shared.lock().catalogue.handle_health(health);
        let next = || shared.lock().catalogue.poll_output(shared.now());
        while let Some(output) = next() {
            match output {
                Output::Announce(tag) => announce(&shared, tag).await,
                Output::Fetch(fetch) => {
                    let request = Definitions(fetch.hashes.clone());
                    let within =
                        FETCH_WITHIN * health.max(1) + shared.cluster.allowance([&fetch.from]);
                    let asking =
                        shared.cluster.request(&*fetch.from, &request).stall_timeout(within);
                    self.fetches.spawn(async { (fetch, asking.await.unwrap_or_default()) });
                }
            }
        }
        let state = shared.lock();
        let cut_off = state.catalogue.cut_off(shared.now());
        // Without services, being cut off changes nothing here.
        let cut_off = cut_off.filter(|_| state.catalogue.services().next().is_some());
        match (std::mem::replace(&mut self.is_cut_off, cut_off.is_some()), cut_off) {
            (false, Some(cut_off)) => warn!(
                target: TARGET,
                silent = cut_off.silent, seconds = cut_off.left.as_secs(),
                "this node is partitioned from the cluster, and keeps the last known instances \
                 for a while; check its network"
            ),
            (true, None) => info!(target: TARGET, "instances follow their members again"),
            (false, None) | (true, Some(_)) => {}
        }
        shared.turns.send_replace(());
    }
}

/// Ends all waits when the task ends, even if its runtime shuts down.
impl Drop for Task {
    fn drop(&mut self) {
        self.shared.lock().close();
        self.shared.turns.send_replace(());
    }
}

async fn announce(shared: &Shared, tag: Option<String>) {
    let result = shared.tag.set(&shared.cluster, tag.as_deref()).await;
    let mut state = shared.lock();
    // A node that is leaving takes no changes, and needs none.
    if let Some(error) = result.as_ref().err().filter(|_| shared.cluster.local().state.is_live()) {
        state.catalogue.announce_again();
        if state.announced.is_ok() {
            warn!(target: TARGET, %error, "other members do not learn of changes of services");
        }
    }
    state.announced = result.map(|()| tag);
}

async fn or_never<F: Future>(future: Option<F>) -> F::Output {
    match future {
        Some(future) => future.await,
        None => pending().await,
    }
}

#[cfg(test)]
mod tests {
    use mingle::transport::MemoryNetwork;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn members_that_swap_their_addresses_are_found_at_the_new_ones() {
        let (network, mut names) = (MemoryNetwork::new(), Names::default());
        let address = |host| SocketAddr::from(([10, 0, 0, host], 7946));
        let start = |name: &str, host| {
            Cluster::builder(name).start_on(network.transport(address(host)).unwrap()).unwrap()
        };
        let observer = start("observer", 9);
        for [first, second] in [["a", "b"], ["b", "a"]] {
            let nodes = [start(first, 1), start(second, 2)];
            for node in &nodes {
                assert!(node.join([address(9).to_string()]).await.succeeded());
            }
            let mut events = observer.events();
            while observer.members().iter().any(|member| !member.state.is_live())
                || observer.members().len() < 3
            {
                events.next().await;
            }
            names.update(&observer, [address(1)].into_iter());
            assert_eq!(&*names.0[&address(1)], first);
            for node in nodes {
                node.leave().await.unwrap();
                node.stop().await;
            }
        }
    }
}
