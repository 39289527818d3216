//! Learns of members that are not in the view, and removes them.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use mingle_proto::Command as Order;
use mingle_wire::native::Forget;

use super::extension::Departure;
use super::replies::Waiting;
use super::{Driver, Reply};
use crate::history::roll::Entry;
use crate::user_messages::BroadcastReceipt;

impl Driver {
    pub(super) fn enrol(&self, entries: &[(Arc<str>, Entry)]) {
        for (name, entry) in entries {
            if self.shared.published.timeline.enrol(name, *entry)
                && let Some(state_saver) = &self.state_saver
            {
                state_saver.save_soon();
            }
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
        self.enrol(&[(
            forget.node.into(),
            Entry { address: forget.address, incarnation, has_left: true },
        )]);
        if origin == self.shared.published.name {
            self.extension.on_departure(&self.node, Departure::Forgotten(forget));
        }
    }

    /// Returns `true` if the node has met no member, and has a seed that is no known member.
    pub(super) fn awaits_seeds(&self) -> bool {
        if self.shared.lifetime.joined.is_set() || self.node.member_count() > 1 {
            return false;
        }
        let mut strangers: BTreeSet<SocketAddr> = self.node.missing_seeds().collect();
        for (_, entry) in self.shared.published.timeline.everybody().1 {
            strangers.remove(&entry.address);
        }
        let resolved = self.reported.seeds.iter().filter(|addresses| !addresses.is_empty()).count();
        resolved < self.shared.lifetime.seeds.texts().0.len() || !strangers.is_empty()
    }
}
