//! The routes to members whose direct link is in doubt. A healthy cluster has none.
//!
//! Anything that misses a response from a member calls [`Routes::doubt`]. `messaging/links` then tests
//! the link until it works again, and notes the results here. New streams and packets follow them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::history::member::Member;

/// The first dialect that has relays, tests of links, and packets on streams.
pub(crate) const DIALECT: u8 = 5;
/// The silence after which a link is in doubt, besides the round trips.
pub(crate) const PATIENCE: Duration = Duration::from_millis(250);
/// The most links in doubt. Other members are only dialled directly.
const MAX_ROUTES: usize = 256;
/// The first and the longest pause between new routes while this node lacks CPU time.
const STARVED_PAUSE: Duration = Duration::from_secs(2);
const LONGEST_STARVED_PAUSE: Duration = Duration::from_secs(8);
/// The most packets that wait for a tunnel.
pub(crate) const MAX_QUEUED: usize = 64;

/// A link from this node to a live member that fails its tests:
/// [`Cluster::broken_links`](crate::Cluster::broken_links).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokenLink {
    /// The name of the member.
    pub member: Arc<str>,
    /// The way that new connections to the member take.
    pub connections: Connections,
    /// `true` if packets are lost on the way there or back. The node then also
    /// sends its confirmations and broadcasts on a stream.
    pub loses_packets: bool,
}

/// The way that new connections to a member take.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Connections {
    /// They reach the member directly.
    #[default]
    Direct,
    /// The member with this name relays them.
    Relayed(Arc<str>),
    /// They fail, even through the relays that were tried.
    Blocked,
}

impl Connections {
    pub(crate) const fn relay(&self) -> Option<&Arc<str>> {
        if let Self::Relayed(relay) = self { Some(relay) } else { None }
    }
}

/// The queue of a stream that carries packets.
pub(crate) type Tunnel = mpsc::Sender<Vec<u8>>;

#[derive(Clone, Debug)]
pub(crate) struct Route {
    pub(crate) address: SocketAddr,
    pub(crate) connections: Connections,
    pub(crate) loses_packets: bool,
    pub(crate) tunnel: Tunnel,
    /// The number of finished tests of connections.
    pub(crate) tests: u64,
    /// `true` if another test is wanted.
    pub(crate) is_doubted: bool,
    /// The time of the last doubt or dial.
    pub(crate) used: Instant,
    /// The ticket of the last packet that the member has sent back.
    pub(crate) echo: u64,
    /// The fault, once two tests in a row have shown it. One test can overlap with a restart.
    pub(crate) confirmed: Option<BrokenLink>,
}

#[derive(Debug, Default)]
pub(crate) struct Table {
    pub(crate) routes: BTreeMap<Arc<str>, Route>,
    /// The routes that no task tests yet, each with the packets for its tunnel.
    pub(crate) new: Vec<(Arc<str>, mpsc::Receiver<Vec<u8>>)>,
    /// The tunnels that members have opened, which also carry the responses.
    pub(crate) returns: BTreeMap<SocketAddr, Tunnel>,
    /// The time of the last new route, and the pause that follows it while this node lacks CPU time.
    added: Option<(Instant, Duration)>,
}

#[derive(Debug, Default)]
pub(crate) struct Routes {
    pub(crate) table: watch::Sender<Table>,
    /// The members that neither packets nor connections reach directly.
    pub(crate) unreachable: watch::Sender<BTreeSet<Arc<str>>>,
    /// `true` while this node lacks CPU time. All members then look slow, and many tests would add to the load.
    pub(crate) is_starved: AtomicBool,
}

