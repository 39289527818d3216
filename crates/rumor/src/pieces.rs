//! Long input that is freed while it is read.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};

/// The bytes of a file or a response, in several buffers. Each is freed when it has been read, so
/// the bytes and the items made from them are not in memory together.
#[derive(Clone, Debug, Default)]
pub struct Pieces {
    /// None of them is empty.
    queue: VecDeque<Bytes>,
    size: usize,
}

impl Pieces {
    /// Appends bytes.
    pub fn push(&mut self, piece: Vec<u8>) {
        self.size += piece.len();
        self.queue.extend(Some(piece.into()).filter(Bytes::has_remaining));
    }

    /// Returns the number of bytes.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.size
    }

    /// Returns a good size for the next piece. It grows with the input, up to 1 MiB.
    #[must_use]
    pub fn next_size(&self) -> usize {
        self.size.clamp(4 << 10, 1 << 20)
    }

    /// Copies all bytes into one vector.
    #[must_use]
    pub fn into_vec(self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.size);
        self.queue.into_iter().for_each(|piece| bytes.extend_from_slice(&piece));
        bytes
    }
}

impl From<Vec<u8>> for Pieces {
    fn from(bytes: Vec<u8>) -> Self {
        let mut pieces = Self::default();
        pieces.push(bytes);
        pieces
    }
}

impl Buf for Pieces {
    fn remaining(&self) -> usize {
        self.size
    }

    fn chunk(&self) -> &[u8] {
        self.queue.front().map_or(&[], |piece| piece)
    }

    fn advance(&mut self, mut count: usize) {
        self.size = self.size.checked_sub(count).expect("a reader checks what remains");
        while let Some(piece) = self.queue.front_mut() {
            if count < piece.len() {
                return piece.advance(count);
            }
            count -= piece.len();
            self.queue.pop_front();
        }
    }
}
