//! Packets that only mingle nodes exchange among themselves. Their first byte is
//! [`SECOND_DIALECT`], and numbers are big-endian.
//!
//! Most of them carry broadcasts. A member that receives one also receives a [`Part`], the range of
//! members that it must forward the broadcast to. It answers when all of them have it.

use std::net::{Ipv6Addr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::reader::{Reader, write_name};
use crate::{DecodeError, Incarnation, SECOND_DIALECT};

/// A packet between mingle nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Native<'a> {
    /// A broadcast, and the members to forward it to.
    Spread(Spread<'a>),
    /// Confirms that a [`Spread`] was received and is being forwarded.
    Taken {
        /// The ticket of the [`Spread`].
        ticket: u32,
    },
    /// Reports that all members in the part have received the broadcast or did not answer.
    Through {
        /// The ticket of the [`Spread`].
        ticket: u32,
        /// The number of members that received the broadcast through this one, including itself.
        reached: u32,
    },
    /// Asks the receiver to check a member that did not answer.
    Doubt(Doubt<'a>),
}

/// A node's doubt that a member is alive. It accuses the member, and names the evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Doubt<'a> {
    /// The incarnation of the member that did not answer.
    pub incarnation: Incarnation,
    /// `true` if the member's machine refused a connection to its port.
    pub port_closed: bool,
    /// The name of the member.
    pub node: &'a str,
    /// The name of the sender.
    pub from: &'a str,
}

/// A claim that is broadcast because it must reach all members at once. It is the payload of a
/// [`Spread`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UrgentClaim<'a> {
    /// `true` if the claim is that a member is dead, and its machine refused connections.
    pub port_closed: bool,
    /// The encoded message.
    pub claim: &'a [u8],
}

/// The first bytes of an [`UrgentClaim`], which separate it from the broadcasts of applications.
const URGENT: [u8; 6] = *b"\xd2mgu\x01\x00";

impl<'a> UrgentClaim<'a> {
    /// Encodes the claim as the payload of a broadcast.
    #[must_use]
    pub fn to_broadcast(&self) -> Vec<u8> {
        let mut out = URGENT.to_vec();
        out.push(u8::from(self.port_closed));
        out.extend_from_slice(self.claim);
        out
    }

    /// Decodes the payload of a broadcast. Returns `None` if it is something else.
    #[must_use]
    pub fn of_broadcast(payload: &'a [u8]) -> Option<Self> {
        let (&closed, claim) = payload.strip_prefix(&URGENT)?.split_first()?;
        (closed <= 1).then_some(Self { port_closed: closed == 1, claim })
    }
}

/// Asks all members to remove a member that is gone. It is the payload of a [`Spread`], for version
/// 2 of the second dialect and above.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Forget<'a> {
    /// The name of the member.
    pub node: &'a str,
    /// The member's last incarnation. Only a higher one brings it back.
    pub incarnation: Incarnation,
    /// The member's last address, for nodes that only remember it from before their restart.
    pub address: SocketAddr,
}

/// The first bytes of a [`Forget`], which separate it from the broadcasts of applications.
const FORGET: [u8; 6] = *b"\xd2mgf\x01\x00";

impl<'a> Forget<'a> {
    /// Creates the request. The name must have 1 to [`crate::MAX_NAME`] bytes.
    #[must_use]
    pub const fn new(node: &'a str, incarnation: Incarnation, address: SocketAddr) -> Self {
        Self { node, incarnation, address }
    }

    /// Encodes the request as the payload of a broadcast.
    #[must_use]
    pub fn to_broadcast(&self) -> Vec<u8> {
        let ip = match self.address {
            SocketAddr::V4(address) => address.ip().to_ipv6_mapped(),
            SocketAddr::V6(address) => *address.ip(),
        };
        let mut out = FORGET.to_vec();
        out.extend_from_slice(&self.incarnation.get().to_be_bytes());
        out.extend_from_slice(&ip.octets());
        out.extend_from_slice(&self.address.port().to_be_bytes());
        write_name(self.node, &mut out);
        out
    }

    /// Decodes the payload of a broadcast. Returns `None` if it is something else.
    #[must_use]
    pub fn of_broadcast(payload: &'a [u8]) -> Option<Self> {
        let mut reader = Reader(payload.strip_prefix(&FORGET)?);
        let incarnation = Incarnation::new(reader.u32().ok()?)?;
        let ip = Ipv6Addr::from(reader.array::<16>().ok()?).to_canonical();
        let address = SocketAddr::new(ip, u16::from_be_bytes(reader.array().ok()?));
        Some(Self { node: reader.name().ok()?, incarnation, address })
    }
}

/// A broadcast that is being forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spread<'a> {
    /// Number chosen by the sender, which the answers repeat.
    pub ticket: u32,
    /// The members that the receiver forwards the broadcast to.
    pub part: Part,
    /// The name of the member that created the broadcast.
    pub origin: &'a str,
    /// Identifies the broadcast among those of its origin. A restart begins at a random number,
    /// which was in use before with a probability of 1 in 2^32.
    pub number: u64,
    /// The application's payload.
    pub payload: &'a [u8],
}

