//! LZW as memberlist uses it: the GIF variant with 8-bit literals, and codes packed from the lowest
//! bit (Go's `compress/lzw` with `lzw.LSB`).

use thiserror::Error;

/// Resets the table.
const CLEAR: u16 = 256;
/// Marks the end of the data.
const END: u16 = 257;
/// Value of the code counter after a clear. The first code raises it to 258, the first free code.
const FIRST: u16 = END;
/// The highest code. The encoder clears its table instead of assigning this code.
const LAST: u16 = 4095;
const MIN_WIDTH: u32 = 9;
const MAX_WIDTH: u32 = 12;

/// Why compressed data was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum LzwError {
    /// The data ends before the end code.
    #[error("the compressed data is cut off")]
    Truncated,
    /// The data uses a code that has not been assigned.
    #[error("the compressed data has an unknown code")]
    UnknownCode,
    /// The decompressed data exceeds the limit.
    #[error("the decompressed data is too long")]
    TooLong,
}

/// Appends the compressed form of `input`.
pub fn compress(input: &[u8], out: &mut Vec<u8>) {
    let mut encoder = Encoder { bits: BitWriter::new(out), next: FIRST, table: Table::new() };
    encoder.bits.put(CLEAR);
    if let Some((&first, rest)) = input.split_first() {
        let mut prefix = u16::from(first);
        for &byte in rest {
            prefix = encoder.step(prefix, byte);
        }
        encoder.emit(prefix);
    }
    encoder.bits.put(END);
    encoder.bits.finish();
}

struct Encoder<'a> {
    bits: BitWriter<'a>,
    next: u16,
    table: Table,
}

impl Encoder<'_> {
    /// Consumes one byte that follows the string of `prefix`. Returns the code for both together if
    /// there is one, and the code of the byte alone otherwise.
    fn step(&mut self, prefix: u16, byte: u8) -> u16 {
        let slot = match self.table.find(prefix, byte) {
            Found::Code(code) => return code,
            Found::Free(slot) => slot,
        };
        if self.emit(prefix) {
            self.table.insert(slot, prefix, byte, self.next);
        }
        u16::from(byte)
    }

    /// Writes a code and counts it. Returns false if that filled the table, which is then cleared.
    fn emit(&mut self, code: u16) -> bool {
        self.bits.put(code);
        self.next += 1;
        if u32::from(self.next) == 1 << self.bits.width {
            self.bits.width += 1;
        }
        if self.next < LAST {
            return true;
        }
        self.bits.put(CLEAR);
        self.bits.width = MIN_WIDTH;
        self.next = FIRST;
        self.table.clear();
        false
    }
}

/// Maps a prefix code and the byte after it to a code, in a hash table with open addressing. A slot
/// packs prefix, byte and code into 12, 8 and 12 bits. 0 marks a free slot, because no assigned
/// code is 0.
struct Table {
    slots: [u32; Self::SLOTS],
}

enum Found {
    Code(u16),
    Free(usize),
}

impl Table {
    /// A power of two, about twice the number of codes.
    const SLOTS: usize = 8192;

    fn new() -> Self {
        Self { slots: [0; Self::SLOTS] }
    }

    fn find(&self, prefix: u16, byte: u8) -> Found {
        let key = Self::key(prefix, byte);
        let mut slot = (key.wrapping_mul(0x9e37_79b1) >> 19) as usize;
        loop {
            match self.slots.get(slot) {
                Some(0) => return Found::Free(slot),
                Some(&entry) if entry >> 12 == key => return Found::Code((entry & 0xfff) as u16),
                Some(_) | None => slot = (slot + 1) % Self::SLOTS,
            }
        }
    }

    fn insert(&mut self, slot: usize, prefix: u16, byte: u8, code: u16) {
        if let Some(entry) = self.slots.get_mut(slot) {
            *entry = Self::key(prefix, byte) << 12 | u32::from(code);
        }
    }

    fn clear(&mut self) {
        self.slots.fill(0);
    }

    const fn key(prefix: u16, byte: u8) -> u32 {
        (prefix as u32) << 8 | byte as u32
    }
}

struct BitWriter<'a> {
    out: &'a mut Vec<u8>,
    pending: u32,
    count: u32,
    width: u32,
}

impl<'a> BitWriter<'a> {
    const fn new(out: &'a mut Vec<u8>) -> Self {
        Self { out, pending: 0, count: 0, width: MIN_WIDTH }
    }

