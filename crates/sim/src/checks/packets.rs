//! Packets and stream messages fit into their size limit and can be decoded. Receivers drop all
//! others, and the claims in them are lost.

use mingle_wire::native::{Doubt, Native, Spread, UrgentClaim};
use mingle_wire::{Message, Opinion, StreamMessage, Suspect, memberlist};

use super::results::{Checker, Results};
use crate::observers::Sent;

/// The maximum length of a message that a node writes to a stream.
const MAX_STREAM_MESSAGE: usize = mingle_wire::MAX_FRAME;

/// Checks the size of a packet.
pub(super) fn sent(results: &mut Results, packet: &Sent<'_>) {
    let (length, room) = (packet.body.len(), packet.room);
    results.check(Checker::Packets, length > 0 && length <= room, || {
        format!("the node sent {length} bytes to {}; expected between 1 and {room}", packet.to)
    });
}

/// Checks the size of a stream message, and decodes it.
pub(super) fn sent_message<'b>(results: &mut Results, body: &'b [u8]) -> Option<StreamMessage<'b>> {
    let read = memberlist::decode_stream(body);
    let whole = body.len() <= MAX_STREAM_MESSAGE && read.is_ok();
    results.check(Checker::Packets, whole, || {
        let (length, error) = (body.len(), read.err());
        format!("the node wrote an invalid stream message: {length} bytes, error {error:?}")
    });
    read.ok()
}

/// Checks that all messages of a packet can be decoded.
pub(super) fn read(results: &mut Results, packet: &Sent<'_>) {
    for message in memberlist::messages(packet.body) {
        match message {
            Ok(_) => results.check(Checker::Packets, true, String::new),
            Err(why) => unreadable(results, packet, why),
        }
    }
}

/// Checks a packet in the format that only mingle nodes use.
pub(super) fn read_native(results: &mut Results, packet: &Sent<'_>) {
    match Native::decode(packet.body).map(drop).or_else(|_| Opinion::decode(packet.body).map(drop))
    {
        Ok(()) => results.check(Checker::Packets, true, String::new),
        Err(why) => unreadable(results, packet, why),
    }
}

/// Returns the claim in a packet that only mingle nodes understand.
pub(super) fn claim_in(body: &[u8]) -> Option<Message<'_>> {
    match Native::decode(body).ok()? {
        Native::Doubt(Doubt { incarnation, node, from, .. }) => {
            Some(Message::Suspect(Suspect { incarnation, node, from }))
        }
        Native::Spread(Spread { payload, .. }) => {
            memberlist::decode_message(UrgentClaim::of_broadcast(payload)?.claim).ok()
        }
        _ => None,
    }
}

/// Returns whether a packet has a verdict with the evidence that the member's port is closed.
pub(super) fn has_closed_port(body: &[u8]) -> bool {
    let Ok(Native::Spread(Spread { payload, .. })) = Native::decode(body) else { return false };
    UrgentClaim::of_broadcast(payload).is_some_and(|urgent| urgent.port_closed)
}

/// Reports a packet with a message that cannot be decoded.
pub(super) fn unreadable(results: &mut Results, packet: &Sent<'_>, why: mingle_wire::DecodeError) {
    results.check(Checker::Packets, false, || {
        format!("the node sent a packet to {} that cannot be decoded: {}", packet.to, why.as_str())
    });
}
