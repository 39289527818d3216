//! The user messages of memberlist's protocol, which are plain bytes: their receivers, their results,
//! and the types that subscribers get.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mingle_proto::Via;

use crate::history::member::Member;
use crate::queues::fanout::{Queued, Subscription};
use crate::stats::Tally;

/// User messages from other nodes: [`Cluster::messages`](crate::Cluster::messages).
pub type Messages = Subscription<Message>;
/// Messages that members have sent to all others: [`Cluster::broadcasts`](crate::Cluster::broadcasts).
pub type Broadcasts = Subscription<Broadcast>;
/// Application state of peers: [`Cluster::user_states`](crate::Cluster::user_states).
pub type PeerStates = Subscription<PeerState>;
/// Answers to direct pings: [`Cluster::pongs`](crate::Cluster::pongs).
pub type Pongs = Subscription<Pong>;

/// The receiver of a user message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Recipient {
    /// A live member by name, wherever it is.
    Member(String),
    /// Any node at this address.
    Address(SocketAddr),
}

impl From<&str> for Recipient {
    fn from(name: &str) -> Self {
        Self::Member(name.to_owned())
    }
}

impl From<String> for Recipient {
    fn from(name: String) -> Self {
        Self::Member(name)
    }
}

impl From<&Member> for Recipient {
    fn from(member: &Member) -> Self {
        Self::Member(member.name().to_owned())
    }
}

impl From<SocketAddr> for Recipient {
    fn from(address: SocketAddr) -> Self {
        Self::Address(address)
    }
}

impl<'a> From<&'a Recipient> for mingle_proto::Recipient<'a> {
    fn from(recipient: &'a Recipient) -> Self {
        match recipient {
            Recipient::Member(name) => Self::Member(name),
            Recipient::Address(address) => Self::Address(*address),
        }
    }
}

/// A user message from another node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// The address of the sender. Anyone who has the cluster's key can forge it for packets.
    pub from: SocketAddr,
    /// The name of the sender, if the message states it: only reliable messages between mingle
    /// nodes do, from version 0.2 on. For packets, look up `from` in [`crate::Cluster::members`].
    ///
    /// Anyone who has the cluster's key can claim any name. Without encryption, anyone can. The
    /// peer chose the name, which has at most 255 bytes, so escape it before you show it.
    pub sender: Option<Arc<str>>,
    /// The way it arrived: in a packet or on a stream.
    pub via: Via,
    /// The bytes of the message, shared by all subscribers.
    pub payload: Arc<[u8]>,
}

/// A message that a member has sent to all others.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Broadcast {
    /// The name of the member that sent it. Anyone who has the cluster's key can claim any name.
    pub origin: Arc<str>,
    /// The number of the broadcast, unique for its origin.
    pub number: u64,
    /// The bytes of the message, shared by all subscribers.
    pub payload: Arc<[u8]>,
}

/// The result of a broadcast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BroadcastReceipt {
    /// The number of members that have acknowledged it, directly or through the member that
    /// forwarded it to them. Others may have received it too.
    pub reached: u32,
    /// The number of live members that could receive it. A member that joins meanwhile counts if it
    /// received the broadcast.
    pub of: u32,
}

/// Application state of a peer, received with a push/pull.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerState {
    /// The address of the peer.
    pub from: SocketAddr,
    /// `true` if the push/pull was part of a join.
    pub join: bool,
    /// The bytes of the state, shared by all subscribers.
    pub state: Arc<[u8]>,
}

/// An answer to a direct ping.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pong {
    /// The member that answered.
    pub name: Arc<str>,
    /// The round trip time.
    pub rtt: Duration,
    /// The bytes that the member's application adds to its acks:
    /// [`crate::Cluster::set_ack_payload`].
    pub payload: Arc<[u8]>,
}

impl Message {
    /// Returns the payload as [`Bytes`], without a copy.
    #[must_use]
    pub fn bytes(&self) -> Bytes {
        Bytes::from_owner(Arc::clone(&self.payload))
    }
}

impl Broadcast {
    /// Returns the payload as [`Bytes`], without a copy.
    #[must_use]
    pub fn bytes(&self) -> Bytes {
        Bytes::from_owner(Arc::clone(&self.payload))
    }
}

impl PeerState {
    /// Returns the state as [`Bytes`], without a copy.
    #[must_use]
    pub fn bytes(&self) -> Bytes {
        Bytes::from_owner(Arc::clone(&self.state))
    }
}

impl Pong {
    /// Returns the payload as [`Bytes`], without a copy.
    #[must_use]
    pub fn bytes(&self) -> Bytes {
        Bytes::from_owner(Arc::clone(&self.payload))
    }
}

impl Queued for Message {
    const MISSED: Tally = Tally::MessagesMissed;
}

impl Queued for Broadcast {
    const MISSED: Tally = Tally::BroadcastsMissed;
}

impl Queued for PeerState {
    const MISSED: Tally = Tally::UserStatesMissed;
}

impl Queued for Pong {
    const MISSED: Tally = Tally::PongsMissed;
}
