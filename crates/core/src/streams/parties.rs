//! Decides who may be at the other end of a stream, if the transport checks names in certificates.
//!
//! The first message of each stream names its sender or its recipient, whatever feature uses the
//! stream. The peer's certificate must have that name. If the message has no name, the certificate
//! must be for the member at the peer's address.

use std::io;
use std::net::SocketAddr;

use mingle_wire::{Parties, PushPull, SeqNo, StreamMessage, memberlist};

use crate::shared::Published;
use crate::transport::PeerIdentity;
use crate::transport::names::{Standing, wrong_name};
use crate::transport::refusal::Explained;

/// Checks the first message that a dialer is about to send.
pub(super) fn check_recipient(
    identity: &PeerIdentity,
    peer: SocketAddr,
    message: &[u8],
) -> io::Result<()> {
    let name = match memberlist::decode_stream(message) {
        // Any node may receive a join. See `must_ask` and `check_responder`.
        Ok(StreamMessage::PushPull(_)) => return Ok(()),
        Ok(StreamMessage::Ping(ping)) => ping.node,
        _ => memberlist::parties(message).unwrap_or_default().recipient,
    };
    check(identity, peer, name)
}

/// Checks the first message that a listener has received.
pub(super) fn check_sender(
    identity: &PeerIdentity,
    peer: SocketAddr,
    message: &[u8],
    published: &Published,
) -> io::Result<()> {
    let name = match memberlist::decode_stream(message) {
        Ok(StreamMessage::PushPull(view)) => return check_view(identity, peer, &view, published),
        Ok(StreamMessage::Ping(ping)) => ping.source.node,
        _ => memberlist::parties(message).unwrap_or_default().sender,
    };
    check(identity, peer, name)
}

/// Checks the first message that a dialer has received. Only a view names its sender.
pub(super) fn check_responder(
    identity: &PeerIdentity,
    peer: SocketAddr,
    message: &[u8],
    published: &Published,
) -> io::Result<()> {
    match memberlist::decode_stream(message) {
        Ok(StreamMessage::PushPull(view)) => check_view(identity, peer, &view, published),
        _ => Ok(()),
    }
}

/// Every version of mingle lists itself first in a view, unless flap damping keeps it out.
fn check_view(
    identity: &PeerIdentity,
    peer: SocketAddr,
    view: &PushPull<'_>,
    published: &Published,
) -> io::Result<()> {
    let Some(Ok(first)) = view.records().next() else { return check(identity, peer, "") };
    let (name, address) = (first.alive.node, first.alive.address.socket_addr());
    // A machine that was renamed also has the certificate for its address, but lists itself there.
    let is_damped = || {
        address != peer
            && published.timeline.member(name).is_some_and(|known| known.address() == address)
            && check(identity, peer, "").is_ok()
    };
    if identity.is_for(name) || is_damped() { Ok(()) } else { Err(wrong_name(peer, name)) }
}

/// Checks the peer's name, or its address if the name is empty.
pub(super) fn check(identity: &PeerIdentity, peer: SocketAddr, name: &str) -> io::Result<()> {
    if !name.is_empty() {
        return if identity.is_for(name) { Ok(()) } else { Err(wrong_name(peer, name)) };
    }
    let no_member = || Explained::new(NO_MEMBER).into_error(io::ErrorKind::PermissionDenied);
    identity.check(peer)?.then_some(()).ok_or_else(no_member)
}

const NO_MEMBER: &str = "the peer's certificate is for no member at its address; let the peer join \
                         first, with its name as a DNS name in its certificate";

/// Returns `true` if the message is a view that the peer may only receive after it has told its name.
/// The view would show the members to a misnamed node, which would then gossip with them.
pub(super) fn must_ask(identity: &PeerIdentity, peer: SocketAddr, message: &[u8]) -> bool {
    matches!(memberlist::decode_stream(message), Ok(StreamMessage::PushPull(view))
        if view.join || identity.standing(peer) != Standing::Live)
}

/// Returns a message that asks a node for its name. Since mingle 0.2, a node responds to a message for
/// another recipient with its own name.
pub(super) fn question(sender: &str) -> Vec<u8> {
    let mut message = Vec::new();
    // No certificate can be for this recipient.
    Parties::new("?", sender).encode_strict(SeqNo(1), &[], &mut message);
    message
}

/// Returns the name in the response to a [`question`].
pub(super) fn name_in(response: &[u8]) -> Option<&str> {
    let Ok(StreamMessage::Ack(ack)) = memberlist::decode_stream(response) else { return None };
    str::from_utf8(ack.payload).ok().filter(|name| name.len() <= mingle_wire::MAX_NAME)
}

/// The error that a misnamed peer receives. Nodes recognise it by its text, so it must not change.
pub(super) const REJECTION: &str =
    "your certificate is not for your member name; issue one with that name as a DNS name";

/// Returns `true` if the peer has sent the [`REJECTION`].
pub(super) fn is_rejection(message: &[u8]) -> bool {
    message.ends_with(REJECTION.as_bytes())
        && memberlist::decode_stream(message) == Ok(StreamMessage::Error(REJECTION))
}
