//! Learns of members that are not in the view, and removes them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use mingle_proto::Command as Order;
use mingle_proto::Instant;
use mingle_wire::State;
use mingle_wire::native::Forget;

use super::extension::Departure;
use super::replies::Waiting;
use super::{Driver, Reply};
use crate::disk::state::SaveReply;
use crate::history::roll::{Class, Entry};
use crate::shared::Lifetime;
use crate::user_messages::BroadcastReceipt;

impl Driver {
    pub(super) fn enrol(&mut self, entries: &[(Arc<str>, Entry)]) {
        for (name, entry) in entries {
            // A node that was partitioned during a departure has declared the member dead instead.
            if entry.has_left && self.node.member(name).is_some_and(|it| it.state == State::Dead) {
                self.order(Order::RecallDeparture { name, incarnation: entry.incarnation });
            }
            self.enrol_one(name, *entry);
        }
    }

    fn enrol_one(&self, name: &str, entry: Entry) {
        if self.shared.published.timeline.enrol(name, entry)
            && let Some(state_saver) = &self.state_saver
        {
            state_saver.save_soon();
        }
    }

    /// Restores the tombstones of departed members, because a machine that was suspended still lists them as alive.
    pub(super) fn recall_departures(&mut self) {
        for (name, entry) in self.shared.published.timeline.everybody().1 {
            if entry.class() == Class::Departed {
                self.order(Order::RecallDeparture { name: &name, incarnation: entry.incarnation });
            }
        }
    }

    pub(super) fn save_members(&self, reply: SaveReply) {
        match &self.state_saver {
            Some(state_saver) => state_saver.save_now(reply),
            None => drop(reply.send(Ok(()))),
        }
    }

    pub(super) fn forget(&mut self, name: &str, reply: Reply<BroadcastReceipt>) {
        let waiting = Waiting::Broadcast(reply);
        let Some(Entry { address, incarnation, .. }) = self.shared.published.timeline.absent(name)
        else {
            return self.submit(waiting, |request| Order::Forget { request, name });
        };
        // The node does not know this member, so it only passes the request on.
        let forget = Forget::new(name, incarnation, address);
        let payload = &forget.to_broadcast();
        self.submit(waiting, |request| Order::Broadcast { request, payload });
        self.on_forgotten(&self.shared.published.name.clone(), &forget);
    }

    /// Removes a forgotten member from the places that the node does not know.
    pub(super) fn on_forgotten(&mut self, origin: &str, forget: &Forget<'_>) {
        let known = self.shared.published.timeline.absent(forget.node);
        let incarnation =
            known.map_or(forget.incarnation, |it| it.incarnation.max(forget.incarnation));
        let (entry, grace) =
            (Entry::new(forget.address, incarnation), known.and_then(|it| it.grace));
        self.enrol_one(forget.node, Entry { has_left: true, grace, ..entry });
        if origin == self.shared.published.name {
            self.extension.on_departure(&self.node, Departure::Forgotten(forget));
        }
    }

    /// Returns `true` until the node has joined, or has failed once with each seed and remembered member.
    /// The time limit covers sources that never report a result, such as an empty registry.
    pub(super) fn contacts_seeds(&self) -> bool {
        let Lifetime { joined, seeds, .. } = &self.shared.lifetime;
        let is_new = self.clock.now().since(Instant::ORIGIN) < self.node.config().tcp_timeout;
        if joined.is_set() || !is_new {
            return false;
        }
        let resolved = self.reported.seeds.iter().filter(|addresses| !addresses.is_empty()).count();
        let mut sought = self.node.missing_seeds().chain(self.remembered.iter().copied());
        seeds.awaits_registry()
            || resolved + seeds.unresolved().len() < seeds.texts().0.len()
            || sought.any(|address| !self.reported.unreachable.contains(&address))
    }

    /// Returns `true` if the node has met no member, and [misses its seeds](Self::misses_seeds).
    pub(super) fn awaits_seeds(&self) -> bool {
        self.node.member_count() <= 1 && self.misses_seeds()
    }

    /// Returns `true` if the node has found no member that it looks for, and has a seed that is no known member.
    pub(super) fn misses_seeds(&self) -> bool {
        if self.shared.lifetime.joined.is_set() {
            return false;
        }
        let mut strangers: BTreeSet<SocketAddr> = self.node.missing_seeds().collect();
        for (_, entry) in self.shared.published.timeline.everybody().1 {
            // Only a member that still counts keeps commands from succeeding on this node alone.
            if entry.counts() {
                strangers.remove(&entry.address);
            }
        }
        let resolved = self.reported.seeds.iter().filter(|addresses| !addresses.is_empty()).count();
        resolved < self.shared.lifetime.seeds.texts().0.len() || !strangers.is_empty()
    }
}
