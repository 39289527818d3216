//! The systems that are compared, one in each file.

pub(crate) mod chitchat;
pub(crate) mod foca;
pub(crate) mod kinship;
pub(crate) mod memberlist;
pub(crate) mod mingle;
pub(crate) mod raw;
#[cfg(feature = "full")]
pub(crate) mod transport;

use std::fmt::Debug;
use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::board::{Board, Key};
use crate::place::Place;

/// One node of a system. It reports to the board what the system tells its users.
pub(crate) trait System: Debug + Sized + Send + Sync + 'static {
    /// Describes the system.
    fn about() -> About;

    /// Binds a node's sockets and starts it without joining. `nodes` is the final size of the
    /// crowd.
    fn start(
        place: Place,
        nodes: usize,
        constants: Constants,
        board: Arc<Board>,
    ) -> impl Future<Output = Result<Self>> + Send;

    /// Joins node 0.
    fn join(&self) -> impl Future<Output = Result<()>> + Send;

    /// Ends the node at once, without a leave. Its sockets are closed when this returns.
    fn kill(&self) -> impl Future<Output = ()> + Send;

    /// Broadcasts a message, which begins with its key.
    fn broadcast(&self, key: Key, payload: Vec<u8>) -> impl Future<Output = Result<()>> + Send;

    /// Sends a message to node 1.
    fn send(&self, mode: Mode, payload: &Bytes) -> impl Future<Output = Result<()>> + Send;
}

/// The constants that the nodes use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Constants {
    /// The system's own defaults for a local network.
    Lan,
    /// The equal constants in `bench/peers/README.md`, as far as the system has them.
    Equal,
}

/// The reliability of a message between two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Mode {
    BestEffort,
    Reliable,
}

/// An ability that a command requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ability {
    Membership,
    Broadcasts,
    /// Best-effort messages between two nodes.
    Packets,
    /// Reliable messages between two nodes.
    Streams,
}

/// The description of a system.
#[derive(Clone, Debug)]
pub(crate) struct About {
    pub(crate) system: &'static str,
    pub(crate) version: &'static str,
    /// The system's own names and values for both kinds of constants.
    pub(crate) settings: Value,
    /// Missing abilities, each with the reason.
    pub(crate) lacks: &'static [(Ability, &'static str)],
}

impl About {
    /// Returns why the system lacks this ability; `None` if it has it.
    pub(crate) fn lacks(&self, ability: Ability) -> Option<&'static str> {
        self.lacks.iter().find(|(lacking, _)| *lacking == ability).map(|(_, why)| *why)
    }

    /// Returns the description as JSON for the driver.
    pub(crate) fn spelled(&self) -> Value {
        let Self { system, version, settings, lacks: _ } = self;
        json!({ "system": system, "version": version, "settings": settings })
    }
}

/// The equal constants in `bench/peers/README.md`.
mod equal {
    use std::time::Duration;

    pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(1);
    pub(super) const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
    pub(super) const GOSSIP_INTERVAL: Duration = Duration::from_millis(200);
    pub(super) const GOSSIP_NODES: u8 = 3;
    pub(super) const HELPERS: u8 = 3;
    pub(super) const PACKET_SIZE: u16 = 1400;
    pub(super) const SUSPICION_MULT: u8 = 4;
    pub(super) const SUSPICION_MAX_MULT: u8 = 6;
    pub(super) const RETRANSMIT_MULT: u8 = 4;
    pub(super) const PUSH_PULL_INTERVAL: Duration = Duration::from_secs(30);
}
