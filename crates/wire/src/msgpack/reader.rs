use thiserror::Error;

/// Why a value could not be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ReadError {
    /// The input ends inside a value.
    #[error("at least {needed} more bytes are needed")]
    Truncated {
        /// Minimum number of missing bytes. The peer may have chosen it, so do not allocate by it.
        needed: usize,
    },
    /// The value has the wrong type for its field, or is not valid MessagePack.
    #[error("the value has another type than its field")]
    Type,
    /// The number does not fit the type of its field.
    #[error("the number does not fit its field")]
    Range,
    /// A text is not UTF-8. Go accepts any bytes as text, but no honest node sends them.
    #[error("the text is not utf-8")]
    NotUtf8,
}

/// Reads values one after another from a slice, without copying.
///
/// A failed call leaves the reader before the value, except for [`Reader::structure`]. As in Go,
/// nil reads as the zero value of any type.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`.
    #[must_use]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Returns the bytes that have not been read yet.
    #[must_use]
    pub const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Reads a non-negative integer of any width.
    #[inline]
    pub fn u64(&mut self) -> Result<u64, ReadError> {
        match self.integer()? {
            Integer::Unsigned(number) => Ok(number),
            Integer::Negative(_) => Err(ReadError::Range),
        }
    }

    /// Reads an integer of any width and sign.
    #[inline]
    pub fn i64(&mut self) -> Result<i64, ReadError> {
        match self.integer()? {
            Integer::Unsigned(number) => i64::try_from(number).map_err(|_| ReadError::Range),
            Integer::Negative(number) => Ok(number),
        }
    }

    /// Reads an integer that fits 32 bits.
    #[inline]
    pub fn u32(&mut self) -> Result<u32, ReadError> {
        self.u64()?.try_into().map_err(|_| ReadError::Range)
    }

    /// Reads an integer that fits 16 bits.
    #[inline]
    pub fn u16(&mut self) -> Result<u16, ReadError> {
        self.u64()?.try_into().map_err(|_| ReadError::Range)
    }

    /// Reads an integer that fits 8 bits.
    pub fn u8(&mut self) -> Result<u8, ReadError> {
        self.u64()?.try_into().map_err(|_| ReadError::Range)
    }

    /// Reads a boolean. The integers 0 and 1 are also accepted.
    pub fn bool(&mut self) -> Result<bool, ReadError> {
        match self.token()? {
            Token::Bool(value) => Ok(value),
            Token::Nil | Token::Integer(Integer::Unsigned(0)) => Ok(false),
            Token::Integer(Integer::Unsigned(1)) => Ok(true),
            _ => Err(ReadError::Type),
        }
    }

    /// Reads a floating-point number. Integers are also accepted.
    #[expect(clippy::cast_precision_loss, reason = "Go converts integers in the same way")]
    pub fn f64(&mut self) -> Result<f64, ReadError> {
        match self.token()? {
            Token::Float(value) => Ok(value),
            Token::Integer(Integer::Unsigned(number)) => Ok(number as f64),
            Token::Integer(Integer::Negative(number)) => Ok(number as f64),
            Token::Nil => Ok(0.0),
            _ => Err(ReadError::Type),
        }
    }

    /// Reads bytes in any format except an array of integers, which cannot be borrowed and which no
    /// node sends. [`Reader::short`] accepts arrays too.
    #[inline]
    pub fn bytes(&mut self) -> Result<&'a [u8], ReadError> {
        // Fast path: nearly all names, keys and values are encoded like this.
        if let [marker @ 0xa0..=0xbf, rest @ ..] = self.rest
            && let Some((bytes, rest)) = rest.split_at_checked(usize::from(marker & 0x1f))
        {
            self.rest = rest;
            return Ok(bytes);
        }
        self.any_bytes()
    }

    fn any_bytes(&mut self) -> Result<&'a [u8], ReadError> {
        match self.token()? {
            Token::Bytes(bytes) => Ok(bytes),
            Token::Nil => Ok(&[]),
            _ => Err(ReadError::Type),
        }
    }

    /// Reads text in any format.
    #[inline]
    pub fn str(&mut self) -> Result<&'a str, ReadError> {
        str::from_utf8(self.bytes()?).map_err(|_| ReadError::NotUtf8)
    }

    /// Reads up to 16 bytes in any format, including an array of integers.
    pub fn short(&mut self) -> Result<Short, ReadError> {
        match self.token()? {
            Token::Bytes(bytes) => Ok(Short::from_bytes(bytes)),
            Token::Array(count) => self.short_array(count),
            Token::Nil => Ok(Short::from_bytes(&[])),
            _ => Err(ReadError::Type),
        }
    }

    /// Reads the head of an array and returns the number of values that the peer announces.
    pub fn array(&mut self) -> Result<u32, ReadError> {
        match self.token()? {
            Token::Array(count) => Ok(count),
            Token::Nil => Ok(0),
            _ => Err(ReadError::Type),
        }
    }

    /// Reads the head of a map and returns the number of pairs that the peer announces.
    pub fn map(&mut self) -> Result<u32, ReadError> {
        match self.token()? {
            Token::Map(count) => Ok(count),
            Token::Nil => Ok(0),
            _ => Err(ReadError::Type),
        }
    }

    /// Skips `expected` if these bytes come next; returns `None` otherwise.
    #[inline]
    pub(crate) fn literal<const N: usize>(&mut self, expected: &[u8; N]) -> Option<()> {
        let (taken, rest) = self.rest.split_first_chunk::<N>()?;
        if taken != expected {
            return None;
        }
        self.rest = rest;
        Some(())
    }

    /// Reads the next `N` bytes without decoding them.
    #[inline]
    pub(crate) fn chunk<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.rest.split_first_chunk()?;
        self.rest = rest;
        Some(*taken)
    }

    /// Skips a nil if that is the next value, and returns whether it was.
    pub fn nil(&mut self) -> bool {
        let [0xc0, rest @ ..] = self.rest else { return false };
        self.rest = rest;
        true
    }

    /// Reads a structure: a map, an array in the order of `fields`, or nil.
    ///
    /// Calls `read` with the name of each field that is present. `read` must consume the value, and
    /// must skip those of unknown fields.
    pub fn structure<E: From<ReadError>>(
        &mut self,
        fields: &[&str],
        mut read: impl FnMut(&mut Self, &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        match self.token()? {
            Token::Map(count) => {
                for _ in 0..count {
                    let key = self.bytes()?;
                    read(self, key)?;
                }
                Ok(())
            }
            Token::Array(count) => {
                for index in 0..count as usize {
                    read(self, fields.get(index).map_or(&[], |name| name.as_bytes()))?;
                }
                Ok(())
            }
            Token::Nil => Ok(()),
            _ => Err(ReadError::Type.into()),
        }
    }

    /// Skips one value of any type, including everything nested in it.
    pub fn skip(&mut self) -> Result<(), ReadError> {
        self.skip_many(1)
    }

    /// Skips `values` values.
    pub fn skip_many(&mut self, mut values: u64) -> Result<(), ReadError> {
        let start = *self;
        self.resume_skip(&mut values).inspect_err(|_| *self = start)
    }

    /// Skips `pending` values without recursion. If the input ends too early, the reader and
    /// `pending` keep the progress so far, and the call can be repeated with more bytes.
    pub fn resume_skip(&mut self, pending: &mut u64) -> Result<(), ReadError> {
        while *pending > 0 {
            let children = match self.token().map_err(|error| at_least(error, *pending))? {
                Token::Array(count) => u64::from(count),
                Token::Map(count) => 2 * u64::from(count),
                _ => 0,
            };
            *pending = (*pending - 1).saturating_add(children);
        }
        Ok(())
    }

    fn short_array(&mut self, count: u32) -> Result<Short, ReadError> {
        let mut short = Short::default();
        for _ in 0..count {
            short.push(self.u8()?);
        }
        Ok(short)
    }

    #[inline]
    fn integer(&mut self) -> Result<Integer, ReadError> {
        // Fast path: nearly every integer that nodes send is one of these.
        let (number, rest) = match self.rest {
            [number @ 0..=0x7f, rest @ ..] => (u64::from(*number), rest),
            [0xcd, a, b, rest @ ..] => (u64::from(u16::from_be_bytes([*a, *b])), rest),
            [0xce, a, b, c, d, rest @ ..] => {
                (u64::from(u32::from_be_bytes([*a, *b, *c, *d])), rest)
            }
            _ => return self.any_integer(),
        };
        self.rest = rest;
        Ok(Integer::Unsigned(number))
    }

    fn any_integer(&mut self) -> Result<Integer, ReadError> {
        match self.token()? {
            Token::Integer(integer) => Ok(integer),
            Token::Nil => Ok(Integer::Unsigned(0)),
            _ => Err(ReadError::Type),
        }
    }

    fn token(&mut self) -> Result<Token<'a>, ReadError> {
        let mut ahead = *self;
        let token = ahead.read_token()?;
        *self = ahead;
        Ok(token)
    }

    fn read_token(&mut self) -> Result<Token<'a>, ReadError> {
        let [marker] = self.take()?;
        Ok(match marker {
            0x00..=0x7f => Token::Integer(Integer::Unsigned(u64::from(marker))),
            0x80..=0x8f => Token::Map(u32::from(marker & 0x0f)),
            0x90..=0x9f => Token::Array(u32::from(marker & 0x0f)),
            0xa0..=0xbf => Token::Bytes(self.slice(usize::from(marker & 0x1f))?),
            0xc0 => Token::Nil,
            0xc1 => return Err(ReadError::Type),
            0xc2 => Token::Bool(false),
            0xc3 => Token::Bool(true),
            0xc4 | 0xd9 => self.sized8()?,
            0xc5 | 0xda => self.sized16()?,
            0xc6 | 0xdb => self.sized32()?,
            0xc7 => self.extension(|reader| Ok(u32::from(u8::from_be_bytes(reader.take()?))))?,
            0xc8 => self.extension(|reader| Ok(u32::from(u16::from_be_bytes(reader.take()?))))?,
            0xc9 => self.extension(|reader| Ok(u32::from_be_bytes(reader.take()?)))?,
            0xca => Token::Float(f64::from(f32::from_be_bytes(self.take()?))),
            0xcb => Token::Float(f64::from_be_bytes(self.take()?)),
            0xcc => Token::unsigned(u8::from_be_bytes(self.take()?)),
            0xcd => Token::unsigned(u16::from_be_bytes(self.take()?)),
            0xce => Token::unsigned(u32::from_be_bytes(self.take()?)),
            0xcf => Token::unsigned(u64::from_be_bytes(self.take()?)),
            0xd0 => Token::signed(i8::from_be_bytes(self.take()?)),
            0xd1 => Token::signed(i16::from_be_bytes(self.take()?)),
            0xd2 => Token::signed(i32::from_be_bytes(self.take()?)),
            0xd3 => Token::signed(i64::from_be_bytes(self.take()?)),
            0xd4..=0xd8 => self.extension(|_| Ok(1 << (marker - 0xd4)))?,
            0xdc => Token::Array(u32::from(u16::from_be_bytes(self.take()?))),
            0xdd => Token::Array(u32::from_be_bytes(self.take()?)),
            0xde => Token::Map(u32::from(u16::from_be_bytes(self.take()?))),
            0xdf => Token::Map(u32::from_be_bytes(self.take()?)),
            0xe0..=0xff => Token::signed(i8::from_be_bytes([marker])),
        })
    }

    fn sized8(&mut self) -> Result<Token<'a>, ReadError> {
        let length = u8::from_be_bytes(self.take()?);
        Ok(Token::Bytes(self.slice(usize::from(length))?))
    }

    fn sized16(&mut self) -> Result<Token<'a>, ReadError> {
        let length = u16::from_be_bytes(self.take()?);
        Ok(Token::Bytes(self.slice(usize::from(length))?))
    }

    fn sized32(&mut self) -> Result<Token<'a>, ReadError> {
        let length = u32::from_be_bytes(self.take()?);
        Ok(Token::Bytes(self.slice(length as usize)?))
    }

    /// Skips an extension: its length, one type byte and its content. No node sends one.
    fn extension(
        &mut self,
        length: impl FnOnce(&mut Self) -> Result<u32, ReadError>,
    ) -> Result<Token<'a>, ReadError> {
        let length = length(self)?;
        self.slice((length as usize).saturating_add(1))?;
        Ok(Token::Extension)
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], ReadError> {
        let Some((taken, rest)) = self.rest.split_first_chunk() else {
            return Err(ReadError::Truncated { needed: N - self.rest.len() });
        };
        self.rest = rest;
        Ok(*taken)
    }

    fn slice(&mut self, length: usize) -> Result<&'a [u8], ReadError> {
        let Some((taken, rest)) = self.rest.split_at_checked(length) else {
            return Err(ReadError::Truncated { needed: length - self.rest.len() });
        };
        self.rest = rest;
        Ok(taken)
    }
}

