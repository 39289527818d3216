//! Runs a protocol that has a say in membership, next to the node.

use std::net::SocketAddr;
use std::sync::Arc;

use mingle_proto::{Command as Order, Event, Input, Instant, Node};
use mingle_wire::native::Forget;
use tokio::sync::oneshot;

use super::replies::Waiting;
use super::{Driver, Reply};
use crate::stats::Stats;

/// A protocol on top of membership that reads the node and makes requests to it, unlike those behind
/// [`Hooks`](super::Hooks). The driver calls it on its own task, so it must not block.
pub(crate) trait Extension: Send + Sync {
    /// Takes the messages that a recording must not contain. Returns the packet with zeros in their
    /// place, or `None` if it has no such message.
    fn take_secrets(&self, node: &Node, from: SocketAddr, body: &[u8]) -> Option<Vec<u8>>;

    /// Receives an event of the node, before subscribers get it.
    fn on_event(&self, node: &Node, event: &Event);

    /// Notes that this node leaves, or removes another member.
    fn on_departure(&self, node: &Node, departure: Departure<'_>);

    /// Returns `true` once the node may say goodbye after [`Departure::Own`].
    fn may_leave(&self) -> bool;

    /// Returns `true` if a member has announced in this protocol that it leaves.
    fn is_leaving(&self, name: &str) -> bool;

    /// Returns the state for a push/pull. A state of the application takes precedence.
    fn state(&self, node: &Node) -> Option<Vec<u8>>;

    /// Returns the latest time for the next [`Self::advance`].
    fn poll_timeout(&self) -> Option<Instant>;

    /// Does what is due. The driver then carries out all requests, and calls [`Self::flush`].
    fn advance(&self, node: &Node);

    fn poll_request(&self, node: &Node) -> Option<Request>;

    /// Sends the pending packets, and wakes the protocol's own subscribers.
    fn flush(&self);

    fn add_to(&self, stats: &mut Stats);
}

pub(crate) enum Departure<'a> {
    Own,
    Forced(&'a str),
    Forgotten(&'a Forget<'a>),
}

/// A request of an [`Extension`] to the driver.
pub(crate) enum Request {
    Publish(Box<Event>),
    Forget(Box<str>),
    ForceLeave(Box<str>),
    /// A payload of the application takes precedence.
    SetAckPayload(Vec<u8>),
}

impl Driver {
    /// Leaves as soon as the extension has informed its peers.
    pub(super) fn leave(&mut self, reply: Reply<Vec<Arc<str>>>) {
        self.goodbyes.push(reply);
        self.extension.on_departure(&self.node, Departure::Own);
        if !self.extension.may_leave() {
            // Those peers show this node as leaving in the meantime, and so should mingle nodes.
            self.submit(Waiting::Done(no_caller()), |request| Order::AnnounceLeaving { request });
        }
        self.serve_extension();
    }

    pub(super) fn serve_extension(&mut self) {
        self.extension.advance(&self.node);
        while let Some(request) = self.extension.poll_request(&self.node) {
            match request {
                Request::Publish(event) => self.on_event(*event),
                Request::Forget(name) => self.forget(&name, no_caller()),
                Request::ForceLeave(name) => {
                    let order = |request| Order::ForceLeave { request, name: &name };
                    self.submit(Waiting::Done(no_caller()), order);
                }
                Request::SetAckPayload(_) if self.has_ack_payload => {}
                Request::SetAckPayload(payload) => {
                    self.handle(self.clock.now(), Input::Command(Order::SetAckPayload(&payload)));
                }
            }
        }
        self.extension.flush();
        if !self.goodbyes.is_empty() && self.extension.may_leave() {
            for reply in std::mem::take(&mut self.goodbyes) {
                self.submit(Waiting::Leave(reply), |request| Order::Leave { request });
            }
        }
    }
}

/// Returns a channel that discards its result.
fn no_caller<T>() -> Reply<T> {
    oneshot::channel().0
}
