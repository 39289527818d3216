use std::fmt;

use serde::{Deserialize, Serialize};

use crate::differences::Differences;
use crate::{Address, DecodeError, Versions, memberlist};

/// A version number of a node's state, which only the node itself raises, to refute a false claim.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Incarnation(u32);

impl Incarnation {
    /// The lowest valid incarnation. memberlist starts an unknown member at 0, and ignores an alive
    /// claim that is not higher.
    pub const FIRST: Self = Self(1);
    /// The highest accepted incarnation, which no honest node reaches. It is below 2^32 - 1 because
    /// a Go node that reaches that number wraps to 0 and then stays dead forever.
    pub const LAST: Self = Self(u32::MAX - 0xffff);

    /// Returns `None` unless `number` is between [`Incarnation::FIRST`] and [`Incarnation::LAST`].
    #[must_use]
    pub const fn new(number: u32) -> Option<Self> {
        if number >= Self::FIRST.0 && number <= Self::LAST.0 { Some(Self(number)) } else { None }
    }

    /// Returns the number.
    #[must_use]
    pub const fn get(self) -> u32 {
        self.0
    }

    /// Returns the next higher incarnation, or [`Incarnation::LAST`] once that is reached.
    #[must_use]
    pub const fn next(self) -> Self {
        if self.0 < Self::LAST.0 { Self(self.0 + 1) } else { self }
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Sequence number that matches an ack or a nack to its ping. It wraps around.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SeqNo(pub u32);

impl fmt::Debug for SeqNo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A node's belief about a member. The order matters: of two claims with the same incarnation, the
/// one with the higher state wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum State {
    /// The member is believed to be running.
    Alive,
    /// The member has been accused, and is declared dead when its suspicion expires.
    Suspect,
    /// The member has been declared dead.
    Dead,
    /// The member left the cluster on purpose.
    Left,
}

impl State {
    /// Returns the lowercase name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Suspect => "suspect",
            Self::Dead => "dead",
            Self::Left => "left",
        }
    }

    /// Returns `true` if the member counts as part of the cluster, because it is alive or suspect.
    #[must_use]
    pub const fn is_live(self) -> bool {
        matches!(self, Self::Alive | Self::Suspect)
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The sender of a ping and the address for the answer. Each part may be missing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Source<'a> {
    /// The destination of the answer. `None` unless the message had both an IP address and a port
    /// above 0; the answer then goes to the source address of the datagram.
    pub address: Option<Address>,
    /// The sender's name, or empty.
    pub node: &'a str,
}

/// Asks a node whether it is alive (type 0).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ping<'a> {
    /// Sequence number, which the ack repeats.
    pub seq: SeqNo,
    /// The name of the intended target, or empty.
    pub node: &'a str,
    /// The node that sends the ping.
    pub source: Source<'a>,
}

/// Asks a helper to ping `node` on behalf of the sender (type 1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndirectPing<'a> {
    /// The sender's sequence number, which the ack or nack repeats.
    pub seq: SeqNo,
    /// The address of the target. Port 0 means the helper's own port.
    pub target: Address,
    /// The name of the target, or empty.
    pub node: &'a str,
    /// `true` if the helper should send a nack when the target does not answer.
    pub nack: bool,
    /// The node that requests the ping.
    pub source: Source<'a>,
}

/// Answers a ping (type 2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack<'a> {
    /// The sequence number of the ping.
    pub seq: SeqNo,
    /// Payload of the application; empty if the message had nil.
    pub payload: &'a [u8],
}

/// A helper's answer to an indirect ping whose target did not respond (type 11).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Nack {
    /// The sequence number of the indirect ping.
    pub seq: SeqNo,
}

/// Accuses a member of not responding (type 3).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suspect<'a> {
    /// The incarnation that is accused.
    pub incarnation: Incarnation,
    /// The name of the accused member.
    pub node: &'a str,
    /// The name of the accuser.
    pub from: &'a str,
}

/// A node's description of itself (type 4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alive<'a> {
    /// The node's incarnation.
    pub incarnation: Incarnation,
    /// The node's name.
    pub node: &'a str,
    /// The node's address. Port 0 means the receiver's own port.
    pub address: Address,
    /// Opaque bytes of the application, at most [`crate::MAX_META`].
    pub meta: &'a [u8],
    /// The node's version bytes.
    pub versions: Versions,
}

/// Declares a member dead, or announces that it leaves if `from` is the member itself (type 5).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dead<'a> {
    /// The incarnation that is declared dead.
    pub incarnation: Incarnation,
    /// The name of the member.
    pub node: &'a str,
    /// The name of the node that makes the claim.
    pub from: &'a str,
}

