//! A cipher with long nonces.

use std::fmt;

use chacha20poly1305::{AeadInOut, KeyInit, Tag, XNonce};
use mingle_wire::Cipher;

/// XChaCha20-Poly1305 (draft-irtf-cfrg-xchacha-03), with keys of 32 bytes. Its random nonces have 24
/// bytes, so a key never wears out. Only mingle 0.3 and later know it.
pub struct XChaCha20Poly1305(chacha20poly1305::XChaCha20Poly1305);

impl Cipher for XChaCha20Poly1305 {
    const NAME: &'static str = "xchacha20-poly1305";
    const NONCE: usize = 24;

    fn new(key: &[u8]) -> Option<Self> {
        KeyInit::new_from_slice(key).ok().map(Self)
    }

    fn seal(&self, nonce: &[u8], associated: &[u8], message: &mut [u8]) -> [u8; 16] {
        let nonce = XNonce::try_from(nonce).expect("the nonce has 24 bytes");
        let tag = self.0.encrypt_inout_detached(&nonce, associated, message.into());
        tag.expect("messages are shorter than 256 GiB").into()
    }

    fn open(&self, nonce: &[u8], associated: &[u8], message: &mut [u8], tag: &[u8; 16]) -> bool {
        let Ok(nonce) = XNonce::try_from(nonce) else { return false };
        self.0.decrypt_inout_detached(&nonce, associated, message.into(), &Tag::from(*tag)).is_ok()
    }
}

impl fmt::Debug for XChaCha20Poly1305 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("XChaCha20Poly1305").finish_non_exhaustive()
    }
}
