use crate::reader::{Reader, write_name};
use crate::{DecodeError, SeqNo};

/// The number of random bytes that each side adds to the first message. Because of them, a recorded
/// stream cannot be replayed.
pub const SALT: usize = 16;

/// The purpose of a stream, as the dialer states it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Opening<'a> {
    /// Calls of the dialer, with the listener's answers.
    Session,
    /// Bytes of the application, for the listener's subscribers to this name.
    Bytes {
        /// The name of the stream.
        name: &'a str,
    },
    /// A message for many members, which the listener passes on.
    Transfer,
    /// Asks the listener to connect to a member, and to copy all further bytes. Since dialect 5.
    Relay {
        /// The name of that member.
        to: &'a str,
    },
    /// A relay announces that all further bytes are a member's new stream. Since dialect 5.
    Relayed {
        /// The name of that member.
        from: &'a str,
    },
    /// One record, which the listener sends back. Since dialect 5.
    Test,
    /// Records in both directions, each with the body of a packet. Since dialect 5.
    Packets,
}

const SESSION: u8 = 1;
const BYTES: u8 = 2;
const TRANSFER: u8 = 3;
const RELAY: u8 = 4;
const RELAYED: u8 = 5;
const TEST: u8 = 6;
const PACKETS: u8 = 7;

impl<'a> Opening<'a> {
    /// The number of the first message on these streams.
    pub const NUMBER: SeqNo = SeqNo(0);

    /// Encodes the opening with the dialer's random bytes, for [`Keying::Shared`].
    ///
    /// # Panics
    ///
    /// Panics if the name is longer than [`crate::MAX_NAME`].
    #[must_use]
    pub fn encode(self, salt: &[u8; SALT]) -> Vec<u8> {
        let mut out = salt.to_vec();
        let (kind, name) = match self {
            Self::Session => (SESSION, None),
            Self::Bytes { name } => (BYTES, Some(name)),
            Self::Transfer => (TRANSFER, None),
            Self::Relay { to } => (RELAY, Some(to)),
            Self::Relayed { from } => (RELAYED, Some(from)),
            Self::Test => (TEST, None),
            Self::Packets => (PACKETS, None),
        };
        out.push(kind);
        if let Some(name) = name {
            write_name(name, &mut out);
        }
        out
    }

    /// Works like [`Opening::encode`], and proposes a keying.
    ///
    /// # Panics
    ///
    /// Panics if the name is longer than [`crate::MAX_NAME`].
    #[must_use]
    pub fn encode_with(self, salt: &[u8; SALT], keying: Keying) -> Vec<u8> {
        [&self.encode(salt), keying.suffix()].concat()
    }

    /// Decodes an opening and the random bytes.
    ///
    /// # Errors
    ///
    /// Fails if it is cut off, or has a purpose that this version does not know.
    pub fn decode(payload: &'a [u8]) -> Result<(Self, [u8; SALT]), DecodeError> {
        Self::decode_with(payload).map(|(opening, salt, _)| (opening, salt))
    }

    /// Works like [`Opening::decode`], and also returns the keying that the dialer proposes.
    ///
    /// # Errors
    ///
    /// Fails if it is cut off, or has a purpose that this version does not know.
    pub fn decode_with(payload: &'a [u8]) -> Result<(Self, [u8; SALT], Keying), DecodeError> {
        let mut reader = Reader(payload);
        let salt = reader.array()?;
        let opening = match reader.u8()? {
            SESSION => Self::Session,
            BYTES => Self::Bytes { name: reader.name()? },
            TRANSFER => Self::Transfer,
            RELAY => Self::Relay { to: reader.name()? },
            RELAYED => Self::Relayed { from: reader.name()? },
            TEST => Self::Test,
            PACKETS => Self::Packets,
            _ => return Err(DecodeError::UnsupportedType),
        };
        Ok((opening, salt, Keying::of(reader.0)))
    }
}

/// The key of the records of a stream. The dialer proposes it at the end of its [`Opening`], and the
/// listener confirms it after its random bytes. Dialect 1 ignores the proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Keying {
    /// The cluster's key, with a random nonce in each record.
    Shared,
    /// A key that is derived from the cluster's key and the random bytes of both sides, with the
    /// position of a record as its nonce.
    Derived,
}

/// The bit for [`Keying::Derived`]. The other bits of its byte are free.
const DERIVED: u8 = 1;

impl Keying {
    /// The first version of the second dialect that knows [`Keying::Derived`].
    pub const DIALECT: u8 = 2;

    /// Returns the payload of [`Accepted::Yes`].
    #[must_use]
    pub fn encode_answer(self, salt: &[u8; SALT]) -> Vec<u8> {
        [salt, self.suffix()].concat()
    }

    /// Decodes the payload of [`Accepted::Yes`] into the keying and the listener's random bytes.
    ///
    /// # Errors
    ///
    /// Fails if it is cut off.
    pub fn decode_answer(payload: &[u8]) -> Result<(Self, [u8; SALT]), DecodeError> {
        let mut reader = Reader(payload);
        let salt = reader.array()?;
        Ok((Self::of(reader.0), salt))
    }

    const fn suffix(self) -> &'static [u8] {
        match self {
            Self::Shared => &[],
            Self::Derived => &[DERIVED],
        }
    }

    const fn of(suffix: &[u8]) -> Self {
        match suffix {
            [flags, ..] if *flags & DERIVED != 0 => Self::Derived,
            _ => Self::Shared,
        }
    }
}

/// The listener's answer to an [`Opening`]. It is sent as an ack, in which these are the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Accepted {
    /// Another node is at this address. The payload is its name.
    OtherNode,
    /// The stream is open. [`Keying::decode_answer`] reads the payload.
    Yes,
    /// Nobody on the listener waits for streams of this name.
    NoSubscriber,
    /// The listener has too many streams.
    TooMany,
}

impl Accepted {
    /// Returns the number of the ack.
    #[must_use]
    pub const fn number(self) -> SeqNo {
        SeqNo(match self {
            Self::OtherNode => 0,
            Self::Yes => 1,
            Self::NoSubscriber => 2,
            Self::TooMany => 3,
        })
    }

    /// Returns the answer with this number.
    #[must_use]
    pub fn of(number: SeqNo) -> Option<Self> {
        let all = [Self::OtherNode, Self::Yes, Self::NoSubscriber, Self::TooMany];
        all.into_iter().find(|answer| answer.number() == number)
    }
}