/// Up to 16 bytes stored inline: an IP address or version bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Short {
    length: usize,
    bytes: [u8; Self::MAX],
}

impl Short {
    /// Maximum number of bytes that are stored.
    pub const MAX: usize = 16;

    /// Returns the bytes, or `None` if the peer sent more than [`Short::MAX`].
    #[must_use]
    pub fn as_slice(&self) -> Option<&[u8]> {
        self.bytes.get(..self.length)
    }

    fn from_bytes(bytes: &[u8]) -> Self {
        let mut short = Self { length: bytes.len(), ..Self::default() };
        if let Some(kept) = short.bytes.get_mut(..bytes.len()) {
            kept.copy_from_slice(bytes);
        }
        short
    }

    fn push(&mut self, byte: u8) {
        if let Some(place) = self.bytes.get_mut(self.length) {
            *place = byte;
        }
        self.length += 1;
    }
}

enum Token<'a> {
    Nil,
    Bool(bool),
    Integer(Integer),
    Float(f64),
    Bytes(&'a [u8]),
    Array(u32),
    Map(u32),
    Extension,
}

enum Integer {
    Unsigned(u64),
    Negative(i64),
}

impl Token<'_> {
    fn unsigned(number: impl Into<u64>) -> Self {
        Self::Integer(Integer::Unsigned(number.into()))
    }

    fn signed(number: impl Into<i64>) -> Self {
        let number = number.into();
        let integer = u64::try_from(number).map_or(Integer::Negative(number), Integer::Unsigned);
        Self::Integer(integer)
    }
}

/// Adds one byte for each of the other pending values, because no value is shorter.
fn at_least(error: ReadError, pending: u64) -> ReadError {
    let ReadError::Truncated { needed } = error else { return error };
    let others = usize::try_from(pending - 1).unwrap_or(usize::MAX);
    ReadError::Truncated { needed: needed.saturating_add(others) }
}
