//! Sends notices of this node's departure to members until they confirm.
//!
//! Some transports open a connection for each destination of a packet. With those, only a few members
//! are contacted directly, and those that have confirmed relay the notices for all others.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use mingle_proto::Node;
use mingle_wire::{Alive, Dead, Message, State};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::driver::notices::{self, Notice, Packet};
use crate::history::member::Member;
use crate::host::random;
use crate::host::runtime::timeout_at;

/// The first dialect that has notices.
pub(super) const DIALECT: u8 = 4;
/// The most live members that can become relays. With connections, no others are contacted directly.
const MAX_DIRECT: usize = 32;
/// The most notices in flight: at first, and for each relay.
const FIRST_WINDOW: usize = 16;
const WINDOW_PER_RELAY: usize = 4;
/// The pause before a notice is repeated on a LAN.
const RETRY: Duration = Duration::from_millis(100);
/// The try from which the link to a member is in doubt.
const OVERDUE: usize = 3;
/// The time without any confirmation after which the remaining members count as silent on a LAN.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    All,
    OneThatStays,
}

pub(super) struct Canvass<'a> {
    cluster: &'a Cluster,
    goal: Goal,
    ticket: u64,
    round_trip: Duration,
    /// The number of notices sent to each member that has not confirmed.
    tries: BTreeMap<Arc<str>, usize>,
    queue: VecDeque<Arc<str>>,
    /// The recipients of notices, each with the time for a retry, the earliest first.
    in_flight: VecDeque<(Arc<str>, Instant)>,
    direct: BTreeSet<Arc<str>>,
    relays: VecDeque<Arc<Member>>,
    /// The members that have confirmed, and whether each stays.
    pub(super) confirmed: BTreeMap<Arc<str>, bool>,
}

impl<'a> Canvass<'a> {
    /// Skips the members that cannot confirm.
    pub(super) fn new(cluster: &'a Cluster, members: &[Arc<Member>], goal: Goal) -> Self {
        let mut able = Vec::from_iter(members.iter().filter(|it| can_confirm(cluster, it)));
        // Neighbours by name often fail or leave together.
        able.sort_by_cached_key(|it| (it.is_leaving(), it.state != State::Alive, random()));
        let queue: VecDeque<Arc<str>> = able.iter().map(|it| it.name().into()).collect();
        Self {
            cluster,
            goal,
            ticket: random(),
            round_trip: round_trip(members),
            tries: queue.iter().map(|name| (Arc::clone(name), 0)).collect(),
            queue,
            in_flight: VecDeque::new(),
            direct: BTreeSet::new(),
            relays: VecDeque::new(),
            confirmed: BTreeMap::new(),
        }
    }

    /// Returns when the goal is reached, or when the remaining members are gone or silent.
    pub(super) async fn run(&mut self, claim: &[u8]) {
        let mut confirmations = self.cluster.layers.departure.confirmations();
        let mut progress = Instant::now();
        while progress.elapsed() < PATIENCE + 4 * self.round_trip {
            self.send(claim);
            let Some(&(_, retry)) = self.in_flight.front() else { return };
            if let Ok(Ok(it)) = timeout_at(retry, confirmations.recv()).await
                && it.ticket == self.ticket
                && self.tries.remove(&it.member).is_some()
            {
                progress = Instant::now();
                self.in_flight.retain(|(name, _)| *name != it.member);
                if self.direct.contains(&it.member) {
                    self.relays.extend(self.cluster.member(&it.member));
                }
                self.confirmed.insert(it.member, it.stays);
                if it.stays && self.goal == Goal::OneThatStays {
                    return;
                }
            }
        }
    }

    /// Returns the live members that have not confirmed, ordered by name.
    pub(super) fn silent(&self) -> Vec<Arc<str>> {
        let published = &self.cluster.node.shared.published;
        self.tries.keys().filter(|name| published.live_member(name).is_some()).cloned().collect()
    }

    fn send(&mut self, claim: &[u8]) {
        let (shared, now) = (&self.cluster.node.shared, Instant::now());
        let live = |name: &str| shared.published.live_member(name);
        let overdue = self.in_flight.partition_point(|&(_, retry)| retry <= now);
        self.queue.extend(self.in_flight.drain(..overdue).map(|(name, _)| name));
        self.direct.retain(|name| live(name).is_some());
        self.relays.retain(|relay| self.direct.contains(relay.name()));
        for _ in 0..self.queue.len() {
            if self.in_flight.len() >= FIRST_WINDOW + WINDOW_PER_RELAY * self.relays.len() {
                return;
            }
            let Some(name) = self.queue.pop_front() else { return };
            let Some(member) = live(&name).filter(|_| self.tries.contains_key(&name)) else {
                continue;
            };
            let Some(hop) = self.first_hop(member) else {
                self.queue.push_back(name);
                continue;
            };
            let (ticket, leaver) = (self.ticket, self.cluster.name());
            let notice = Notice { ticket, leaver, via: hop.name(), to: &name, claim };
            notices::send(shared, hop.address(), &Packet::Notice(notice));
            self.in_flight.push_back((name, now + RETRY + 2 * self.round_trip));
        }
    }

    fn first_hop(&mut self, member: Arc<Member>) -> Option<Arc<Member>> {
        let tries = self.tries.get_mut(member.name())?;
        *tries += 1;
        if self.direct.len() < MAX_DIRECT {
            self.direct.insert(member.name().into());
        }
        if *tries >= OVERDUE && self.direct.contains(member.name()) {
            self.cluster.node.shared.traffic.routes.doubt(&member);
        }
        // Every second try takes a relay, in case only the direct link is broken.
        let is_direct = self.direct.contains(member.name())
            || !self.cluster.node.shared.traffic.packets.has_connections();
        if is_direct && (*tries % 2 == 1 || self.relays.is_empty()) {
            return Some(member);
        }
        let relay = self.relays.pop_front()?;
        self.relays.push_back(Arc::clone(&relay));
        Some(relay)
    }
}

pub(super) fn can_confirm(cluster: &Cluster, member: &Member) -> bool {
    member.versions().dialect().min(cluster.local().versions().dialect()) >= Some(DIALECT)
}

/// Returns the longest typical round trip to these members, up to the longest supported one.
pub(super) fn round_trip(members: &[Arc<Member>]) -> Duration {
    let measured = members.iter().filter_map(|it| it.round_trips.measured());
    measured.max().unwrap_or_default().min(Duration::from_secs(1))
}

/// Returns the gossip message with this node's present state.
pub(super) async fn own_claim(cluster: &Cluster) -> Vec<u8> {
    let encode = |node: &Node| {
        let (local, mut claim) = (node.local(), Vec::new());
        let (incarnation, node) = (local.incarnation, local.name());
        let message = if local.state == State::Left {
            Message::Dead(Dead { incarnation, node, from: node })
        } else {
            let (address, meta, versions) =
                (local.address(), local.profile.meta(), local.versions());
            Message::Alive(Alive { incarnation, node, address, meta, versions })
        };
        message.encode(&mut claim);
        claim
    };
    cluster.node.read_node(encode).await.unwrap_or_default()
}