    fn put(&mut self, code: u16) {
        self.pending |= u32::from(code) << self.count;
        self.count += self.width;
        while self.count >= 8 {
            self.out.push((self.pending & 0xff) as u8);
            self.pending >>= 8;
            self.count -= 8;
        }
    }

    fn finish(self) {
        if self.count > 0 {
            self.out.push((self.pending & 0xff) as u8);
        }
    }
}

/// Appends the decompressed form of `input`, at most `limit` bytes. Ignores bytes after the end
/// code.
///
/// On an error, `out` keeps the output up to that point.
pub fn decompress(input: &[u8], limit: usize, out: &mut Vec<u8>) -> Result<(), LzwError> {
    let mut bits = BitReader { input: input.iter(), pending: 0, count: 0 };
    let mut decoder = Decoder::new(out, limit);
    loop {
        match bits.take(decoder.width)? {
            CLEAR => decoder.clear(),
            END => return Ok(()),
            code => decoder.expand(code)?,
        }
    }
}

struct Decoder<'a> {
    out: &'a mut Vec<u8>,
    /// Maximum length of `out`.
    end: usize,
    /// The string of each code, as a range of `out` where it was written before.
    strings: [Place; LAST as usize + 1],
    next: u16,
    width: u32,
    /// The string written last; `None` directly after a clear.
    last: Option<Place>,
}

#[derive(Clone, Copy, Default)]
struct Place {
    start: usize,
    length: usize,
}

impl<'a> Decoder<'a> {
    fn new(out: &'a mut Vec<u8>, limit: usize) -> Self {
        let end = out.len().saturating_add(limit);
        let strings = [Place::default(); LAST as usize + 1];
        Self { out, end, strings, next: FIRST, width: MIN_WIDTH, last: None }
    }

    fn clear(&mut self) {
        self.next = FIRST;
        self.width = MIN_WIDTH;
        self.last = None;
    }

    fn expand(&mut self, code: u16) -> Result<(), LzwError> {
        let start = self.out.len();
        self.assign();
        match u8::try_from(code) {
            Ok(byte) => self.push(byte)?,
            Err(_) => self.repeat(code)?,
        }
        self.last = Some(Place { start, length: self.out.len() - start });
        self.count();
        Ok(())
    }

    /// Assigns the next free code to the last string plus the first byte of the one about to be
    /// written. That byte follows the last string in `out`, so the range is one byte longer.
    fn assign(&mut self) {
        if let (Some(Place { start, length }), Some(place)) =
            (self.last, self.strings.get_mut(usize::from(self.next)))
        {
            *place = Place { start, length: length + 1 };
        }
    }

    fn repeat(&mut self, code: u16) -> Result<(), LzwError> {
        if code > self.next || (code == self.next && self.last.is_none()) {
            return Err(LzwError::UnknownCode);
        }
        let place = self.strings.get(usize::from(code)).ok_or(LzwError::UnknownCode)?;
        let (start, end) = (place.start, place.start + place.length);
        if place.length > self.end - self.out.len() {
            return Err(LzwError::TooLong);
        }
        // A code assigned just now ends with its own first byte, which is not in `out` yet.
        let known = end.min(self.out.len());
        self.out.extend_from_within(start..known);
        if known < end {
            self.out.extend_from_within(start..=start);
        }
        Ok(())
    }

    fn push(&mut self, byte: u8) -> Result<(), LzwError> {
        if self.out.len() >= self.end {
            return Err(LzwError::TooLong);
        }
        self.out.push(byte);
        Ok(())
    }

    /// Counts codes as the encoder does. A full table stays unchanged until it is cleared.
    fn count(&mut self) {
        if self.next > LAST {
            return;
        }
        self.next += 1;
        if u32::from(self.next) == 1 << self.width && self.width < MAX_WIDTH {
            self.width += 1;
        }
    }
}

struct BitReader<'a> {
    input: std::slice::Iter<'a, u8>,
    pending: u32,
    count: u32,
}

impl BitReader<'_> {
    fn take(&mut self, width: u32) -> Result<u16, LzwError> {
        while self.count < width {
            let byte = self.input.next().ok_or(LzwError::Truncated)?;
            self.pending |= u32::from(*byte) << self.count;
            self.count += 8;
        }
        let code = self.pending & ((1 << width) - 1);
        self.pending >>= width;
        self.count -= width;
        Ok((code & 0xfff) as u16)
    }
}
