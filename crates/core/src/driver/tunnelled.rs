//! The packets that a stream may carry when the link to a member loses them.
//!
//! Probes are not among them. They must keep failing, so that the fault is reported.

use std::net::SocketAddr;

use mingle_proto::Input;
use mingle_wire::messaging::Note;
use mingle_wire::native::{Native, Replicated};

use super::{Driver, notices};

pub(super) fn is_broadcast(body: &[u8]) -> bool {
    body.first() == Some(&mingle_wire::SECOND_DIALECT)
        && matches!(
            Native::decode(body),
            Ok(Native::Spread(_) | Native::Taken { .. } | Native::Through { .. })
        )
}

impl Driver {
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
