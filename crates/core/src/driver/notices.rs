//! Confirms and relays the notices of members that depart.

use std::net::SocketAddr;
use std::sync::Arc;

use mingle_proto::{Command, Input};
use mingle_wire::State;
use mingle_wire::messaging::Note;
use serde::{Deserialize, Serialize};

use super::Driver;
use crate::shared::Shared;

pub(super) const NAME: &str = "mingle/notes/departure";

#[derive(Serialize, Deserialize)]
pub(crate) enum Packet<'a> {
    Notice(#[serde(borrow)] Notice<'a>),
    Confirmation { leaver: &'a str, confirmation: Confirmation },
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Notice<'a> {
    pub(crate) ticket: u64,
    pub(crate) leaver: &'a str,
    /// The recipient of this packet, which is a relay unless it equals `to`.
    pub(crate) via: &'a str,
    pub(crate) to: &'a str,
    /// The gossip message with the leaver's state; empty if it only asks whether the recipient stays.
    pub(crate) claim: &'a [u8],
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Confirmation {
    pub(crate) ticket: u64,
    pub(crate) member: Arc<str>,
    /// `true` if the member knows the leaver, and has not begun to leave itself.
    pub(crate) stays: bool,
}

pub(crate) fn send(shared: &Shared, to: SocketAddr, packet: &Packet<'_>) {
    let bytes = postcard::to_vec(packet).expect("names and bytes can be encoded");
    let note = Note::new(&shared.published.name, NAME, 0, &bytes);
    // This fails only after the node has stopped.
    let _ = shared.traffic.send_routed(to, |out| note.encode(out));
}

impl Driver {
    pub(super) fn on_departure_note(&mut self, from: SocketAddr, sender: &str, message: &[u8]) {
        let Ok(packet) = postcard::from_bytes::<Packet<'_>>(message) else { return };
        let shared = Arc::clone(&self.shared);
        let own = shared.published.name.as_str();
        let address = |name: &str| shared.published.timeline.member(name).map(|it| it.address());
        // Only packets that come straight from their authors are relayed, so none can circle.
        let (to, packet) = match packet {
            Packet::Notice(notice) if notice.to == own => {
                let Some(confirmation) = self.confirm(from, notice) else { return };
                let leaver = notice.leaver;
                (address(sender).or(Some(from)), Packet::Confirmation { leaver, confirmation })
            }
            Packet::Notice(notice) if notice.via == own && notice.leaver == sender => {
                (address(notice.to), Packet::Notice(Notice { via: notice.to, ..notice }))
            }
            Packet::Confirmation { leaver, confirmation } if leaver == own => {
                return self.hooks.on_departure_confirmed(confirmation);
            }
            Packet::Confirmation { leaver, confirmation }
                if *confirmation.member == *sender && sender != own =>
            {
                (address(leaver), Packet::Confirmation { leaver, confirmation })
            }
            Packet::Notice(_) | Packet::Confirmation { .. } => return,
        };
        if let Some(to) = to {
            send(&shared, to, &packet);
        }
    }

    /// Applies the claim of a notice. Returns `None` if the view does not follow it.
    fn confirm(&mut self, from: SocketAddr, notice: Notice<'_>) -> Option<Confirmation> {
        let Notice { ticket, leaver, to, claim, .. } = notice;
        // A stranger gets no work from this node, and its claim could merge two clusters.
        let is_known = self.node.member(leaver).is_some();
        if is_known && !claim.is_empty() {
            self.handle(self.clock.now(), Input::Command(Command::ApplyNotice { from, claim }));
            let member = self.shared.published.timeline.member(leaver);
            let is_goodbye = mingle_wire::memberlist::claimed(claim) != Some(State::Alive);
            if member.is_some_and(|it| it.state.is_live() && (is_goodbye || !it.is_leaving())) {
                return None;
            }
        }
        let stays = is_known
            && self.hooks.on_departure(leaver)
            && !self.shared.published.local().is_leaving();
        Some(Confirmation { ticket, member: to.into(), stays })
    }
}
