//! Runs other membership implementations in our worlds, with the same hosts, network, clocks and
//! faults.
//!
//! A [`Guest`] is one node of such an implementation, as a state machine. Experiments that accept
//! [contestants] compare a cluster of guests with clusters of our nodes.
//!
//! [contestants]: crate::experiments::Contestant

use std::fmt;
use std::net::SocketAddr;

use mingle_proto::{Change, Instant};
use mingle_wire::State;

/// One node. It takes packets and timeouts as input, and returns its outputs as data.
///
/// A guest must not read a clock or use randomness of its own, so that a seed reproduces the same
/// world. Guests exchange packets but have no streams.
pub trait Guest: fmt::Debug {
    /// Handles a packet.
    fn receive(&mut self, now: Instant, from: SocketAddr, body: &[u8]);

    /// Handles the first timer that is due at `now`, and only that one. The simulator calls this
    /// again for each further timer.
    fn wake(&mut self, now: Instant);

    /// Returns when to call [`Guest::wake`] next.
    fn poll_timeout(&self) -> Option<Instant>;

    /// Returns the next pending output, or `None` when all have been returned. For a packet,
    /// replaces the contents of `body` with the bytes to send.
    fn poll_output(&mut self, body: &mut Vec<u8>) -> Option<Output>;

    /// Returns the state of every other member that this node knows, each once.
    fn members(&self) -> Vec<(SocketAddr, State)>;
}

/// An output of a guest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a packet.
    Packet {
        /// The destination.
        to: SocketAddr,
    },
    /// The guest's view of a member changed. Our nodes report the same as an event.
    Change {
        /// The address of the member.
        member: SocketAddr,
        /// The kind of change.
        change: Change,
    },
}

/// The parameters with which a guest starts.
#[derive(Clone, Copy, Debug)]
pub struct Arrival<'a> {
    /// The time of the start.
    pub now: Instant,
    /// The address on which the guest receives packets.
    pub address: SocketAddr,
    /// The seed for all randomness of the guest.
    pub seed: u64,
    /// The number of members in the cluster, itself included, for settings that depend on it.
    pub size: u32,
    /// The members that the guest already knows, as if it had run with them for a long time. It
    /// must not gossip about them as new. Its periodic timers start at a random phase.
    pub known: &'a [SocketAddr],
    /// The addresses that the guest joins.
    pub seeds: &'a [SocketAddr],
}

/// A membership implementation whose nodes can run as guests.
#[derive(Clone, Copy, Debug)]
pub struct Implementation {
    /// The name shown in results.
    pub name: &'static str,
    /// Starts a node.
    pub start: fn(&Arrival<'_>) -> Box<dyn Guest>,
}
