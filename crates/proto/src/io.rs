//! The inputs and outputs of a node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mingle_wire::{Address, Checksum, Incarnation, State};
use serde::{Deserialize, Serialize};

use crate::{Evidence, Instant, Member, SeedKind, Via};

/// The caller's number for a command. The result of the command carries it too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId(pub u64);

/// A conversation of whole messages on one stream, such as a push/pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ExchangeId {
    /// This node dialled; the node chose the number.
    Ours(u64),
    /// A peer dialled; the driver chose the number, and must never reuse it.
    Theirs(u64),
}

/// An input to a node: a packet, a message, an error, a command, or the passing of time.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Input<'a> {
    /// A datagram arrived, and its envelope was opened.
    Packet {
        /// The datagram's source address.
        from: SocketAddr,
        /// The time when the driver read it from the socket; not later than `now`.
        received: Instant,
        /// The plaintext body.
        body: &'a [u8],
    },
    /// A peer dialled this node and sent its first message.
    Exchange {
        /// A number that was never used before.
        exchange: ExchangeId,
        /// The peer's address.
        from: SocketAddr,
        /// The plaintext of the message.
        body: &'a [u8],
    },
    /// Another message arrived on an open exchange.
    ExchangeMessage {
        /// The exchange's number.
        exchange: ExchangeId,
        /// The plaintext of the message.
        body: &'a [u8],
    },
    /// An exchange ended, on either side. Do not report exchanges that the node closed itself.
    ExchangeEnded {
        /// The exchange's number.
        exchange: ExchangeId,
        /// The outcome.
        end: ExchangeEnd,
    },
    /// A packet could not be sent, or an ICMP error came back. The node treats this as a hint only.
    SendFailed {
        /// The packet's destination.
        to: SocketAddr,
        /// The reason.
        kind: SendFailure,
    },
    /// The time of [`crate::Node::poll_timeout`] has come. No other input fires timers.
    Timeout,
    /// The application or the operator gave a command.
    Command(#[serde(borrow)] Command<'a>),
    /// The peer's machine refused the connection of an exchange that this node dialled, because no
    /// process listens there (`ECONNREFUSED`). Report it instead of [`Input::ExchangeEnded`], and
    /// only if nothing between the nodes can refuse connections in the peer's place.
    ConnectionRefused {
        /// The exchange's number.
        exchange: ExchangeId,
    },
    /// The peer's machine did not react to the connection of an exchange that this node dialled.
    /// Report it instead of [`Input::ExchangeEnded`], and only if the peer's system would have
    /// accepted the connection for a process that is paused.
    ConnectionUnanswered {
        /// The exchange's number.
        exchange: ExchangeId,
        /// The outcome: the deadline passed, or the network reported that the machine is missing.
        end: ExchangeEnd,
    },
}

/// The outcome of an exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExchangeEnd {
    /// Everything was written, and the stream was closed normally.
    Closed,
    /// The peer could not be reached.
    Unreachable,
    /// The deadline passed.
    TimedOut,
    /// The connection broke, or the data received on it was refused.
    Broken,
    /// This node had too many exchanges open, so this one was never started.
    NoRoom,
}

/// Why a packet was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SendFailure {
    /// The socket's buffer was full. The packet is lost.
    NoRoom,
    /// The destination cannot be reached or refuses packets.
    Unreachable,
    /// Any other error.
    Other,
}

/// The longest payload of an ack, in bytes.
pub const MAX_ACK_PAYLOAD: usize = 512;
/// The longest user message or application state on a stream, in bytes. Encrypted frames end at 20
/// MiB, and compression can make incompressible data one and a half times as long.
pub const MAX_STREAM_PAYLOAD: usize = 13 << 20;

