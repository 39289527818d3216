/// The encoding of strings and bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// The old format, for gossip. Strings and bytes look the same, and str8 and bin are not used.
    Raw,
    /// The newer format with str and bin, for the agent's RPC.
    StrBin,
}

/// Appends values to a buffer.
///
/// Panics if a value is longer than 2^32 - 1, which MessagePack cannot encode.
#[derive(Debug)]
pub struct Writer<'a> {
    out: &'a mut Vec<u8>,
    dialect: Dialect,
}

impl<'a> Writer<'a> {
    /// Creates a writer that appends to `out` in the gossip dialect.
    #[must_use]
    pub const fn new(out: &'a mut Vec<u8>) -> Self {
        Self::with_dialect(out, Dialect::Raw)
    }

    /// Creates a writer that appends to `out` in the given dialect.
    #[must_use]
    pub const fn with_dialect(out: &'a mut Vec<u8>, dialect: Dialect) -> Self {
        Self { out, dialect }
    }

    /// Reserves space for `bytes` more bytes.
    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.out.reserve(bytes);
    }

    /// Writes nil.
    pub fn nil(&mut self) -> &mut Self {
        self.raw(&[0xc0])
    }

    /// Writes a boolean.
    pub fn bool(&mut self, value: bool) -> &mut Self {
        self.raw(&[0xc2 | u8::from(value)])
    }

    /// Writes an unsigned integer in its shortest form.
    pub fn u64(&mut self, number: u64) -> &mut Self {
        if let Ok(number) = u8::try_from(number) {
            if number > 0x7f {
                self.raw(&[0xcc]);
            }
            self.raw(&[number])
        } else if let Ok(number) = u16::try_from(number) {
            self.raw(&[0xcd]).raw(&number.to_be_bytes())
        } else if let Ok(number) = u32::try_from(number) {
            self.raw(&[0xce]).raw(&number.to_be_bytes())
        } else {
            self.raw(&[0xcf]).raw(&number.to_be_bytes())
        }
    }

    /// Writes an integer in its shortest form, as unsigned unless it is negative.
    pub fn i64(&mut self, number: i64) -> &mut Self {
        if let Ok(number) = u64::try_from(number) {
            self.u64(number)
        } else if number >= -32 {
            self.raw(&number.to_be_bytes()[7..])
        } else if let Ok(number) = i8::try_from(number) {
            self.raw(&[0xd0]).raw(&number.to_be_bytes())
        } else if let Ok(number) = i16::try_from(number) {
            self.raw(&[0xd1]).raw(&number.to_be_bytes())
        } else if let Ok(number) = i32::try_from(number) {
            self.raw(&[0xd2]).raw(&number.to_be_bytes())
        } else {
            self.raw(&[0xd3]).raw(&number.to_be_bytes())
        }
    }

    /// Writes a 64-bit floating-point number.
    pub fn f64(&mut self, number: f64) -> &mut Self {
        self.raw(&[0xcb]).raw(&number.to_be_bytes())
    }

    /// Writes text.
    pub fn str(&mut self, text: &str) -> &mut Self {
        let str8 = match self.dialect {
            Dialect::Raw => None,
            Dialect::StrBin => Some(0xd9),
        };
        let fixed = Some((0xa0, 32));
        self.head(text.len(), Heads { fixed, byte: str8, word: 0xda, long: 0xdb });
        self.raw(text.as_bytes())
    }

    /// Writes bytes. Empty bytes are written as an empty value, not as nil.
    pub fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        self.bytes_head(bytes.len()).raw(bytes)
    }

    /// Writes bytes, or nil if `bytes` is empty.
    pub fn bytes_or_nil(&mut self, bytes: &[u8]) -> &mut Self {
        if bytes.is_empty() { self.nil() } else { self.bytes(bytes) }
    }

    /// Writes the head of a byte string. The caller must append exactly `length` bytes.
    pub fn bytes_head(&mut self, length: usize) -> &mut Self {
        let heads = match self.dialect {
            Dialect::Raw => Heads { fixed: Some((0xa0, 32)), byte: None, word: 0xda, long: 0xdb },
            Dialect::StrBin => Heads { fixed: None, byte: Some(0xc4), word: 0xc5, long: 0xc6 },
        };
        self.head(length, heads)
    }

    /// Writes the head of an array. The caller must append exactly `values` values.
    pub fn array(&mut self, values: usize) -> &mut Self {
        self.head(values, Heads { fixed: Some((0x90, 16)), byte: None, word: 0xdc, long: 0xdd })
    }

    /// Writes the head of a map. The caller must append exactly `pairs` pairs.
    pub fn map(&mut self, pairs: usize) -> &mut Self {
        self.head(pairs, Heads { fixed: Some((0x80, 16)), byte: None, word: 0xde, long: 0xdf })
    }

    /// Appends bytes unchanged, such as a value that is already encoded.
    pub fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.out.extend_from_slice(bytes);
        self
    }

    fn head(&mut self, length: usize, heads: Heads) -> &mut Self {
        match (heads.fixed, heads.byte) {
            (Some((marker, limit)), _) if length < limit => {
                self.raw(&[marker | u8::try_from(length).expect("below 32")])
            }
            (_, Some(marker)) if length <= 0xff => {
                self.raw(&[marker, u8::try_from(length).expect("below 256")])
            }
            _ => self.long_head(length, heads),
        }
    }

    fn long_head(&mut self, length: usize, heads: Heads) -> &mut Self {
        if let Ok(length) = u16::try_from(length) {
            return self.raw(&[heads.word]).raw(&length.to_be_bytes());
        }
        let length = u32::try_from(length).expect("values are shorter than 4 GiB");
        self.raw(&[heads.long]).raw(&length.to_be_bytes())
    }
}

/// The markers for one type. The length decides which of them is used.
#[derive(Clone, Copy)]
struct Heads {
    fixed: Option<(u8, usize)>,
    byte: Option<u8>,
    word: u8,
    long: u8,
}