/// A message that is sent in packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message<'a> {
    /// Type 0.
    Ping(Ping<'a>),
    /// Type 1.
    IndirectPing(IndirectPing<'a>),
    /// Type 2.
    Ack(Ack<'a>),
    /// Type 3.
    Suspect(Suspect<'a>),
    /// Type 4.
    Alive(Alive<'a>),
    /// Type 5.
    Dead(Dead<'a>),
    /// Type 8: opaque bytes of the application.
    User(&'a [u8]),
    /// Type 11.
    Nack(Nack),
}

/// One record of a push/pull (memberlist's `pushNodeState`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeState<'a> {
    /// The sender's belief about the member.
    pub state: State,
    /// The member's description of itself.
    pub alive: Alive<'a>,
}

/// A node's view and the state of its application (type 6). The view is complete unless the message
/// has [`PushPull::differences`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PushPull<'a> {
    /// `true` if the exchange is part of a join.
    pub join: bool,
    /// Number of records.
    pub nodes: u32,
    /// The encoded step of an exchange of differences, or nothing.
    pub(crate) differences: &'a [u8],
    /// See [`PushPull::node`].
    pub(crate) node: Option<&'a str>,
    /// The encoded records. Only their structure has been checked.
    pub(crate) records: &'a [u8],
    /// The application's state.
    pub user_state: &'a [u8],
}

impl<'a> PushPull<'a> {
    /// Decodes the records one by one. An invalid one yields an error and does not affect the
    /// others.
    pub fn records(&self) -> impl Iterator<Item = Result<NodeState<'a>, DecodeError>> + 'a {
        memberlist::records(self.records, self.nodes)
    }

    /// Decodes the step, if the message is part of an exchange of differences.
    #[must_use]
    pub fn differences(&self) -> Option<Result<Differences, DecodeError>> {
        (!self.differences.is_empty()).then(|| Differences::decode(self.differences))
    }

    /// Returns the name in the head, which nodes write since version 4 of the second dialect.
    ///
    /// In a request, it is the member that the sender expects at this address, or empty if the sender
    /// expects any member of its own cluster. In a response, it is the name of a node that has not
    /// merged the request, because it knows none of its members.
    #[must_use]
    pub const fn node(&self) -> Option<&'a str> {
        self.node
    }

    /// Copies the encoded records, so that they can be decoded later.
    #[must_use]
    pub fn to_records(&self) -> memberlist::Records {
        memberlist::Records::new(self.records, self.nodes)
    }
}

/// A message that is sent on a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamMessage<'a> {
    /// Type 0.
    Ping(Ping<'a>),
    /// Type 2.
    Ack(Ack<'a>),
    /// Type 6.
    PushPull(PushPull<'a>),
    /// Type 8: opaque bytes of the application.
    User(&'a [u8]),
    /// Type 8 with a number in its head. mingle nodes send many of these on one long-lived stream,
    /// and the listener acknowledges them by number.
    Numbered {
        /// The position of the message on the stream, starting at 1. It wraps around.
        number: SeqNo,
        /// Opaque bytes of the application.
        payload: &'a [u8],
    },
    /// Type 13: the peer's reason for rejecting the stream.
    Error(&'a str),
}

/// The names in the head of a [`StreamMessage::Numbered`]. Only the first message on a stream
/// carries them. Decoders that do not know these fields skip them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Parties<'a> {
    /// The name of the intended receiver; empty if the sender did not specify one.
    pub recipient: &'a str,
    /// The sender's name according to the sender; empty if it did not specify one.
    pub sender: &'a str,
}

impl<'a> Parties<'a> {
    /// Combines the two names. An empty name is omitted from the message.
    #[must_use]
    pub const fn new(recipient: &'a str, sender: &'a str) -> Self {
        Self { recipient, sender }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incarnations_start_at_one_and_end_before_go_would_wrap() {
        assert_eq!(Incarnation::new(0), None);
        assert_eq!(Incarnation::new(1), Some(Incarnation::FIRST));
        assert_eq!(Incarnation::new(u32::MAX - 65535), Some(Incarnation::LAST));
        assert_eq!(Incarnation::new(u32::MAX - 65534), None);
        assert_eq!(Incarnation::LAST.next(), Incarnation::LAST);
    }

    #[test]
    fn rank_orders_states() {
        assert!(State::Alive < State::Suspect);
        assert!(State::Suspect < State::Dead);
        assert!(State::Dead < State::Left);
    }
}