/// A command from the application or the operator. [`Event::Completed`] reports the result.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Command<'a> {
    /// Join a cluster: exchange views with the node at `to`. A success ends a [`crate::Rest`].
    Join {
        /// The command's number.
        request: RequestId,
        /// The address to dial.
        to: SocketAddr,
    },
    /// Leave the cluster. The node still answers pings, but no longer refutes claims about itself.
    Leave {
        /// The command's number. The result takes at most `leave_timeout`.
        request: RequestId,
    },
    /// Advertise these meta bytes. Nothing is sent if they have not changed.
    SetMeta {
        /// The command's number.
        request: RequestId,
        /// At most [`mingle_wire::MAX_META`] bytes.
        meta: &'a [u8],
    },
    /// Add these bytes to every ack from now on. Payloads above [`MAX_ACK_PAYLOAD`] are ignored, so
    /// check the length first: a node whose acks do not fit into a packet would look dead.
    SetAckPayload(&'a [u8]),
    /// Try to join the node at this address whenever no live member is there.
    AddSeed {
        /// The seed's address.
        address: SocketAddr,
        /// The source of the address.
        kind: SeedKind,
    },
    /// Stop trying to join the node at this address.
    RemoveSeed {
        /// The seed's address.
        address: SocketAddr,
    },
    /// Send a user message in one packet, which may get lost.
    Send {
        /// The command's number.
        request: RequestId,
        /// The recipient.
        #[serde(borrow)]
        to: Recipient<'a>,
        /// Opaque bytes.
        payload: &'a [u8],
    },
    /// Send a user message on a stream.
    SendStream {
        /// The command's number.
        request: RequestId,
        /// The recipient.
        #[serde(borrow)]
        to: Recipient<'a>,
        /// Opaque bytes.
        payload: &'a [u8],
    },
    /// Mark a dead member as left, so that no node tries to reconnect to it. It may still come
    /// back.
    ForceLeave {
        /// The command's number.
        request: RequestId,
        /// The member's name.
        name: &'a str,
    },
    /// Send a message to all other live mingle nodes, through each other. Lost packets are
    /// repeated, but a member that never answers is skipped.
    Broadcast {
        /// The command's number. The result comes when every member has answered or was skipped.
        request: RequestId,
        /// Opaque bytes, at most about 990.
        payload: &'a [u8],
    },
    /// Announce that this node will leave, and continue as a member. The result is
    /// [`Done::MetaSet`]. Nothing is sent if [`mingle_wire::Versions::leaving`] cannot express it.
    AnnounceLeaving {
        /// The command's number.
        request: RequestId,
    },
    /// Remove a dead or left member here and at all other members, and keep its tombstone. Each of
    /// them also reports an [`Event::Broadcast`] with a [`mingle_wire::native::Forget`].
    Forget {
        /// The command's number. The result is that of a broadcast.
        request: RequestId,
        /// The member's name.
        name: &'a str,
    },
    /// Allow or forbid this node to rest. At first it is allowed. Forbidding it ends a
    /// [`crate::Rest`].
    AllowRest(bool),
    /// Send most packets to a dozen neighbours from now on, because each peer costs a connection.
    /// [`Node::neighbours`](crate::Node::neighbours) lists them. A node without observers ignores it.
    KeepNeighbours,
    /// Broadcast this node's present meta, so that members have it long before gossip brings it.
    SpreadMeta,
    /// Look for a member from before the restart. Pass the most promising members first. Unlike with
    /// [`SeedKind::Remembered`] alone, the node does not merge with another cluster at the address.
    Remember {
        /// The member's name.
        name: &'a str,
        /// The member's last address.
        address: SocketAddr,
    },
    /// Remove a dead or left member from this node's table now, and keep its tombstone. Other
    /// members are not told.
    Expire {
        /// The member's name.
        name: &'a str,
    },
    /// Apply a departure that this node has missed, or knew before a restart. It has no effect on a
    /// live member, or on a later incarnation.
    RecallDeparture {
        /// The member's name.
        name: &'a str,
        /// The incarnation at which it left.
        incarnation: Incarnation,
    },
    /// Drop a tombstone early, unless it belongs to a later incarnation.
    DropTombstone {
        /// The member's name.
        name: &'a str,
        /// The incarnation at which it was removed.
        incarnation: Incarnation,
    },
    /// Like [`Command::AnnounceLeaving`], but without its broadcast. The caller sends the node's new
    /// claim to each member instead. A node that is still gossiping its last claim broadcasts anyway.
    MarkLeaving {
        /// The command's number.
        request: RequestId,
    },
    /// Apply the claim of a member that sends it to all others. As after a broadcast, the announcement
    /// of a leave then needs no gossip.
    ApplyNotice {
        /// The sender of the packet.
        from: SocketAddr,
        /// An alive or dead claim, as a bare message.
        claim: &'a [u8],
    },
}

