use super::payload::Aad;
use super::{Envelope, OpenError, Scratch};
use crate::lzw::{self, LzwError};
use crate::memberlist::{self, Compressed, Part, decode_message, kind};

/// Maximum number of compounds and compressed messages that may be nested in a packet.
pub const MAX_DEPTH: usize = 4;
/// Maximum number of bytes that all compressed parts of a datagram may decompress to. Each part
/// counts for at least 1 KiB.
pub const MAX_PACKET_DECOMPRESSED: usize = 128 * 1024;
/// Minimum charge for a compressed part, in bytes. Setting up the decompression table takes time
/// even for tiny output, and a datagram full of tiny parts could keep a node busy for tens of
/// milliseconds.
const MIN_CHARGE: usize = 1024;

/// The result of opening a packet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Opened {
    /// Number of parts that could not be unwrapped and were skipped. Parts of a compound that was
    /// delivered whole are not included.
    pub refused: u32,
    /// Why the first skipped part was rejected.
    pub reason: Option<OpenError>,
}

impl Envelope {
    /// Removes the label, encryption, checksum and compression of a datagram, in that order, and
    /// passes every body in it to `deliver`.
    ///
    /// Most packets have a single body. Only a compound that contains compressed messages or
    /// compounds is split: each of its parts is then delivered separately, up to [`MAX_DEPTH`] and
    /// [`MAX_PACKET_DECOMPRESSED`]. A part that cannot be unwrapped is counted in [`Opened`] and
    /// does not affect the others. Bodies are never empty, but may still be malformed.
    pub fn open_packet(
        &self,
        datagram: &[u8],
        scratch: &mut Scratch,
        mut deliver: impl FnMut(&[u8]),
    ) -> Result<Opened, OpenError> {
        let payload = self.strip_label(datagram)?;
        let Scratch { decrypted, expanded, .. } = scratch;
        let plain = self.plaintext(payload, decrypted)?;
        let body = strip_checksum(plain)?;
        let mut expansion = Expansion {
            budget: MAX_PACKET_DECOMPRESSED,
            opened: Opened::default(),
            deliver: &mut deliver,
        };
        expansion.expand(body, expanded)?;
        Ok(expansion.opened)
    }

    pub(crate) fn strip_label<'d>(&self, datagram: &'d [u8]) -> Result<&'d [u8], OpenError> {
        let (label, rest) = split_label(datagram)?;
        match (self.skip_inbound_label_check, label) {
            (true, Some(_)) => Err(OpenError::LabelUnexpected),
            (true, None) => Ok(rest),
            (false, label) if label.unwrap_or_default() == self.label.as_bytes() => Ok(rest),
            (false, _) => Err(OpenError::LabelMismatch),
        }
    }

    fn plaintext<'d>(
        &self,
        payload: &'d [u8],
        decrypted: &'d mut Vec<u8>,
    ) -> Result<&'d [u8], OpenError> {
        if self.keyring.is_empty() {
            return Ok(payload);
        }
        let aad = Aad::new(&[], self.label.as_bytes());
        match self.decrypt(payload, aad.as_slice(), decrypted) {
            Ok(()) => Ok(decrypted),
            Err(_) if !self.verify_incoming => Ok(payload),
            Err(OpenError::Padding) => Err(OpenError::Padding),
            Err(_) if looks_plain(payload) => Err(OpenError::NotEncrypted),
            Err(error) => Err(error),
        }
    }
}

/// Splits off the label header, if there is one.
fn split_label(bytes: &[u8]) -> Result<(Option<&[u8]>, &[u8]), OpenError> {
    let Some(rest) = bytes.strip_prefix(&[kind::LABEL]) else { return Ok((None, bytes)) };
    let (&length, rest) = rest.split_first().ok_or(OpenError::LabelMalformed)?;
    match rest.split_at_checked(length.into()) {
        Some((label, rest)) if !label.is_empty() => Ok((Some(label), rest)),
        _ => Err(OpenError::LabelMalformed),
    }
}

