//! Authenticated encryption: the trait, and the list of ciphers that a node uses.

mod aes_gcm;
mod derive;
mod list;

use std::panic::RefUnwindSafe;

pub use self::aes_gcm::AesGcm;
pub(crate) use derive::derive;
pub(crate) use list::Algorithm;
pub use list::{CipherError, Ciphers};

/// The length of an authentication tag, in bytes.
pub(crate) const TAG: usize = 16;
/// The length of the longest nonce, in bytes.
pub const MAX_NONCE: usize = 32;

/// The bytes for the nonce of one message. A cipher takes as many as it needs from the start.
pub type Nonce = [u8; MAX_NONCE];

/// An algorithm for authenticated encryption with associated data (RFC 5116), with one key.
///
/// A node calls it for every packet, on its own task, so it must not block. A panic stops the node.
pub trait Cipher: Send + Sync + RefUnwindSafe + Sized + 'static {
    /// The name of the algorithm. Keys are derived with it, so it must be the same on all nodes.
    const NAME: &'static str;
    /// The length of a nonce: 12 to 32 bytes. The nonces of packets are random, so a key wears out
    /// unless they have 24 bytes or more.
    const NONCE: usize;

    /// Prepares the algorithm for a key of 16, 24 or 32 bytes. Returns `None` if it does not work
    /// with that length.
    fn new(key: &[u8]) -> Option<Self>;

    /// Encrypts `message` in place, and returns the tag that authenticates it and `associated`.
    fn seal(&self, nonce: &[u8], associated: &[u8], message: &mut [u8]) -> [u8; 16];

    /// Decrypts `message` in place. Returns `false` if the tag is wrong, and may then leave
    /// anything in `message`.
    fn open(&self, nonce: &[u8], associated: &[u8], message: &mut [u8], tag: &[u8; 16]) -> bool;
}

/// A [`Cipher`] of any type.
pub(crate) trait AnyCipher: Send + Sync + RefUnwindSafe {
    /// Encrypts `out[start..]`, and appends the tag.
    fn encrypt(&self, nonce: &[u8], associated: &[u8], out: &mut Vec<u8>, start: usize);

    /// Appends the plaintext of a ciphertext with its tag. Returns `false` and appends nothing if
    /// the tag is wrong.
    fn decrypt(&self, nonce: &[u8], associated: &[u8], sealed: &[u8], out: &mut Vec<u8>) -> bool;
}

impl<C: Cipher> AnyCipher for C {
    fn encrypt(&self, nonce: &[u8], associated: &[u8], out: &mut Vec<u8>, start: usize) {
        let tag = self.seal(nonce, associated, out.get_mut(start..).unwrap_or_default());
        out.extend_from_slice(&tag);
    }

    fn decrypt(&self, nonce: &[u8], associated: &[u8], sealed: &[u8], out: &mut Vec<u8>) -> bool {
        let Some((ciphertext, tag)) = sealed.split_last_chunk() else { return false };
        let start = out.len();
        out.extend_from_slice(ciphertext);
        let fits = self.open(nonce, associated, out.get_mut(start..).unwrap_or_default(), tag);
        if !fits {
            out.truncate(start);
        }
        fits
    }
}

/// Returns the nonce that begins with these bytes.
pub(crate) fn widen(short: [u8; 12]) -> Nonce {
    std::array::from_fn(|place| short.get(place).copied().unwrap_or_default())
}
