use crate::SECOND_DIALECT;
use crate::reader::{Reader, write_name};

/// A typed message for one member, in a packet of its own. It needs version 3 of the second dialect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Note<'a> {
    /// The name of the member that sends it.
    pub sender: &'a str,
    /// The name of the message.
    pub name: &'a str,
    /// The encoding of the message, as in [`Body`](super::Body).
    pub codec: u8,
    /// The message, which is not compressed.
    pub message: &'a [u8],
}

const START: [u8; 2] = [SECOND_DIALECT, 6];

impl<'a> Note<'a> {
    /// Creates a note. Both names must have 1 to [`crate::MAX_NAME`] bytes.
    #[must_use]
    pub const fn new(sender: &'a str, name: &'a str, codec: u8, message: &'a [u8]) -> Self {
        Self { sender, name, codec, message }
    }

    /// Appends the encoded packet.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&START);
        write_name(self.sender, out);
        write_name(self.name, out);
        out.push(self.codec);
        out.extend_from_slice(self.message);
    }

    /// Decodes the body of a packet. Returns `None` if it has another type, or is invalid.
    #[must_use]
    pub fn decode(body: &'a [u8]) -> Option<Self> {
        let mut reader = Reader(body.strip_prefix(&START)?);
        let (sender, name) = (reader.name().ok()?, reader.name().ok()?);
        Some(Self { sender, name, codec: reader.u8().ok()?, message: reader.0 })
    }
}
