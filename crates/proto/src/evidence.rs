//! Why a node changed its belief about a member.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_wire::{Incarnation, State};
use serde::{Deserialize, Serialize};

/// The reason for a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// The incarnation that the claim was about.
    pub incarnation: Incarnation,
    /// The state before the change; `None` if the member was unknown.
    pub before: Option<State>,
    /// The event behind the change.
    pub cause: Cause,
    /// The way that this node learned of it.
    pub via: Via,
    /// The time since the member last answered a ping of this node; `None` if it never did.
    pub last_ack: Option<Duration>,
    /// The longest delay of this node's own timers since the probe or suspicion began. A large
    /// value means that this node was slow, not the member.
    pub lag: Duration,
}

/// The event that made a belief change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// The member announced itself, perhaps through other members.
    Announced,
    /// Neither this node nor its helpers got an answer from the member.
    ProbeFailed(ProbeReport),
    /// Another node accused the member.
    Accused {
        /// The accuser's name.
        by: Arc<str>,
    },
    /// The member was suspect or dead in a peer's view.
    HeardDown {
        /// The state in that view.
        state: State,
    },
    /// The suspicion of the member expired at this node.
    SuspicionExpired {
        /// The accusers that counted, the first one first.
        accusers: Vec<Arc<str>>,
        /// The length of the suspicion.
        ran: Duration,
    },
    /// The suspicion of the member expired at another node.
    Declared {
        /// The name of that node, or [`crate::Node::WITHDRAWN`] if the member rests.
        by: Arc<str>,
    },
    /// The member has moved: it no longer answers at its old address.
    Superseded {
        /// Its new address.
        at: SocketAddr,
    },
    /// The member left the cluster.
    Goodbye,
    /// The member was dead or left for so long that it was removed from the table.
    Expired,
    /// An operator marked the dead member as left or, with [`crate::Change::Reaped`], removed it.
    Forced,
}

impl Cause {
    /// Returns `true` for the verdict with which a node withdraws itself to rest.
    #[must_use]
    pub fn is_withdrawal(&self) -> bool {
        matches!(self, Self::Declared { by } if **by == *crate::Node::WITHDRAWN)
    }
}

/// The steps of a failed probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeReport {
    /// The total time that the node waited.
    pub waited: Duration,
    /// The number of helpers that were asked to ping the member.
    pub helpers: u32,
    /// The number of helpers that support nacks.
    pub nacks_expected: u32,
    /// The number of helpers that reported no answer either.
    pub nacks: u32,
    /// The result of the ping on a stream.
    pub stream: StreamPing,
    /// This node's health score when the probe began.
    pub health: u32,
}

impl ProbeReport {
    /// Returns the number of members that should have answered, helpers included. It is 0 after a
    /// nack, which shows that this node's network works.
    #[must_use]
    pub const fn unanswered(&self) -> u32 {
        match self.stream {
            _ if self.nacks > 0 => 0,
            // A refused connection ends the probe before helpers can answer.
            StreamPing::Failed => 1,
            _ => 1 + self.nacks_expected,
        }
    }
}

/// The result of a ping on a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamPing {
    /// No ping was sent: stream pings are off, or the member does not support them.
    NotTried,
    /// The member did not answer by the deadline.
    Silent,
    /// The stream could not be opened, or it broke.
    Failed,
    /// The member answered.
    Answered,
}

/// The way that a claim or message reached this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Via {
    /// It came from this node itself.
    Own,
    /// It came in a packet from this address.
    Packet(SocketAddr),
    /// It came on a stream with this address.
    Stream(SocketAddr),
}
