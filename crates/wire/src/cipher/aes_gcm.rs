//! memberlist's cipher.

use std::fmt;

use aes_gcm::aead::inout::InOutBuf;
use aes_gcm::aes::Aes192;
use aes_gcm::aes::cipher::consts::U12;
use aes_gcm::{AeadInOut, Aes128Gcm, Aes256Gcm, KeyInit, Nonce, Tag};

use super::{Cipher, TAG};

/// AES in Galois/Counter Mode (NIST SP 800-38D), with keys of 16, 24 or 32 bytes. It is the default,
/// and the only cipher that Serf, memberlist, and mingle before 0.3 know.
pub struct AesGcm(Size);

enum Size {
    Aes128(Aes128Gcm),
    Aes192(aes_gcm::AesGcm<Aes192, U12>),
    Aes256(Aes256Gcm),
}

impl Cipher for AesGcm {
    const NAME: &'static str = "aes-gcm";
    const NONCE: usize = 12;

    fn new(key: &[u8]) -> Option<Self> {
        let size = match key.len() {
            16 => KeyInit::new_from_slice(key).map(Size::Aes128),
            24 => KeyInit::new_from_slice(key).map(Size::Aes192),
            _ => KeyInit::new_from_slice(key).map(Size::Aes256),
        };
        size.ok().map(Self)
    }

    fn seal(&self, nonce: &[u8], associated: &[u8], message: &mut [u8]) -> [u8; TAG] {
        let nonce = &Nonce::<U12>::try_from(nonce).expect("the nonce has 12 bytes");
        let message = InOutBuf::from(message);
        let tag = match &self.0 {
            Size::Aes128(cipher) => cipher.encrypt_inout_detached(nonce, associated, message),
            Size::Aes192(cipher) => cipher.encrypt_inout_detached(nonce, associated, message),
            Size::Aes256(cipher) => cipher.encrypt_inout_detached(nonce, associated, message),
        };
        tag.expect("messages are shorter than 64 GiB").into()
    }

    fn open(&self, nonce: &[u8], associated: &[u8], message: &mut [u8], tag: &[u8; TAG]) -> bool {
        let Ok(nonce) = &Nonce::<U12>::try_from(nonce) else { return false };
        let (message, tag) = (InOutBuf::from(message), &Tag::from(*tag));
        let result = match &self.0 {
            Size::Aes128(cipher) => cipher.decrypt_inout_detached(nonce, associated, message, tag),
            Size::Aes192(cipher) => cipher.decrypt_inout_detached(nonce, associated, message, tag),
            Size::Aes256(cipher) => cipher.decrypt_inout_detached(nonce, associated, message, tag),
        };
        result.is_ok()
    }
}

impl fmt::Debug for AesGcm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AesGcm").finish_non_exhaustive()
    }
}
