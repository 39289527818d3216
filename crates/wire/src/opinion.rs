//! Packets in which mingle nodes tell each other what they see of a member, so that none of them
//! decides alone. They need version 2 of the second dialect.

use crate::reader::{Reader, write_name};
use crate::{DecodeError, Incarnation, SECOND_DIALECT};

/// A packet about the reachability of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Opinion<'a> {
    /// Tells the other observers of a suspect that its machine did not react to a connection.
    NoConnection {
        /// The suspected incarnation.
        incarnation: Incarnation,
        /// The name of the suspect.
        node: &'a str,
        /// The name of the sender.
        from: &'a str,
    },
    /// Asks a member about itself and about the sender, which may be about to rest.
    Question {
        /// A number that the answer repeats.
        number: u32,
        /// The name of the sender.
        from: &'a str,
    },
    /// Answers a question. It is always shorter than that, because addresses can be forged.
    Answer {
        /// The number of the question.
        number: u32,
        /// `true` if the sender's own pings are answered, and it has seen no outage recently.
        is_well: bool,
        /// `true` if the sender considers the asking node dead.
        sees_dead: bool,
    },
}

/// Packet types, in the second byte. Lower ones belong to [`crate::native`].
const NO_CONNECTION: u8 = 16;
const QUESTION: u8 = 17;
const ANSWER: u8 = 18;

const IS_WELL: u8 = 1;
const SEES_DEAD: u8 = 2;

impl<'a> Opinion<'a> {
    /// Decodes the body of a packet, including its first byte.
    ///
    /// # Errors
    ///
    /// Fails with [`DecodeError::UnsupportedType`] if the body is another kind of packet, and
    /// otherwise if it is cut off or invalid.
    pub fn decode(body: &'a [u8]) -> Result<Self, DecodeError> {
        let Some((&[SECOND_DIALECT, kind], rest)) = body.split_first_chunk() else {
            return Err(DecodeError::UnsupportedType);
        };
        let mut reader = Reader(rest);
        match kind {
            NO_CONNECTION => Ok(Self::NoConnection {
                incarnation: Incarnation::new(reader.u32()?).ok_or(DecodeError::Incarnation)?,
                node: reader.name()?,
                from: reader.name()?,
            }),
            QUESTION => Ok(Self::Question { number: reader.u32()?, from: reader.name()? }),
            ANSWER => {
                let (number, flags) = (reader.u32()?, reader.u8()?);
                let (is_well, sees_dead) = (flags & IS_WELL != 0, flags & SEES_DEAD != 0);
                Ok(Self::Answer { number, is_well, sees_dead })
            }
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
            Self::NoConnection { incarnation, node, from } => {
                out.extend_from_slice(&[SECOND_DIALECT, NO_CONNECTION]);
                out.extend_from_slice(&incarnation.get().to_be_bytes());
                write_name(node, out);
                write_name(from, out);
            }
            Self::Question { number, from } => {
                out.extend_from_slice(&[SECOND_DIALECT, QUESTION]);
                out.extend_from_slice(&number.to_be_bytes());
                write_name(from, out);
            }
            Self::Answer { number, is_well, sees_dead } => {
                out.extend_from_slice(&[SECOND_DIALECT, ANSWER]);
                out.extend_from_slice(&number.to_be_bytes());
                out.push((u8::from(is_well) * IS_WELL) | (u8::from(sees_dead) * SEES_DEAD));
            }
        }
    }
}