/// Returns `true` if a payload that cannot be decrypted is plaintext. The first byte of a ping or
/// an indirect ping could also be an encryption version, so these count only if they decode.
fn looks_plain(payload: &[u8]) -> bool {
    match payload.first() {
        Some(&kind::PING | &kind::INDIRECT_PING | &kind::SHORT_PING) => {
            decode_message(payload).is_ok()
        }
        Some(&kind) => (kind::ACK..=kind::CHECKSUM).contains(&kind),
        None => false,
    }
}

fn strip_checksum(plain: &[u8]) -> Result<&[u8], OpenError> {
    let Some(rest) = plain.strip_prefix(&[kind::CHECKSUM]) else { return Ok(plain) };
    let (stated, body) = rest.split_first_chunk().ok_or(OpenError::Checksum)?;
    if crc32fast::hash(body) == u32::from_be_bytes(*stated) {
        Ok(body)
    } else {
        Err(OpenError::Checksum)
    }
}

struct Expansion<'e> {
    /// Remaining number of bytes that may be decompressed.
    budget: usize,
    opened: Opened,
    deliver: &'e mut dyn FnMut(&[u8]),
}

impl Expansion<'_> {
    /// Unwraps one message. `buffers` has one buffer for each level still allowed.
    fn expand(&mut self, message: &[u8], buffers: &mut [Vec<u8>]) -> Result<(), OpenError> {
        match message {
            [] => Err(OpenError::Empty),
            [kind::COMPRESS, body @ ..] => self.expand_compressed(body, buffers),
            [kind::COMPOUND, parts @ ..] if has_nested(parts) => self.expand_parts(parts, buffers),
            _ => {
                (self.deliver)(message);
                Ok(())
            }
        }
    }

    fn expand_compressed(&mut self, body: &[u8], buffers: &mut [Vec<u8>]) -> Result<(), OpenError> {
        let (buffer, buffers) = buffers.split_first_mut().ok_or(OpenError::TooDeep)?;
        buffer.clear();
        if self.budget == 0 {
            return Err(OpenError::DecompressedTooLong);
        }
        let result = decompress(body, self.budget, buffer);
        self.budget = match result {
            Err(OpenError::DecompressedTooLong) => 0,
            _ => self.budget.saturating_sub(buffer.len().max(MIN_CHARGE)),
        };
        result?;
        self.expand(buffer, buffers)
    }

    fn expand_parts(&mut self, parts: &[u8], buffers: &mut [Vec<u8>]) -> Result<(), OpenError> {
        let (_, buffers) = buffers.split_first_mut().ok_or(OpenError::TooDeep)?;
        for part in memberlist::parts(parts) {
            match part {
                Part::Whole(part) => {
                    let result = self.expand(part, buffers);
                    result.unwrap_or_else(|error| self.refuse(1, error));
                }
                Part::Truncated { lost } => self.refuse(lost, OpenError::Truncated),
            }
        }
        Ok(())
    }

    fn refuse(&mut self, parts: u32, reason: OpenError) {
        self.opened.refused = self.opened.refused.saturating_add(parts);
        self.opened.reason.get_or_insert(reason);
    }
}

/// Returns `true` if a compound contains parts that must be unwrapped before they can be decoded.
fn has_nested(compound: &[u8]) -> bool {
    memberlist::parts(compound)
        .any(|part| matches!(part, Part::Whole([kind::COMPOUND | kind::COMPRESS, ..])))
}

/// Appends the decompressed form of a message. `body` has no type byte.
pub(crate) fn decompress(body: &[u8], limit: usize, out: &mut Vec<u8>) -> Result<(), OpenError> {
    let Ok(Compressed { algorithm: 0, buffer }) = memberlist::compressed(body) else {
        return Err(OpenError::Compression);
    };
    lzw::decompress(buffer, limit, out).map_err(|error| match error {
        LzwError::Truncated | LzwError::UnknownCode => OpenError::Decompress,
        LzwError::TooLong => OpenError::DecompressedTooLong,
    })
}
