//! The elements of encoded digests and deltas.
//!
//! A *number* has seven bits in each byte, the lowest first (LEB128). A *word* has eight bytes,
//! big-endian. Bytes and text have their length in front, as a number.

use bytes::Buf;

/// The bytes are cut off or invalid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, thiserror::Error)]
#[error("the bytes are cut off or invalid")]
#[non_exhaustive]
pub struct Malformed;

/// Appends a number.
pub fn put_number(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

/// Appends a word.
pub fn put_word(word: u64, out: &mut Vec<u8>) {
    out.extend_from_slice(&word.to_be_bytes());
}

/// Appends bytes with their length in front.
pub fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_number(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Reads elements from the start of some bytes.
#[derive(Debug)]
pub struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    /// Starts at the first byte.
    #[must_use]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Returns the bytes that have not been read.
    #[must_use]
    pub const fn rest(&self) -> &'a [u8] {
        self.0
    }

    /// Reads a number.
    pub fn number(&mut self) -> Result<u64, Malformed> {
        get_number(&mut self.0)
    }

    /// Reads a word.
    pub fn word(&mut self) -> Result<u64, Malformed> {
        get_word(&mut self.0)
    }

    /// Reads bytes with their length in front.
    pub fn bytes(&mut self) -> Result<&'a [u8], Malformed> {
        let length = self.index()?;
        self.0.split_off(..length).ok_or(Malformed)
    }

    pub(crate) fn index(&mut self) -> Result<usize, Malformed> {
        usize::try_from(self.number()?).map_err(|_| Malformed)
    }
}

/// Reads a number from bytes that may be in pieces.
pub fn get_number(bytes: &mut (impl Buf + ?Sized)) -> Result<u64, Malformed> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = bytes.try_get_u8().map_err(|_| Malformed)?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(number);
        }
    }
    Err(Malformed)
}

/// Reads a word from bytes that may be in pieces.
pub fn get_word(bytes: &mut (impl Buf + ?Sized)) -> Result<u64, Malformed> {
    bytes.try_get_u64().map_err(|_| Malformed)
}