impl Routes {
    /// Requests a test of the link to a member.
    pub(crate) fn doubt(&self, member: &Member) {
        if member.versions().dialect() < Some(DIALECT) {
            return;
        }
        self.table.send_if_modified(|table| {
            let used = Instant::now();
            if let Some(route) = table.routes.get_mut(member.name()) {
                route.used = used;
                return !std::mem::replace(&mut route.is_doubted, true);
            }
            let last = table.added.filter(|_| self.is_starved.load(Relaxed));
            let is_early = last.is_some_and(|(added, pause)| used < added + pause);
            if table.routes.len() >= MAX_ROUTES || is_early {
                return false;
            }
            let pause = last.map_or(STARVED_PAUSE, |(_, it)| LONGEST_STARVED_PAUSE.min(2 * it));
            table.added = Some((used, pause));
            let (tunnel, packets) = mpsc::channel(MAX_QUEUED);
            let route = Route {
                address: member.address(),
                connections: Connections::Direct,
                loses_packets: false,
                tunnel,
                tests: 0,
                is_doubted: true,
                used,
                echo: 0,
                confirmed: None,
            };
            table.routes.insert(member.name().into(), route);
            table.new.push((member.name().into(), packets));
            true
        });
    }

    pub(crate) fn read<T>(&self, member: &str, read: impl FnOnce(&Route) -> T) -> Option<T> {
        self.table.borrow().routes.get(member).map(read)
    }

    pub(crate) fn change(&self, member: &str, change: impl FnOnce(&mut Route)) {
        self.table.send_if_modified(|table| table.routes.get_mut(member).map(change).is_some());
    }

    /// Waits until a condition holds for the route to a member.
    pub(crate) async fn until(&self, member: &str, holds: impl Fn(Option<&Route>) -> bool) {
        drop(self.table.subscribe().wait_for(|table| holds(table.routes.get(member))).await);
    }

    pub(crate) fn connections(&self, member: &str) -> Connections {
        self.read(member, |route| route.connections.clone()).unwrap_or_default()
    }

    /// Returns the relays of all routes.
    pub(crate) fn relays(&self) -> BTreeSet<Arc<str>> {
        self.table
            .borrow()
            .routes
            .values()
            .filter_map(|it| it.connections.relay().cloned())
            .collect()
    }

    /// Sends a copy of a packet on a stream without waiting for a test, because no later copy may follow.
    pub(crate) fn insist(&self, member: &Member, body: &[u8]) {
        self.doubt(member);
        self.read(member.name(), |route| drop(route.tunnel.try_send(body.to_vec())));
    }

    /// Sends a copy of a packet on a stream, if packets to this address are lost.
    pub(crate) fn copy(&self, to: SocketAddr, body: &[u8]) {
        let table = self.table.borrow();
        let is_used = |it: &&Route| it.loses_packets && it.connections != Connections::Blocked;
        let own = table.routes.values().filter(is_used).find(|route| route.address == to);
        let own = own.map(|route| &route.tunnel);
        if let Some(tunnel) = own.or_else(|| table.returns.get(&to)) {
            // A full queue loses the packet, as a network would.
            let _ = tunnel.try_send(body.to_vec());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use mingle_wire::State;

    use super::*;
    use crate::history::member::tests::member;

    /// Doubts another member each second, and returns the seconds in which a route began.
    async fn additions(routes: &Routes, seconds: std::ops::Range<u32>) -> Vec<u32> {
        let mut added = Vec::new();
        for second in seconds {
            let name = second.to_string();
            routes.doubt(&member(&name, State::Alive, SystemTime::UNIX_EPOCH));
            added.extend(routes.read(&name, |_| second));
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        added
    }

    #[tokio::test(start_paused = true)]
    async fn the_pause_between_routes_doubles_only_while_cpu_time_is_lacking() {
        let routes = Routes::default();
        routes.is_starved.store(true, Relaxed);
        assert_eq!(additions(&routes, 0..24).await, [0, 2, 6, 14, 22]);
        routes.is_starved.store(false, Relaxed);
        assert_eq!(additions(&routes, 24..26).await, [24, 25]);
        routes.is_starved.store(true, Relaxed);
        assert_eq!(additions(&routes, 26..32).await, [27, 31]);
    }
}
