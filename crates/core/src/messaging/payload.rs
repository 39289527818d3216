//! The bytes of a typed message, and the marks that say how to read them.
//!
//! The head of a message has no room for names. The name of a program's codec therefore follows the
//! value, and the name of a compressor follows the compressed bytes. Each ends with its length.

use std::fmt;

use bytes::Bytes;
use mingle_messaging::MAX_MESSAGE;

use super::error::NotSent;

/// The bytes of a message, and their encoding.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Payload {
    /// The number of a built-in codec.
    pub(crate) codec: u8,
    /// The number of bytes after decompression, or 0 if they are not compressed. The highest bits are
    /// [`NAMED_COMPRESSOR`] and [`NAMED_CODEC`].
    pub(crate) plain: u32,
    pub(crate) bytes: Bytes,
}

// mingle 0.2 refuses a length with one of these bits. It would ignore a new number of a codec for raw
// subscribers, and pass the name on as a part of the message.
const NAMED_COMPRESSOR: u32 = 1 << 31;
const NAMED_CODEC: u32 = 1 << 30;

/// The only compressor whose name is not sent.
pub(super) const LZ4: &str = "lz4";

pub(super) const RAW: u8 = 0;
pub(super) const POSTCARD: u8 = 1;
pub(super) const MESSAGE_PACK: u8 = 2;
pub(super) const JSON: u8 = 3;

/// The codec of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format<'a> {
    BuiltIn(u8),
    Custom(&'a str),
}

/// The content of a compressed message, as its sender describes it.
pub(super) struct Compressed<'a> {
    pub(super) compressor: &'a str,
    /// The number of bytes after decompression.
    pub(super) length: usize,
    pub(super) bytes: &'a [u8],
}

impl Payload {
    pub(crate) const fn raw(bytes: Bytes) -> Self {
        Self::built_in(RAW, bytes)
    }

    pub(super) const fn built_in(codec: u8, bytes: Bytes) -> Self {
        Self { codec, plain: 0, bytes }
    }

    pub(super) fn custom(codec: &str, value: Vec<u8>) -> Self {
        Self { codec: RAW, plain: NAMED_CODEC, bytes: with_name(value, codec) }
    }

    /// Refuses a payload that is too long for a message.
    pub(crate) fn checked(self) -> Result<Self, NotSent> {
        let (length, limit) = (self.bytes.len(), MAX_MESSAGE);
        if length > limit { Err(NotSent::TooLong { length, limit }) } else { Ok(self) }
    }

    /// Returns the codec of a payload that is not compressed.
    pub(super) fn format(&self) -> Result<Format<'_>, String> {
        if self.plain & NAMED_CODEC == 0 {
            return Ok(Format::BuiltIn(self.codec));
        }
        split_name(&self.bytes, "codec").map(|(_, name)| Format::Custom(name))
    }

    /// Returns the bytes that the codec wrote, of a payload that is not compressed.
    pub(super) fn into_value(mut self) -> Result<Bytes, String> {
        if self.plain & NAMED_CODEC != 0 {
            let length = split_name(&self.bytes, "codec")?.0.len();
            self.bytes.truncate(length);
        }
        Ok(self.bytes)
    }

    /// Returns this message with the bytes that a compressor made of it.
    pub(super) fn with_compressed(&self, compressor: &str, bytes: Vec<u8>) -> Self {
        let length = u32::try_from(self.bytes.len()).expect("only short messages are compressed");
        let (mark, bytes) = match compressor {
            LZ4 => (0, bytes.into()),
            name => (NAMED_COMPRESSOR, with_name(bytes, name)),
        };
        Self { codec: self.codec, plain: self.plain | mark | length, bytes }
    }

    /// Returns `None` if the message is not compressed.
    pub(super) fn compressed(&self) -> Result<Option<Compressed<'_>>, String> {
        let length = (self.plain & !(NAMED_COMPRESSOR | NAMED_CODEC)) as usize;
        let (bytes, compressor) = match self.plain & NAMED_COMPRESSOR {
            0 if length == 0 => return Ok(None),
            0 => (&*self.bytes, LZ4),
            _ => split_name(&self.bytes, "compressor")?,
        };
        Ok(Some(Compressed { compressor, length, bytes }))
    }

    /// Returns this message with its decompressed bytes.
    pub(super) fn with_decompressed(&self, bytes: Vec<u8>) -> Self {
        Self { codec: self.codec, plain: self.plain & NAMED_CODEC, bytes: bytes.into() }
    }
}

impl Format<'_> {
    /// Returns the name of a built-in codec.
    pub(super) const fn name_of(codec: u8) -> &'static str {
        match codec {
            POSTCARD => "postcard",
            MESSAGE_PACK => "messagepack",
            JSON => "json",
            _ => "unknown",
        }
    }
}

impl fmt::Display for Format<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::BuiltIn(RAW) => f.write_str("raw bytes"),
            Self::BuiltIn(codec) => write!(f, "the built-in codec `{}`", Self::name_of(codec)),
            Self::Custom(name) => write!(f, "the codec `{}`", name.escape_debug()),
        }
    }
}

fn with_name(mut bytes: Vec<u8>, name: &str) -> Bytes {
    bytes.reserve_exact(name.len() + 1);
    bytes.extend_from_slice(name.as_bytes());
    bytes.push(u8::try_from(name.len()).expect("the name has been checked"));
    bytes.into()
}

fn split_name<'a>(bytes: &'a [u8], of: &str) -> Result<(&'a [u8], &'a str), String> {
    let split = || {
        let (&length, rest) = bytes.split_last()?;
        let (content, name) = rest.split_at_checked(rest.len().checked_sub(length.into())?)?;
        Some((content, str::from_utf8(name).ok()?))
    };
    split().ok_or_else(|| format!("the name of its {of} is corrupt"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_the_bytes_and_are_marked_in_the_length() {
        let payload = Payload::custom("pb", b"value".to_vec());
        assert_eq!((payload.codec, payload.plain), (0, 0x4000_0000));
        assert_eq!(payload.bytes, "valuepb\x02");
        let packed = payload.with_compressed("zip", b"v".to_vec());
        assert_eq!((packed.plain, &*packed.bytes), (0xc000_0008, &b"vzip\x03"[..]));
        let packed = payload.with_compressed(LZ4, b"v".to_vec());
        assert_eq!((packed.plain, &*packed.bytes), (0x4000_0008, &b"v"[..]));
    }

    #[test]
    fn a_damaged_name_is_an_error() {
        for bytes in [&b""[..], b"\x01", b"ab\x03", b"\xff\x01"] {
            let marked = |plain| Payload { codec: RAW, plain, bytes: bytes.into() };
            let damaged = |of| Some(format!("the name of its {of} is corrupt"));
            assert_eq!(marked(NAMED_CODEC).format().err(), damaged("codec"));
            assert_eq!(marked(NAMED_CODEC).into_value().err(), damaged("codec"));
            assert_eq!(marked(NAMED_COMPRESSOR | 9).compressed().err(), damaged("compressor"));
        }
    }

    #[test]
    fn the_name_of_a_peers_codec_is_escaped() {
        assert_eq!(Format::Custom("a\n\x1b").to_string(), r"the codec `a\n\u{1b}`");
    }
}
