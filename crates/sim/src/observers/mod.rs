//! The interface for observing a run, and the observers that measure and record it.

pub(crate) mod ledger;
pub(crate) mod measure;
pub(crate) mod story;
pub(crate) mod tape;

use std::net::SocketAddr;

use mingle_proto::{Command, Event, ExchangeId, Input, Instant, Node, RequestId};

use crate::scenario::Fault;

/// The way in which a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// The process crashed. Its machine is still up and refuses streams.
    ProcessCrashed,
    /// The machine crashed and is silent.
    MachineCrashed,
    /// The node left.
    Left,
}

/// A packet that a node sends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent<'a> {
    pub(crate) host: u32,
    pub(crate) to: SocketAddr,
    pub(crate) room: usize,
    /// Number of times that the node sends each claim, as of this packet.
    pub(crate) transmits: u32,
    pub(crate) body: &'a [u8],
}

/// A step of a node in an exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// The node dials and sends the first message.
    Dial,
    /// The node answers.
    Reply,
    /// The node closes the exchange.
    Close,
}

/// An observer of a run. `now` is simulated time, and `shown` is the reading of the host's own
/// clock.
#[expect(unused_variables, reason = "observers implement only the methods that they need")]
pub(crate) trait Observer {
    /// A process has started.
    fn started(&mut self, now: Instant, host: u32, shown: Instant, node: &Node) {}

    /// A process has ended.
    fn stopped(&mut self, now: Instant, host: u32, how: Stop) {}

    /// A fault begins.
    fn fault(&mut self, now: Instant, fault: &Fault) {}

    /// All faults have ended.
    fn calm(&mut self, now: Instant) {}

    /// A node receives a command.
    fn asked(&mut self, now: Instant, host: u32, request: RequestId, what: &Command<'_>) {}

    /// A node is about to handle an input.
    fn before(&mut self, now: Instant, host: u32, input: &Input<'_>) {}

    /// A node sends a packet.
    fn sent(&mut self, now: Instant, packet: Sent<'_>) {}

    /// A node sends a message on a stream.
    fn sent_message(&mut self, now: Instant, host: u32, to: SocketAddr, body: &[u8]) {}

    /// The packet or message that a node has just sent to this address is lost.
    fn lost(&mut self, now: Instant, host: u32, to: SocketAddr) {}

    /// A node dials, answers or closes an exchange.
    fn exchange(&mut self, now: Instant, host: u32, exchange: ExchangeId, turn: Turn) {}

    /// A node reports an event.
    fn event(&mut self, now: Instant, host: u32, shown: Instant, event: &Event) {}

    /// A node has handled an input, and all outputs have been performed.
    fn handled(&mut self, now: Instant, host: u32, shown: Instant, node: &Node) {}

    /// A packet or message was corrupted on the way and not rejected.
    fn corruption_accepted(&mut self, now: Instant, host: u32, to: SocketAddr) {}
}
