//! The records of a file, with their checksums.
//!
//! Each record has its length as a word, the CRC-32 of that word, the CRC-32 of its content, and the
//! content.

use bytes::Buf;
use crc32fast::Hasher;
use mingle_reconcile::Encoded;
use mingle_reconcile::codec::get_word;

use crate::Pieces;

/// The bytes in front of the content.
pub(crate) const HEADER: usize = 16;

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

/// Returns the offset of the last record before anything invalid, and the offset of its end.
pub(crate) fn find_last(mut bytes: Pieces) -> Option<(usize, usize)> {
    let (size, mut last) = (bytes.size(), None);
    while let Some(length) = skip(&mut bytes) {
        let end = size - bytes.size();
        last = Some((end - length - HEADER, end));
    }
    last
}

/// Skips a record, and returns the length of its content; `None` if it is invalid.
fn skip(bytes: &mut Pieces) -> Option<usize> {
    let (length, expected) = read_header(bytes).filter(|&(length, _)| length <= bytes.size())?;
    let (mut content, mut sum) = (bytes.take(length), Hasher::new());
    while let chunk @ [_, ..] = content.chunk() {
        sum.update(chunk);
        content.advance(chunk.len());
    }
    (sum.finalize() == expected).then_some(length)
}

/// Returns `true` if the bytes after the last valid record can be one append that was interrupted.
///
/// After a power cut, any of its sectors may be missing. No later record can follow, because each
/// append is synced before the next one begins.
pub(crate) fn is_torn(mut tail: &[u8]) -> bool {
    let whole = tail;
    if let Some((length, _)) = read_header(&mut tail) {
        return tail.iter().skip(length).all(|&byte| byte == 0);
    }
    // No record has a terabyte, which rules out most places without a checksum.
    let mut headers = whole.windows(HEADER).filter(|place| place.starts_with(&[0; 3]));
    headers.all(|mut place| read_header(&mut place).is_none())
}
