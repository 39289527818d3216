//! Messages without the names of their fields, which are about half of a ping, an ack or a claim.
//!
//! Short pings and acks need version 2 of the second dialect, and short claims version 5. They decode
//! to the same messages as the long forms, and can be parts of a compound like those.

use super::compound::write_parts;
use super::decode::{bounded_meta, bounded_name, incarnation};
use super::{claimed, decode_message, kind};
use crate::reader::{Reader, write_name};
use crate::{Ack, Address, Alive, Dead, DecodeError, Ip, Message, Ping, SeqNo, Source, Versions};

/// Returns whether a bare message has the short form.
#[must_use]
pub const fn is_short(part: &[u8]) -> bool {
    matches!(part, [kind::SHORT_PING | kind::SHORT_ACK | kind::SHORT_ALIVE | kind::SHORT_DEAD, ..])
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

/// Works like [`write_packet`](super::write_packet), but writes alive and dead claims in the short form.
///
/// An alive claim with the address of the `sender` stays long. Its recipient may respond with a
/// correction, which must not be longer than the claim.
///
/// # Panics
///
/// Panics like that function.
pub fn write_short_claims<'p>(
    parts: impl Iterator<Item = &'p [u8]> + Clone,
    sender: Address,
    out: &mut Vec<u8>,
) {
    let claim = |part| claimed(part).and_then(|_| decode_message(part).ok());
    write_parts(parts, out, |part, out| match claim(part) {
        Some(Message::Alive(Alive { incarnation, node, address, meta, versions }))
            if !address.same_endpoint(&sender) =>
        {
            out.push(kind::SHORT_ALIVE);
            out.extend_from_slice(&incarnation.get().to_be_bytes());
            write_name(node, out);
            out.extend_from_slice(&versions.0);
            out.extend_from_slice(&address.port.to_be_bytes());
            out.push(match address.ip {
                Ip::V4(_) => 4,
                Ip::V6(_) => 16,
            });
            out.extend_from_slice(address.ip.as_bytes());
            out.extend_from_slice(meta);
        }
        Some(Message::Dead(Dead { incarnation, node, from })) => {
            out.push(kind::SHORT_DEAD);
            out.extend_from_slice(&incarnation.get().to_be_bytes());
            write_name(node, out);
            out.extend_from_slice(from.as_bytes());
        }
        _ => out.extend_from_slice(part),
    });
}

pub(super) fn alive(body: &[u8]) -> Result<Alive<'_>, DecodeError> {
    let mut reader = Reader(body);
    let (incarnation, node) = (incarnation(reader.u32()?)?, reader.name()?);
    let (versions, port) = (Versions(reader.array()?), u16::from_be_bytes(reader.array()?));
    let length = reader.u8()?;
    let ip = Ip::from_bytes(reader.bytes(length.into())?).ok_or(DecodeError::AddressLength)?;
    let (address, meta) = (Address { ip, port }, bounded_meta(reader.0)?);
    Ok(Alive { incarnation, node, address, meta, versions })
}

pub(super) fn dead(body: &[u8]) -> Result<Dead<'_>, DecodeError> {
    let mut reader = Reader(body);
    let (incarnation, node) = (incarnation(reader.u32()?)?, reader.name()?);
    let from = bounded_name(str::from_utf8(reader.0).map_err(|_| DecodeError::NotUtf8)?)?;
    Ok(Dead { incarnation, node, from })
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
