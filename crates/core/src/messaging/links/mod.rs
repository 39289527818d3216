//! Tests the links that are in doubt, and keeps their routes up to date.

pub(crate) mod echoes;
mod hold;
pub(super) mod trials;
pub(super) mod tunnel;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;
use tracing::{debug, info};

use self::hold::{Hold, is_suspect};
use self::trials::Search;
use super::Messaging;
use crate::history::member::Member;
use crate::host::runtime::{JoinSet, sleep, timeout};
use crate::streams::routes::{BrokenLink, Connections, DIALECT, PATIENCE, Route, Routes};

const TARGET: &str = "mingle::links";

/// The most links that are tested at once.
const MAX_TESTS: usize = 32;
/// The pause between two tests doubles up to this while their results are the same.
const LONGEST_PAUSE: Duration = Duration::from_secs(8);
/// Calls to an unreachable member raise doubts all the time, and shorten the pause only to this.
const BLOCKED_PAUSE: Duration = Duration::from_secs(2);
/// The least pause after a test that has passed, so that a member which is only slow costs little.
const QUIET: Duration = Duration::from_secs(1);
/// The time after which the tests of an unused link end, unless membership knows its fault too.
const UNUSED: Duration = Duration::from_secs(120);

/// Starts a task for each new route, as long as the node runs.
pub(crate) async fn run(messaging: Arc<Messaging>) {
    let table = &messaging.shared.traffic.routes.table;
    let (mut changes, mut tasks) = (table.subscribe(), JoinSet::new());
    let turns = Arc::new(Semaphore::new(MAX_TESTS));
    loop {
        tokio::select! {
            Some(_) = tasks.join_next() => continue,
            _ = changes.wait_for(|table| !table.new.is_empty()) => {}
        }
        table.send_if_modified(|table| {
            for (name, packets) in table.new.drain(..) {
                tasks.spawn(keep(Arc::clone(&messaging), name, packets, Arc::clone(&turns)));
            }
            false
        });
    }
}

/// Keeps the route to a member until its link works, and then removes the route.
async fn keep(
    messaging: Arc<Messaging>,
    name: Arc<str>,
    packets: mpsc::Receiver<Vec<u8>>,
    turns: Arc<Semaphore>,
) {
    let link = Link { messaging: &messaging, name: &name };
    tokio::select! {
        () = link.watch(&turns) => {}
        () = tunnel::dial(&messaging, &name, packets) => {}
    }
    link.routes().table.send_modify(|table| drop(table.routes.remove(&name)));
    link.set_unreachable(false);
    // A session that was still connecting during the last test may have taken the relay.
    messaging.sessions.reroute(&name, None, messaging.shared.clock.now(), Duration::MAX);
}

struct Link<'l> {
    messaging: &'l Arc<Messaging>,
    name: &'l Arc<str>,
}

impl Link<'_> {
    fn routes(&self) -> &Routes {
        &self.messaging.shared.traffic.routes
    }

    /// Returns the member while it is alive at the route's address, and has not been rolled back.
    fn member(&self) -> Option<Arc<Member>> {
        let address = self.routes().read(self.name, |route| route.address)?;
        let member = self.messaging.shared.published.live_member(self.name)?;
        (member.address() == address && member.versions().dialect() >= Some(DIALECT))
            .then_some(member)
    }

    async fn watch(&self, turns: &Semaphore) {
        let (routes, name) = (self.routes(), &**self.name);
        let (mut search, mut last, mut pause) = (Search::default(), None, PATIENCE);
        loop {
            let turn = turns.acquire().await;
            let Some(member) = self.member() else { return };
            routes.change(name, |route| route.is_doubted = false);
            let fault = self.test(&member, &mut search).await;
            drop(turn);
            let is_same =
                std::mem::replace(&mut last, fault.clone()) == fault && !search.is_recovering();
            if is_same || fault.is_none() {
                self.confirm(fault.as_ref());
            }
            pause = if is_same { 2 * pause } else { 2 * PATIENCE };
            pause = pause.min(LONGEST_PAUSE);
            let Some(fault) = fault else {
                sleep(QUIET).await;
                if routes.read(name, |route| route.is_doubted) == Some(true) {
                    continue;
                }
                return;
            };
            let is_blocked = fault.connections == Connections::Blocked;
            let least = if is_blocked { pause.min(BLOCKED_PAUSE) } else { PATIENCE };
            sleep(least).await;
            let is_doubted = |route: Option<&Route>| route.is_none_or(|it| it.is_doubted);
            let _ = timeout(pause.saturating_sub(least), routes.until(name, is_doubted)).await;
            // No other member reaches a suspect either.
            while is_blocked && is_suspect(&self.messaging.shared, name) {
                sleep(PATIENCE).await;
            }
            let is_used = routes.read(name, |route| route.used.elapsed() < UNUSED) == Some(true);
            let is_relayed =
                fault.connections.relay().is_some() && self.messaging.sessions.is_open(name);
            if !is_used && !is_relayed && self.member().is_none_or(|it| it.degraded().is_none()) {
                return;
            }
        }
    }

    /// Tests connections and packets. Each result takes effect as soon as it is known.
    async fn test(&self, member: &Arc<Member>, search: &mut Search) -> Option<BrokenLink> {
        let (routes, name) = (self.routes(), &**self.name);
        let Messaging { shared, sessions, .. } = &**self.messaging;
        let hold = Hold::new();
        let streams = async {
            let began = Instant::now();
            let connections = search.run(shared, member, routes.connections(name), &hold).await;
            debug!(target: TARGET, member = name, result = ?connections, took = ?began.elapsed(), "tested the connections");
            routes.change(name, |route| {
                (route.connections, route.tests) = (connections.clone(), route.tests + 1);
            });
            if connections != Connections::Blocked {
                let grace = member.round_trips.measured_allowance();
                sessions.reroute(name, connections.relay(), shared.clock.now(), grace);
            }
            connections
        };
        let packets = async {
            let are_lost = !echoes::pass(self.messaging, name, &hold).await;
            routes.change(name, |route| {
                route.loses_packets = are_lost;
                if are_lost {
                    // An empty packet keeps the tunnel open for a member that can't connect to this node.
                    let _ = route.tunnel.try_send(Vec::new());
                }
            });
            are_lost
        };
        let (connections, loses_packets) = tokio::join!(streams, packets);
        let is_direct = connections == Connections::Direct;
        self.set_unreachable(!is_direct && loses_packets);
        let member = Arc::clone(self.name);
        (!is_direct || loses_packets).then_some(BrokenLink { member, connections, loses_packets })
    }

    fn set_unreachable(&self, is_unreachable: bool) {
        self.routes().unreachable.send_if_modified(|all| match is_unreachable {
            true => all.insert(Arc::clone(self.name)),
            false => all.remove(self.name),
        });
    }

    fn confirm(&self, fault: Option<&BrokenLink>) {
        let relay = |fault: Option<&BrokenLink>| fault?.connections.relay().cloned();
        let (member, mut before) = (&**self.name, None);
        self.routes().change(member, |route| {
            before = relay(std::mem::replace(&mut route.confirmed, fault.cloned()).as_ref());
        });
        match relay(fault) {
            same if same == before => {}
            Some(relay) => info!(
                target: TARGET,
                member, relay = &*relay,
                "direct connections to this member fail, so another member relays them; check the network between"
            ),
            None => {
                info!(target: TARGET, member, "connections to this member are no longer relayed");
            }
        }
    }
}
