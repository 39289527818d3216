//! Events and queries, as an application gets them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_wire::Address;

use crate::message::{EventMessage, Relay, Response};
use crate::snapshot::Clocks;

/// Something for the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Heard {
    /// Store these times for the next run before you act on what follows.
    Clocks(Clocks),
    /// An event of any member.
    Event(Arc<UserEvent>),
    /// A query of an agent whose filters select this node. It has been acknowledged.
    Query(Query),
    /// About so many events have passed that no member has any longer.
    Missed(u64),
}

/// A named event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UserEvent {
    /// The name. Peers choose it, so escape it before you show it.
    pub name: String,
    /// The Lamport time.
    pub time: u64,
    /// The content.
    pub payload: Vec<u8>,
    /// The name of the sender; `None` if the event came through a Serf agent, which does not say that.
    pub from: Option<Arc<str>>,
    /// `true` if a later event with the same name may replace it.
    pub may_coalesce: bool,
    /// `true` if Serf's gossip carries it.
    pub is_gossiped: bool,
}

impl UserEvent {
    /// Creates an event that has not been sent.
    pub fn new(name: impl Into<String>, payload: impl Into<Vec<u8>>) -> Self {
        Self { name: name.into(), payload: payload.into(), ..Self::default() }
    }

    /// Returns the event of a mingle node as Serf's gossip has it.
    pub(crate) fn message(&self) -> EventMessage<'_> {
        let (name, payload) = (self.name.as_bytes(), &self.payload[..]);
        EventMessage {
            time: self.time,
            name,
            payload,
            may_coalesce: self.may_coalesce,
            is_marked: true,
        }
    }
}

/// An event or a query is too long for Serf agents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooLong {
    /// The bytes of the encoded message.
    pub length: usize,
    /// The most that agents take.
    pub limit: usize,
}

impl TooLong {
    pub(crate) const fn check(length: usize, limit: usize) -> Result<(), Self> {
        if length <= limit { Ok(()) } else { Err(Self { length, limit }) }
    }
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
