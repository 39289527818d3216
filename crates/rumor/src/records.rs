//! The records of a file, with their checksums.
//!
//! Each record has its length as a word, the CRC-32 of that word, the CRC-32 of its content, and the
//! content. The content begins with the wall clock, as a number.
//!
//! A long save has several records, so that damage costs only one of them. Two bits above the wall
//! clock chain them. Versions before mingle 0.6 read each as a save of its own.

use bytes::Buf;
use crc32fast::Hasher;
use mingle_reconcile::Encoded;
use mingle_reconcile::codec::{get_number, get_word};

use crate::Pieces;

/// The bytes in front of the content.
pub(crate) const HEADER: usize = 16;
/// The least content of a record whose save continues.
pub(crate) const CHUNK: usize = 4 << 10;
/// The bit of a record that is not the last of its save.
pub(crate) const HAS_NEXT: u64 = 1 << 48;
/// The bit of a record that is not the first of its save.
pub(crate) const HAS_PREVIOUS: u64 = 1 << 49;

/// Makes a record of some content.
pub(crate) fn seal(content: &mut Encoded) {
    let (length, mut sum) = ((content.size() as u64).to_be_bytes(), Hasher::new());
    content.slices().for_each(|slice| sum.update(slice));
    let sums = [crc32fast::hash(&length), sum.finalize()].map(u32::to_be_bytes);
    content.prepend([&length, sums.as_flattened()].concat());
}

/// Reads a header, and returns the length and the checksum of the content; `None` if it is invalid.
pub(crate) fn read_header(bytes: &mut impl Buf) -> Option<(usize, u32)> {
    let (length, sum) = (get_word(bytes).ok()?, bytes.try_get_u32().ok()?);
    let header = (usize::try_from(length).ok()?, bytes.try_get_u32().ok()?);
    (crc32fast::hash(&length.to_be_bytes()) == sum).then_some(header)
}

/// Returns the offset of the record that ends the last intact save, and the offset of its end.
pub(crate) fn find_last(mut bytes: Pieces) -> Option<(usize, usize)> {
    let (size, mut last) = (bytes.size(), None);
    while let Some((length, bits)) = skip(&mut bytes) {
        let end = size - bytes.size();
        if bits & HAS_NEXT == 0 {
            last = Some((end - length - HEADER, end));
        }
    }
    last
}

/// Skips a record, and returns the length and the first number of its content; `None` if it is invalid.
fn skip(bytes: &mut Pieces) -> Option<(usize, u64)> {
    let (length, expected) = read_header(bytes).filter(|&(length, _)| length <= bytes.size())?;
    let (mut content, mut sum, mut start) = (bytes.take(length), Hasher::new(), [0; 10]);
    let start = &mut start[..length.min(10)];
    content.copy_to_slice(start);
    sum.update(start);
    while let chunk @ [_, ..] = content.chunk() {
        sum.update(chunk);
        content.advance(chunk.len());
    }
    (sum.finalize() == expected).then_some((length, get_number(&mut &*start).ok()?))
}

/// Returns the content of each intact record among damaged ones, with the offset of the record.
pub(crate) fn intact(bytes: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let mut next = 0;
    std::iter::from_fn(move || {
        loop {
            let (offset, mut rest) = (next, bytes.get(next..).filter(|it| it.len() > HEADER)?);
            // No record has a terabyte, which rules out most places without a checksum.
            let header = rest.starts_with(&[0; 3]).then(|| read_header(&mut rest)).flatten();
            let Some((length, sum)) = header else {
                next += 1;
                continue;
            };
            next = (offset + HEADER).saturating_add(length);
            if let Some(content) = rest.get(..length).filter(|it| crc32fast::hash(it) == sum) {
                return Some((offset, content));
            }
        }
    })
}

/// Returns `true` if the bytes after the last intact save can be one append that was interrupted.
///
/// After a power cut, any of its sectors may be missing. No later save can follow, because each
/// append is synced before the next one begins.
pub(crate) fn is_torn(tail: &[u8]) -> bool {
    let mut content = tail;
    if let Some((length @ ..CHUNK, _)) = read_header(&mut content) {
        return content.iter().skip(length).all(|&byte| byte == 0);
    }
    intact(tail).all(|(offset, mut content)| {
        offset == 0 || get_number(&mut content).is_ok_and(|bits| bits & HAS_PREVIOUS != 0)
    })
}
