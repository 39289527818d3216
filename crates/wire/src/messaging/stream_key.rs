//! The key of one direction of a stream.

use std::fmt;
use std::sync::Arc;

use crate::cipher::{Algorithm, AnyCipher, Nonce, derive, widen};
use crate::{Key, Side};

/// A cipher with a key that only one direction of one stream uses, for a range of its records. The
/// nonce of a record is its position, so it never repeats.
pub(super) struct StreamKey {
    /// The key of the cluster from which this one is derived.
    pub(super) origin: Key,
    algorithm: Algorithm,
    epoch: u64,
    cipher: Arc<dyn AnyCipher>,
}

/// The number of records with one key. They have at most 64 GiB, which is less than TLS 1.3 allows
/// for AES-GCM (RFC 8446, section 5.5).
pub(super) const EPOCH: u64 = 1 << 20;

/// The values that make the keys of a stream unique.
#[derive(Debug)]
pub(super) struct Direction {
    pub(super) sender: Side,
    /// The random bytes of the dialer, followed by those of the listener.
    pub(super) salt: Vec<u8>,
}

impl Direction {
    pub(super) const fn side(&self) -> u8 {
        match self.sender {
            Side::Dialer => 0,
            Side::Listener => 1,
        }
    }

    /// Derives the key for the record at this position.
    pub(super) fn key(&self, origin: &Key, algorithm: Algorithm, position: u64) -> StreamKey {
        let epoch = position / EPOCH;
        let info: [&[u8]; 4] =
            [b"mingle stream ", &[self.side()], &epoch.to_be_bytes(), algorithm.name.as_bytes()];
        let cipher = (algorithm.new)(&derive(origin.as_bytes(), &self.salt, &info));
        let cipher = cipher.expect("a keyring has only keys of a length that its ciphers accept");
        StreamKey { origin: origin.clone(), algorithm, epoch, cipher }
    }

    /// Replaces a key whose range of records has ended.
    pub(super) fn renew(&self, key: &mut StreamKey, position: u64) {
        if key.epoch != position / EPOCH {
            *key = self.key(&key.origin, key.algorithm, position);
        }
    }
}

impl StreamKey {
    /// Encrypts `out[start..]`, and appends the tag.
    pub(super) fn encrypt(&self, position: u64, aad: &[u8], out: &mut Vec<u8>, start: usize) {
        self.cipher.encrypt(self.algorithm.nonce_in(&nonce(position)), aad, out, start);
    }

    /// Appends the content of a record. Returns `false` if this is not its key.
    pub(super) fn decrypt(
        &self,
        position: u64,
        aad: &[u8],
        record: &[u8],
        out: &mut Vec<u8>,
    ) -> bool {
        self.cipher.decrypt(self.algorithm.nonce_in(&nonce(position)), aad, record, out)
    }
}

fn nonce(position: u64) -> Nonce {
    let [a, b, c, d, e, f, g, h] = position.to_be_bytes();
    widen([0, 0, 0, 0, a, b, c, d, e, f, g, h])
}

impl fmt::Debug for StreamKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamKey").field("origin", &self.origin).finish_non_exhaustive()
    }
}