/// A range of positions on the hash ring, including both ends. It may wrap from 2^32 - 1 to 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The first position.
    pub first: u32,
    /// The last position. If it is directly before `first`, the part covers all members.
    pub last: u32,
}

impl Part {
    /// Returns the position of the member with this name: the CRC-32 of the name.
    #[must_use]
    pub fn place_of(name: &str) -> u32 {
        crc32fast::hash(name.as_bytes())
    }
}

/// A packet between the replicas of a store, or of kept messages. Drivers pass it to the replica
/// instead of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Replicated<'a> {
    /// The name of the replica.
    pub replica: &'a str,
    /// The name of the member that sends it. A peer without a cluster writes its port instead.
    pub sender: &'a str,
    /// A message of `mingle-rumor`.
    pub body: &'a [u8],
}

impl<'a> Replicated<'a> {
    /// Creates a packet. Both names must have 1 to [`crate::MAX_NAME`] bytes.
    #[must_use]
    pub const fn new(replica: &'a str, sender: &'a str, body: &'a [u8]) -> Self {
        Self { replica, sender, body }
    }

    /// Returns the number of bytes in front of the body.
    #[must_use]
    pub const fn overhead(replica: &str, sender: &str) -> usize {
        4 + replica.len() + sender.len()
    }

    /// Appends the encoded packet.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&[SECOND_DIALECT, REPLICATED]);
        write_name(self.replica, out);
        write_name(self.sender, out);
        out.extend_from_slice(self.body);
    }

    /// Decodes the body of a packet. Returns `None` if it has another type, or is invalid.
    #[must_use]
    pub fn decode(body: &'a [u8]) -> Option<Self> {
        let mut reader = Reader(body.strip_prefix(&[SECOND_DIALECT, REPLICATED])?);
        Some(Self { replica: reader.name().ok()?, sender: reader.name().ok()?, body: reader.0 })
    }
}

/// Packet types, in the second byte.
const SPREAD: u8 = 1;
const TAKEN: u8 = 2;
const THROUGH: u8 = 3;
const DOUBT: u8 = 4;
const REPLICATED: u8 = 5;

/// Encoded size of a [`Spread`] in bytes, without the name and the payload.
pub const SPREAD_OVERHEAD: usize = 23;

impl<'a> Native<'a> {
    /// Decodes the body of a packet, including its first byte.
    ///
    /// # Errors
    ///
    /// Fails if the body is in another dialect, is cut off, or is one that no honest node sends.
    pub fn decode(body: &'a [u8]) -> Result<Self, DecodeError> {
        let Some((&[SECOND_DIALECT, kind], rest)) = body.split_first_chunk() else {
            return Err(DecodeError::UnsupportedType);
        };
        let mut reader = Reader(rest);
        match kind {
            SPREAD => spread(&mut reader).map(Self::Spread),
            TAKEN => Ok(Self::Taken { ticket: reader.u32()? }),
            THROUGH => Ok(Self::Through { ticket: reader.u32()?, reached: reader.u32()? }),
            DOUBT => doubt(&mut reader).map(Self::Doubt),
            _ => Err(DecodeError::UnsupportedType),
        }
    }

    /// Appends the encoded packet.
    ///
    /// # Panics
    ///
    /// Panics if a name is longer than [`crate::MAX_NAME`].
    pub fn encode(&self, out: &mut Vec<u8>) {
        match *self {
            Self::Spread(Spread { ticket, part, origin, number, payload }) => {
                out.extend_from_slice(&[SECOND_DIALECT, SPREAD]);
                for number in [ticket, part.first, part.last] {
                    out.extend_from_slice(&number.to_be_bytes());
                }
                out.extend_from_slice(&number.to_be_bytes());
                write_name(origin, out);
                out.extend_from_slice(payload);
            }
            Self::Taken { ticket } => {
                out.extend_from_slice(&[SECOND_DIALECT, TAKEN]);
                out.extend_from_slice(&ticket.to_be_bytes());
            }
            Self::Through { ticket, reached } => {
                out.extend_from_slice(&[SECOND_DIALECT, THROUGH]);
                out.extend_from_slice(&ticket.to_be_bytes());
                out.extend_from_slice(&reached.to_be_bytes());
            }
            Self::Doubt(Doubt { incarnation, port_closed, node, from }) => {
                out.extend_from_slice(&[SECOND_DIALECT, DOUBT]);
                out.extend_from_slice(&incarnation.get().to_be_bytes());
                out.push(u8::from(port_closed));
                write_name(node, out);
                write_name(from, out);
            }
        }
    }
}

fn spread<'a>(reader: &mut Reader<'a>) -> Result<Spread<'a>, DecodeError> {
    let ticket = reader.u32()?;
    let part = Part { first: reader.u32()?, last: reader.u32()? };
    let number = reader.u64()?;
    let origin = reader.name()?;
    Ok(Spread { ticket, part, origin, number, payload: reader.0 })
}

fn doubt<'a>(reader: &mut Reader<'a>) -> Result<Doubt<'a>, DecodeError> {
    let incarnation = Incarnation::new(reader.u32()?).ok_or(DecodeError::Incarnation)?;
    let port_closed = reader.u8()? != 0;
    Ok(Doubt { incarnation, port_closed, node: reader.name()?, from: reader.name()? })
}