/// The recipient of a user message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recipient<'a> {
    /// The member with this name, at its current address.
    Member(&'a str),
    /// Any node at this address.
    Address(SocketAddr),
}

/// The space for the bodies that a node writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Room {
    packet: u32,
}

impl Room {
    /// The smallest valid size. It fits the longest claim, with a name of 255 bytes and 512 bytes
    /// of meta.
    pub const LEAST: usize = 1024;

    /// Limits packet bodies to this many bytes, not counting label and encryption.
    ///
    /// # Panics
    ///
    /// Panics if `bytes` is below [`Room::LEAST`], because the longest claim would not fit.
    #[must_use]
    pub fn of_packet(bytes: usize) -> Self {
        assert!(bytes >= Self::LEAST, "a packet body needs at least {} bytes", Self::LEAST);
        Self { packet: u32::try_from(bytes).unwrap_or(u32::MAX) }
    }

    /// Returns `None` if a recording contains an invalid size.
    pub(crate) fn checked(self) -> Option<Self> {
        (self.packet as usize >= Self::LEAST).then_some(self)
    }

    /// Reserves a few bytes. The longest claim still fits.
    pub(crate) fn without(self, bytes: usize) -> Self {
        Self { packet: self.packet.saturating_sub(u32::try_from(bytes).unwrap_or(u32::MAX)) }
    }

    /// Returns the space for a packet body to this destination, in bytes.
    pub(crate) fn to(self, _destination: SocketAddr) -> usize {
        self.packet as usize
    }
}

/// The next action for the driver.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Send the buffer as one packet.
    Packet {
        /// The destination.
        to: SocketAddr,
        /// Whether to add a checksum header, which older nodes do not understand.
        checksum: Checksum,
        /// The number of bytes that the layer above may still append with
        /// [`mingle_wire::memberlist::append_part`]; 0 if the packet must stay as it is.
        left: usize,
    },
    /// Dial, and write the buffer as the first message.
    Dial {
        /// The number of the new exchange.
        exchange: ExchangeId,
        /// The address to dial.
        to: SocketAddr,
        /// The time when the driver must give up.
        deadline: Instant,
        /// The next step after the message is written.
        answer: Answer,
        /// The kind of message in the buffer.
        content: Content,
    },
    /// Write the buffer as the next message of an exchange.
    Reply {
        /// The exchange's number.
        exchange: ExchangeId,
        /// The kind of message in the buffer.
        content: Content,
    },
    /// Close an exchange.
    Close {
        /// The exchange's number.
        exchange: ExchangeId,
    },
    /// Pass an event to the application. The buffer is unused.
    Event(Event),
}

/// The driver's next step after the first message of an exchange that it dialled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Read one message, and pass it to the node as [`Input::ExchangeMessage`].
    Expected,
    /// Close the stream once the message is written.
    None,
}

/// The kind of stream message in the buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// A push/pull. The layer above may append its state with
    /// [`mingle_wire::memberlist::append_user_state`].
    PushPull {
        /// `true` if the push/pull is part of a join.
        join: bool,
    },
    /// Any other message. Write it as it is.
    Whole,
}

