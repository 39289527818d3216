use std::iter::FusedIterator;

use super::{decode_message, kind};
use crate::{DecodeError, Message};

/// Bytes of a compound before its parts: the type and the count.
pub const COMPOUND_OVERHEAD: usize = 2;
/// Bytes that a compound adds for each part: its length.
pub const PART_OVERHEAD: usize = 2;
/// Maximum number of parts in a compound, whose count is one byte.
pub const MAX_PARTS: usize = 255;
/// Maximum length of a part in bytes. The field for the length has 16 bits.
pub const MAX_PART: usize = 65_535;

/// Decodes the messages of a body, which is a bare message or a compound of bare messages.
///
/// A compound that is cut off yields the messages before the cut and then one
/// [`DecodeError::Truncated`]. Any other invalid message yields its own error, and decoding
/// continues with the next one.
pub fn messages(
    body: &[u8],
) -> impl FusedIterator<Item = Result<Message<'_>, DecodeError>> + Clone {
    split(body).map(|part| part.and_then(decode_message))
}

/// Splits a body into encoded messages, each for [`decode_message`].
#[must_use]
pub fn split(body: &[u8]) -> Split<'_> {
    match body {
        [kind::COMPOUND, rest @ ..] => Split { bare: None, parts: parts(rest) },
        bare => Split { bare: Some(bare), parts: Parts::NONE },
    }
}

/// Iterator returned by [`split`].
#[derive(Clone, Debug)]
pub struct Split<'a> {
    bare: Option<&'a [u8]>,
    parts: Parts<'a>,
}

impl<'a> Iterator for Split<'a> {
    type Item = Result<&'a [u8], DecodeError>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(bare) = self.bare.take() {
            return Some(Ok(bare));
        }
        match self.parts.next()? {
            Part::Whole(part) => Some(Ok(part)),
            Part::Truncated { .. } => Some(Err(DecodeError::Truncated)),
        }
    }
}

impl FusedIterator for Split<'_> {}

/// One part of a compound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part<'a> {
    Whole(&'a [u8]),
    /// The compound is cut off. `lost` counts this part and all that follow.
    Truncated {
        lost: u32,
    },
}

/// Splits a compound into parts (memberlist's `decodeCompoundMessage`). `compound` is the body
/// without its type byte.
pub(crate) fn parts(compound: &[u8]) -> Parts<'_> {
    let cut = || {
        let (&count, rest) = compound.split_first()?;
        let (lengths, rest) = rest.split_at_checked(2 * usize::from(count))?;
        Some(Parts { lengths, rest, headless: false })
    };
    cut().unwrap_or(Parts { headless: true, ..Parts::NONE })
}

#[derive(Clone, Debug)]
pub(crate) struct Parts<'a> {
    lengths: &'a [u8],
    rest: &'a [u8],
    /// `true` if the compound ends before its list of lengths does.
    headless: bool,
}

impl Parts<'_> {
    const NONE: Self = Self { lengths: &[], rest: &[], headless: false };

    /// Returns the number of bytes after the last part.
    pub(super) fn trailing_bytes(mut self) -> usize {
        self.by_ref().for_each(drop);
        self.rest.len()
    }
}

impl<'a> Iterator for Parts<'a> {
    type Item = Part<'a>;

    fn next(&mut self) -> Option<Part<'a>> {
        if std::mem::take(&mut self.headless) {
            return Some(Part::Truncated { lost: 1 });
        }
        let (length, lengths) = self.lengths.split_first_chunk()?;
        let Some((part, rest)) = self.rest.split_at_checked(u16::from_be_bytes(*length).into())
        else {
            let lost = self.lengths.len() / 2;
            *self = Parts::NONE;
            return Some(Part::Truncated { lost: u32::try_from(lost).unwrap_or(u32::MAX) });
        };
        self.lengths = lengths;
        self.rest = rest;
        Some(Part::Whole(part))
    }
}

/// Appends one body: nothing for no parts, a bare message for one, and a compound for more.
///
/// # Panics
///
/// Panics if there are more than [`MAX_PARTS`] parts, or a part exceeds [`MAX_PART`].
pub fn write_packet<'p>(parts: impl Iterator<Item = &'p [u8]> + Clone, out: &mut Vec<u8>) {
    write_parts(parts, out, |part, out| out.extend_from_slice(part));
}

/// Works like [`write_packet`], and lets `write` append each part.
pub(super) fn write_parts<'p>(
    parts: impl Iterator<Item = &'p [u8]> + Clone,
    out: &mut Vec<u8>,
    write: impl Fn(&'p [u8], &mut Vec<u8>),
) {
    let count = parts.clone().count();
    if count < 2 {
        return parts.for_each(|only| write(only, out));
    }
    out.extend_from_slice(&[kind::COMPOUND, u8::try_from(count).expect("at most 255 parts")]);
    let mut place = out.len();
    out.resize(place + PART_OVERHEAD * count, 0);
    for part in parts {
        let start = out.len();
        write(part, out);
        let length = part_length(&out[start..]);
        out[place..][..PART_OVERHEAD].copy_from_slice(&length);
        place += PART_OVERHEAD;
    }
}

/// Adds a message to a body, which may be empty, a bare message or a compound.
///
/// # Panics
///
/// Panics if the compound already has [`MAX_PARTS`] parts (see [`part_count`]), or a part exceeds
/// [`MAX_PART`].
pub fn append_part(packet: &mut Vec<u8>, part: &[u8]) {
    match part_count(packet) {
        0 if packet.is_empty() => packet.extend_from_slice(part),
        _ if packet.first() == Some(&kind::COMPOUND) => append_to_compound(packet, part),
        _ => {
            let [high, low] = part_length(packet);
            packet.splice(..0, [kind::COMPOUND, 1, high, low]);
            append_to_compound(packet, part);
        }
    }
}

fn append_to_compound(packet: &mut Vec<u8>, part: &[u8]) {
    let count = part_count(packet);
    let end_of_lengths = COMPOUND_OVERHEAD + PART_OVERHEAD * count;
    // The mark of a recipient stays behind the last part.
    let end = packet.len() - parts(packet.get(1..).unwrap_or_default()).trailing_bytes();
    packet.splice(end..end, part.iter().copied());
    packet.splice(end_of_lengths..end_of_lengths, part_length(part));
    let new_count = u8::try_from(count + 1).expect("at most 255 parts");
    if let Some(place) = packet.get_mut(1) {
        *place = new_count;
    }
}

/// Returns the number of messages in a body: 0 if it is empty, 1 if it is a bare message.
#[must_use]
pub fn part_count(packet: &[u8]) -> usize {
    match packet {
        [] | [kind::COMPOUND] => 0,
        [kind::COMPOUND, count, ..] => usize::from(*count),
        [..] => 1,
    }
}

/// Returns `true` if the packet is a compound, and `false` if it is a bare message.
#[must_use]
pub const fn is_compound(packet: &[u8]) -> bool {
    matches!(packet, [kind::COMPOUND, ..])
}

fn part_length(part: &[u8]) -> [u8; 2] {
    u16::try_from(part.len()).expect("a part has at most 65535 bytes").to_be_bytes()
}
