//! Pings and acks without the names of their fields, which are most of what an idle node sends.
//!
//! Only members with version 2 of the second dialect understand them. They decode to the same
//! messages as the long forms, and can be parts of a compound like those.

use super::kind;
use crate::reader::{Reader, write_name};
use crate::{Ack, Address, DecodeError, Ip, Ping, SeqNo, Source};

/// Returns whether a bare message is a ping or an ack in the short form.
#[must_use]
pub const fn is_short(part: &[u8]) -> bool {
    matches!(part, [kind::SHORT_PING | kind::SHORT_ACK, ..])
}

impl Ping<'_> {
    /// Appends the short form. Receivers reject it unless it has both names.
    ///
    /// # Panics
    ///
    /// Panics if a name is longer than [`crate::MAX_NAME`].
    pub fn encode_short(&self, out: &mut Vec<u8>) {
        out.push(kind::SHORT_PING);
        out.extend_from_slice(&self.seq.0.to_be_bytes());
        write_name(self.node, out);
        write_name(self.source.node, out);
        if let Some(address) = &self.source.address {
            out.extend_from_slice(&address.port.to_be_bytes());
            out.extend_from_slice(address.ip.as_bytes());
        }
    }
}

impl Ack<'_> {
    /// Appends the short form.
    pub fn encode_short(&self, out: &mut Vec<u8>) {
        out.push(kind::SHORT_ACK);
        out.extend_from_slice(&self.seq.0.to_be_bytes());
        out.extend_from_slice(self.payload);
    }
}

pub(super) fn ping(body: &[u8]) -> Result<Ping<'_>, DecodeError> {
    let mut reader = Reader(body);
    let (seq, node, sender) = (SeqNo(reader.u32()?), reader.name()?, reader.name()?);
    let mut source = Source { address: None, node: sender };
    if !reader.0.is_empty() {
        let port = u16::from_be_bytes(reader.array()?);
        let ip = Ip::from_bytes(reader.0).ok_or(DecodeError::AddressLength)?;
        source.address = (port > 0).then_some(Address { ip, port });
    }
    Ok(Ping { seq, node, source })
}

pub(super) fn ack(body: &[u8]) -> Result<Ack<'_>, DecodeError> {
    let mut reader = Reader(body);
    Ok(Ack { seq: SeqNo(reader.u32()?), payload: reader.0 })
}