/// Something that the application may want to know.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The node's belief about a member changed.
    Member {
        /// The kind of change.
        change: Change,
        /// The member after the change.
        member: Member,
        /// The reason.
        evidence: Evidence,
    },
    /// Two nodes claim the same name, and neither is known to be gone.
    Conflict {
        /// The member that this node knows by the name.
        member: Member,
        /// The address of the other node.
        other: Address,
    },
    /// A false claim about this node arrived, and the node refuted it with a higher incarnation.
    Refuted {
        /// The node's new incarnation.
        incarnation: Incarnation,
        /// The claim that was refuted.
        evidence: Evidence,
    },
    /// This node's health score changed.
    Health {
        /// The new score; 0 is healthy.
        score: u32,
    },
    /// A user message arrived.
    UserMessage {
        /// The sender's address. Any holder of the key can forge the source of a packet.
        from: SocketAddr,
        /// The packet or the stream that it came on.
        via: Via,
        /// Opaque bytes.
        payload: Vec<u8>,
    },
    /// A broadcast arrived. Copies of it are dropped for at least a minute.
    Broadcast {
        /// The name of the sender. Any holder of the key can forge it.
        origin: Arc<str>,
        /// A number that the sender uses for this broadcast only.
        number: u64,
        /// Opaque bytes.
        payload: Arc<[u8]>,
    },
    /// A push/pull brought application state from a peer.
    UserState {
        /// The peer's address.
        from: SocketAddr,
        /// `true` if the push/pull was part of a join.
        join: bool,
        /// Opaque bytes.
        state: Vec<u8>,
    },
    /// A member answered a direct ping before the probe ended.
    Pong {
        /// The member.
        member: Member,
        /// The time from sending the ping until the ack was read from the socket.
        rtt: Duration,
        /// The application payload of the ack.
        payload: Vec<u8>,
    },
    /// A member is alive, but has missed several direct pings in a row. The state ends with
    /// [`Event::LinkRestored`], or when the member dies or leaves.
    LinkDegraded {
        /// The member.
        member: Member,
        /// The way that the member still answers.
        kind: LinkKind,
        /// The time when this began.
        since: Instant,
    },
    /// The member answers direct pings again.
    LinkRestored {
        /// The member.
        member: Member,
        /// The way that the member answered in the meantime.
        kind: LinkKind,
        /// The time when this began.
        since: Instant,
    },
    /// An attempt to reach a missing member or seed ended.
    Reconnect {
        /// The address that was dialled.
        to: SocketAddr,
        /// The reason for the attempt.
        sought: Sought,
        /// The result.
        result: Result<Done, RequestError>,
    },
    /// A command ended.
    Completed {
        /// The command's number.
        request: RequestId,
        /// The result.
        result: Result<Done, RequestError>,
    },
}

/// The way that a member still answers when it misses direct pings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkKind {
    /// On streams only: packets get lost on the way from this node and from the helpers.
    StreamsOnly,
    /// Through helpers only: packets get lost between this node and the member.
    HelpersOnly,
}

impl LinkKind {
    /// Returns the name in lower case.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::StreamsOnly => "streams_only",
            Self::HelpersOnly => "helpers_only",
        }
    }
}

/// The reason for dialling an address where a member or seed is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Sought {
    /// The address is a configured seed.
    Seed,
    /// A member was there before this node restarted.
    Remembered,
    /// A member that failed was there.
    Failed,
}

impl Sought {
    /// Returns the name in lower case.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Seed => "seed",
            Self::Remembered => "remembered",
            Self::Failed => "failed",
        }
    }
}

/// The members and seeds that a node currently tries to reach.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Missing {
    /// The number of members that failed and did not leave.
    pub failed: usize,
    /// The number of configured seeds without a live member at their address.
    pub seeds: usize,
    /// The number of addresses from before a restart where no node has answered yet.
    pub remembered: usize,
}

/// The kind of change in the belief about a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Change {
    /// The member is new, or it came back after it was dead or left.
    Joined,
    /// Another node or this one accused it.
    Suspected,
    /// It refuted an accusation.
    Recovered,
    /// Its meta, address or versions changed.
    Updated,
    /// It has a higher incarnation; nothing else changed.
    Renewed,
    /// It was declared dead.
    Failed,
    /// It left the cluster.
    Left,
    /// It was removed from the table: some time after it died or left, or by [`Command::Forget`].
    Reaped,
}

impl Change {
    /// Returns the name in lower case.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Joined => "joined",
            Self::Suspected => "suspected",
            Self::Recovered => "recovered",
            Self::Updated => "updated",
            Self::Renewed => "renewed",
            Self::Failed => "failed",
            Self::Left => "left",
            Self::Reaped => "reaped",
        }
    }
}

