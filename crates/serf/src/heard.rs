//! The events and queries of Serf agents, as an application gets them.

use std::net::SocketAddr;
use std::time::Duration;

use mingle_wire::Address;

use crate::keys::KeyRequest;
use crate::message::{Relay, Response};

/// Something that a Serf agent has sent to all members.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Heard {
    /// The result of `serf event`.
    Event(UserEvent),
    /// The result of `serf query`, if its filters select this node. It has been acknowledged.
    Query(Query),
    /// The result of `serf keys`. The payload of the query is empty.
    Keys(Query, KeyRequest),
}

/// A named event. Serf does not say which agent has sent it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserEvent {
    /// The name. Peers choose it, so escape it before you show it.
    pub name: String,
    /// The Lamport time.
    pub time: u64,
    /// The content.
    pub payload: Vec<u8>,
}

/// A named question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// The name. Peers choose it, so escape it before you show it.
    pub name: String,
    /// The Lamport time.
    pub time: u64,
    /// The content.
    pub payload: Vec<u8>,
    /// The name of the agent that asks.
    pub from: String,
    /// The time for which it waits.
    pub timeout: Duration,
    pub(crate) id: u32,
    pub(crate) respond_to: Address,
    /// The members that also pass the answer on.
    pub(crate) relays: Vec<SocketAddr>,
    /// The name of this node.
    pub(crate) local: String,
}

/// A user message that the driver must send.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Packets {
    /// The recipients. Each receives the message in a separate packet.
    pub to: Vec<SocketAddr>,
    /// The encoded message.
    pub payload: Vec<u8>,
}

/// The most bytes in a response: the default of Serf's `QueryResponseSizeLimit`.
const MAX_RESPONSE: usize = 1024;

impl Query {
    /// Returns the most bytes in an answer, which are about 950.
    #[must_use]
    pub fn room(&self) -> usize {
        // The length of a long payload takes two bytes more.
        MAX_RESPONSE - self.response(Some(&[])).len() - 2
    }

    /// Returns the messages with an answer, or `None` if it is longer than [`Query::room`].
    #[must_use]
    pub fn answer(&self, payload: &[u8]) -> Option<Vec<Packets>> {
        (payload.len() <= self.room()).then(|| self.packets(Some(payload)))
    }

    /// Returns the messages with an answer, or without one those with an acknowledgement.
    pub(crate) fn packets(&self, answer: Option<&[u8]>) -> Vec<Packets> {
        let (to, response) = (self.respond_to, self.response(answer));
        let relayed = (!self.relays.is_empty()).then(|| {
            let payload = Relay { to, name: &self.from, response: &response }.encode();
            Packets { to: self.relays.clone(), payload }
        });
        [Packets { to: vec![to.socket_addr()], payload: response }]
            .into_iter()
            .chain(relayed)
            .collect()
    }

    fn response(&self, answer: Option<&[u8]>) -> Vec<u8> {
        Response { time: self.time, id: self.id, from: &self.local, answer }.encode()
    }
}
