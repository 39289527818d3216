//! Removes ephemeral members from the view after their grace period, and keeps dialling the last few.
//!
//! An expired member may only be partitioned, so nothing here is sent to other members.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use mingle_proto::{Change, Command as Order, Event, Input, Instant, Member, Node, Recipient};
use mingle_wire::{Incarnation, State, memberlist};

use super::Driver;
use crate::host::Clock;
use crate::meta::grace_period;
use crate::stats::{Stats, Tally};
use crate::transport::directory;

/// The most expired members to redial. One response heals a partition, so a few are enough.
const MAX_REDIALLED: usize = 32;
/// The number of tombstones for ephemeral members in a small cluster.
const MIN_TOMBSTONES: usize = 1024;
/// The time for which `mingle-services` keeps the instances of members that an isolated node has lost.
const FAIL_OPEN: Duration = Duration::from_secs(300);

/// The ephemeral members that are dead or have left.
#[derive(Default)]
pub(super) struct Ephemerals {
    /// The time at which each member is removed from the view.
    deadlines: BTreeMap<Arc<str>, Instant>,
    by_deadline: BTreeSet<(Instant, Arc<str>)>,
    /// The latest time of removal for each member that died while the node was isolated.
    reprieves: BTreeMap<Arc<str>, Instant>,
    /// The members that the node has removed since the last call of [`Driver::expire_members`].
    reaped: Vec<Member>,
    /// The members whose tombstones the node holds, oldest first.
    buried: VecDeque<(Box<str>, Incarnation)>,
    /// The members that the node still dials, oldest first.
    redialled: VecDeque<Member>,
}

impl Ephemerals {
    pub(super) fn on_event(&mut self, event: &Event, node: &Node, clock: &Clock) {
        let Event::Member { change, member, .. } = event else { return };
        let previous = self.cancel(member.name());
        let reprieve = self.reprieves.remove(member.name());
        if member.state.is_live() {
            return;
        }
        let Some(grace) = grace_period(member.meta()) else { return };
        if *change == Change::Reaped {
            return self.reaped.push(member.clone());
        }
        let name = Arc::<str>::from(member.name());
        // Removing a member removes its services, which an isolated node must keep. The census goes
        // by downtime, so the member stops counting after its grace period in any case.
        let may_fail_open =
            member.state == State::Dead && node.is_isolated() && node.member_count() > 2;
        if may_fail_open {
            let end = reprieve.unwrap_or_else(|| clock.now() + FAIL_OPEN);
            self.reprieves.insert(Arc::clone(&name), end);
        }
        self.schedule(name, previous.unwrap_or_else(|| clock.now() + grace));
    }

    fn schedule(&mut self, name: Arc<str>, deadline: Instant) {
        self.deadlines.insert(Arc::clone(&name), deadline);
        self.by_deadline.insert((deadline, name));
    }

    fn cancel(&mut self, name: &str) -> Option<Instant> {
        let (name, deadline) = self.deadlines.remove_entry(name)?;
        self.by_deadline.remove(&(deadline, name));
        Some(deadline)
    }

    pub(super) fn add_to(&self, stats: &mut Stats, node: &Node) {
        let members = self.deadlines.keys().filter_map(|name| node.member(name));
        let dead = members.filter(|member| member.state == State::Dead).count();
        let help = "Failed members that are ephemeral, and will expire by themselves.";
        stats.gauge("missing_ephemeral", help, u64::try_from(dead).unwrap_or(u64::MAX));
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.by_deadline.first().map(|(deadline, _)| *deadline)
    }
}

impl Driver {
    pub(super) fn expire_members(&mut self) {
        while let Some((deadline, name)) = self.ephemerals.by_deadline.first()
            && (*deadline <= self.clock.now() || self.is_table_crowded())
        {
            let name = Arc::clone(name);
            self.ephemerals.cancel(&name);
            let now = self.clock.now();
            let has_reprieve = self.ephemerals.reprieves.get(&name).is_some_and(|&end| now < end);
            if has_reprieve && self.node.is_isolated() && !self.is_table_crowded() {
                self.ephemerals.schedule(name, now + self.node.config().probe_interval);
            } else {
                self.order(Order::Expire { name: &name });
            }
        }
        for member in std::mem::take(&mut self.ephemerals.reaped) {
            self.limit_tombstones(&member);
            if member.state == State::Dead {
                self.redial(member);
            }
        }
    }

    /// Returns `true` well before the node would evict its oldest dead member, which may be permanent.
    /// An ephemeral member that goes early still counts as absent until its grace period ends.
    fn is_table_crowded(&self) -> bool {
        let gone = self.node.member_count().saturating_sub(self.node.live_count());
        gone > self.node.config().max_gone as usize / 2
    }

    /// Keeps ephemeral members to at most a tenth of the tombstones, so that they evict no permanent member's.
    fn limit_tombstones(&mut self, member: &Member) {
        // Old gossip circulates for longer in a larger cluster.
        let wanted = self.node.live_count().max(MIN_TOMBSTONES);
        let limit = wanted.min((self.node.config().max_tombstones as usize).div_ceil(10));
        self.ephemerals.buried.push_back((member.name().into(), member.incarnation));
        while self.ephemerals.buried.len() > limit
            && let Some((name, incarnation)) = self.ephemerals.buried.pop_front()
        {
            self.shared.traffic.tallies.count(Tally::EphemeralTombstonesDropped);
            self.order(Order::DropTombstone { name: &name, incarnation });
        }
    }

    fn redial(&mut self, member: Member) {
        let address = member.address().socket_addr();
        // A live member has taken over this address, so keep the slot for one that may be partitioned.
        if self.node.persistent_stream_address(Recipient::Address(address)).is_some() {
            return;
        }
        let redialled = &mut self.ephemerals.redialled;
        let predecessor = redialled.iter().position(|other| other.address() == member.address());
        let replaced = predecessor.or((redialled.len() >= MAX_REDIALLED).then_some(0));
        if let Some(replaced) = replaced.and_then(|position| redialled.remove(position)) {
            self.shared.traffic.tallies.count(Tally::RedialsDropped);
            self.stop_redialling(&replaced);
        }
        if let Some(directory) = &self.shared.lifetime.lookup.directory {
            let url = memberlist::tags::decode(member.meta()).remove(directory::TAG);
            directory.learn(address, member.name(), url.as_deref(), false);
        }
        self.order(Order::Remember { name: member.name(), address });
        self.ephemerals.redialled.push_back(member);
    }

    fn stop_redialling(&mut self, member: &Member) {
        let address = member.address().socket_addr();
        if !self.reported.seeds.iter().any(|seed| seed.contains(&address)) {
            self.order(Order::RemoveSeed { address });
        }
        if let Some(directory) = &self.shared.lifetime.lookup.directory
            && self.node.member(member.name()).is_none()
        {
            directory.forget(address, member.name());
        }
    }

    pub(super) fn order(&mut self, order: Order<'_>) {
        self.handle(self.clock.now(), Input::Command(order));
    }
}