/// The successful result of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Done {
    /// The views were exchanged.
    Joined {
        /// The number of live members in the peer's view.
        members: u32,
    },
    /// The node has left.
    Left {
        /// The members that confirmed it. Empty if no other member was alive, or if
        /// [`crate::Goodbyes::Sent`] applies.
        confirmed: Vec<Arc<str>>,
    },
    /// The new meta is set, and queued for the other members.
    MetaSet,
    /// The transport accepted the packet, or the whole message was written to the stream.
    Sent,
    /// The dead member is marked as left, and the change is queued for the other members.
    ForcedOut,
    /// The broadcast has ended.
    Broadcast {
        /// The number of members that received it.
        reached: u32,
        /// The number of members that it was meant for, plus those that joined meanwhile and got
        /// it.
        of: u32,
    },
}

/// Why a command failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The stream to the peer failed.
    #[error("the exchange with {to} failed: {}", describe(*.end))]
    Exchange {
        /// The peer's address.
        to: SocketAddr,
        /// The outcome of the exchange.
        end: ExchangeEnd,
    },
    /// The peer answered with an error.
    #[error("{to} refused: {text:?}")]
    Remote {
        /// The peer's address.
        to: SocketAddr,
        /// The error message that the peer sent.
        text: String,
    },
    /// The protocol versions of a node do not match those of the cluster.
    #[error(
        "{node} speaks a protocol version that others in this cluster do not understand; to join a \
         program on memberlist other than Serf, use --delegate none or Builder::delegate"
    )]
    Versions {
        /// The first such node.
        node: Arc<str>,
    },
    /// The address leads back to this node.
    #[error("{to} is this node itself; give the address of another one")]
    Ourselves {
        /// The address that was dialled.
        to: SocketAddr,
    },
    /// The node at the address has the same name as this one.
    #[error("the node at {to} is named {name:?} too; give one of the two another name")]
    Namesake {
        /// The address that was dialled.
        to: SocketAddr,
        /// The name.
        name: Arc<str>,
    },
    /// The node left silently, because members would apply its goodbye to another node of the same
    /// name.
    #[error(
        "no graceful leave was sent, because other members know the node at {at} under this node's name"
    )]
    NameHeld {
        /// The other node's address.
        at: SocketAddr,
    },
    /// The peer's answer was not a valid push/pull.
    #[error("{to} did not respond with a valid push/pull; check that it runs mingle or memberlist")]
    Malformed {
        /// The peer's address.
        to: SocketAddr,
    },
    /// No live member has this name.
    #[error("no live member is named {name:?}")]
    NoSuchMember {
        /// The name.
        name: Arc<str>,
    },
    /// The payload is too long.
    #[error("{length} bytes are too many: at most {limit} fit; {remedy}")]
    TooLong {
        /// The length of the payload, in bytes.
        length: usize,
        /// The longest possible payload, in bytes.
        limit: usize,
        /// An instruction for the caller.
        remedy: &'static str,
    },
    /// No member confirmed the goodbye. Members that received it still pass it on.
    #[error(
        "no member confirmed the graceful leave within {waited:?}, of {asked} members that were asked"
    )]
    LeaveUnconfirmed {
        /// The time that the node waited.
        waited: Duration,
        /// The number of members that were asked to confirm.
        asked: usize,
    },
    /// Only a dead member can be marked as left.
    #[error("{name:?} is {}, and only a dead member can be marked as left", state.map_or("unknown", State::as_str))]
    NotDead {
        /// The member's name.
        name: Arc<str>,
        /// The member's actual state; `None` if it is unknown.
        state: Option<State>,
    },
    /// The node has left or is leaving.
    #[error("this node has left the cluster")]
    Leaving,
    /// Too many commands of this kind are in progress.
    #[error("too many requests are in progress: at most {limit}")]
    TooMany {
        /// The limit.
        limit: usize,
    },
}

const fn describe(end: ExchangeEnd) -> &'static str {
    match end {
        ExchangeEnd::Closed => "it closed the stream without a response",
        ExchangeEnd::Unreachable => "it cannot be reached",
        ExchangeEnd::TimedOut => "no response in time",
        ExchangeEnd::Broken => "the stream broke, or invalid data arrived on it",
        ExchangeEnd::NoRoom => "this node has too many exchanges open",
    }
}
