//! The packets that a stream may carry when the link to a member loses them.
//!
//! Probes are not among them. They must keep failing, so that the fault is reported.

use std::net::SocketAddr;

use mingle_proto::Input;
use mingle_wire::messaging::{Note, Publication};
use mingle_wire::native::{Native, Replicated, Spread, UrgentClaim};

use super::{Driver, notices};
use crate::shared::Shared;

fn is_broadcast(body: &[u8]) -> bool {
    body.first() == Some(&mingle_wire::SECOND_DIALECT)
        && matches!(
            Native::decode(body),
            Ok(Native::Spread(_) | Native::Taken { .. } | Native::Through { .. })
        )
}

/// Returns `true` for a repeated broadcast that nothing else would deliver, after its member has failed to
/// pass it on. Gossip also carries claims, and typed messages fall back to streams.
fn is_last_resort(spread: &Spread<'_>) -> bool {
    spread.part.first == spread.part.last
        && Publication::of_broadcast(spread.payload).is_none()
        && UrgentClaim::of_broadcast(spread.payload).is_none()
}

impl Driver {
    /// Gives a packet of the node a copy on a stream, if it needs one.
    pub(super) fn copy_to_tunnel(&mut self, to: SocketAddr, body: &[u8]) {
        if !is_broadcast(body) {
            return;
        }
        let Shared { published, traffic, .. } = &*self.shared;
        if let Ok(Native::Spread(spread)) = Native::decode(body) {
            // Tickets count up, and wrap around.
            let is_repeated = |newest: u32| newest.wrapping_sub(spread.ticket) < 1 << 31;
            if !self.newest_ticket.is_some_and(is_repeated) {
                self.newest_ticket = Some(spread.ticket);
            } else if is_last_resort(&spread)
                && let Some(member) = published.live_others().iter().find(|it| it.address() == to)
            {
                return traffic.routes.insist(member, body);
            }
        }
        traffic.routes.copy(to, body);
    }

    pub(super) fn on_tunnelled(&mut self, from: SocketAddr, body: &[u8]) {
        if let Some(packet) = Replicated::decode(body) {
            self.hooks.on_replica_packet(packet);
        } else if let Some(note) = Note::decode(body) {
            if note.name == notices::NAME {
                self.on_departure_note(from, note.sender, note.message);
            } else {
                self.hooks.on_note(note);
            }
        } else if is_broadcast(body) {
            let now = self.clock.now();
            self.handle(now, Input::Packet { from, received: now, body });
        }
    }
}
