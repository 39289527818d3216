//! The encrypted payload: version, nonce, ciphertext and tag (memberlist's `encryptPayload`).

use super::{EncryptionVersion, Envelope, OpenError};
use crate::cipher::{AnyCipher, Nonce, TAG};
use crate::{MAX_LABEL, OTHER_CIPHER};

const BLOCK: usize = 16;

/// The additional authenticated data: a head of up to five bytes, then the label.
pub(crate) struct Aad {
    bytes: [u8; Self::STREAM_HEAD + MAX_LABEL],
    length: usize,
}

impl Aad {
    /// Length of the type and length fields before an encrypted stream message.
    const STREAM_HEAD: usize = 5;

    /// `head` is empty for a packet. For a stream it is the type and the length.
    pub(crate) fn new(head: &[u8], label: &[u8]) -> Self {
        let mut bytes = [0; Self::STREAM_HEAD + MAX_LABEL];
        for (place, byte) in bytes.iter_mut().zip(head.iter().chain(label)) {
            *place = *byte;
        }
        Self { bytes, length: head.len() + label.len() }
    }

    pub(crate) fn as_slice(&self) -> &[u8] {
        self.bytes.get(..self.length).unwrap_or(&self.bytes)
    }
}

/// The first byte of a payload with AES-GCM, with and without padding.
const PADDED: u8 = 0;
const UNPADDED: u8 = 1;

impl Envelope {
    /// Returns the first byte of the payloads that this node writes.
    fn version(&self) -> u8 {
        match self.encryption_version {
            _ if !self.ciphers().first().is_memberlists() => OTHER_CIPHER,
            EncryptionVersion::V0 => PADDED,
            EncryptionVersion::V1 => UNPADDED,
        }
    }

    /// Returns the number of padding bytes for a message of `length` bytes.
    fn padding(&self, length: usize) -> usize {
        if self.version() == PADDED { BLOCK - length % BLOCK } else { 0 }
    }

    /// Returns the payload length for a message of `length` bytes.
    pub(super) fn payload_length(&self, length: usize) -> usize {
        1 + self.ciphers().nonce_length() + length + self.padding(length) + TAG
    }

    /// Returns the cipher for outgoing messages; `None` if they are not encrypted.
    pub(crate) fn encrypting(&self) -> Option<&dyn AnyCipher> {
        self.keyring.encrypting().filter(|_| self.verify_outgoing)
    }

    /// Appends an encrypted payload. `write` must append the plaintext message.
    pub(crate) fn encrypt(
        &self,
        cipher: &dyn AnyCipher,
        aad: &[u8],
        nonce: &Nonce,
        out: &mut Vec<u8>,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let nonce = self.ciphers().first().nonce_in(nonce);
        out.push(self.version());
        out.extend_from_slice(nonce);
        let start = out.len();
        write(out);
        let padding = self.padding(out.len() - start);
        out.resize(out.len() + padding, u8::try_from(padding).expect("at most one block"));
        cipher.encrypt(nonce, aad, out, start);
    }

    /// Decrypts a payload into `out`, replacing its contents. Tries all keys in order.
    pub(crate) fn decrypt(
        &self,
        payload: &[u8],
        aad: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), OpenError> {
        let (&version, rest) = payload.split_first().ok_or(OpenError::Empty)?;
        let is_memberlists = is_memberlists(version).filter(|it| self.accepts(*it));
        let is_memberlists = is_memberlists.ok_or(OpenError::VersionUnsupported)?;
        let least = if version == PADDED { EncryptionVersion::V0 } else { EncryptionVersion::V1 };
        if payload.len() < least.overhead() {
            return Err(OpenError::TooShort);
        }
        out.clear();
        let fits = self.keyring.decrypting().any(|(algorithm, cipher)| {
            let Some((nonce, sealed)) = rest.split_at_checked(algorithm.nonce) else {
                return false;
            };
            algorithm.is_memberlists() == is_memberlists && cipher.decrypt(nonce, aad, sealed, out)
        });
        match (fits, version) {
            (false, _) => Err(OpenError::Decrypt),
            (true, PADDED) => strip_padding(out),
            (true, _) => Ok(()),
        }
    }

    /// Returns `true` if a datagram seems to be encrypted with a cipher that this node does not
    /// accept. Anyone can send such a datagram, so use this only for hints.
    #[must_use]
    pub fn has_other_cipher(&self, datagram: &[u8]) -> bool {
        let version = self.strip_label(datagram).ok().and_then(<[u8]>::first);
        version.and_then(|version| is_memberlists(*version)).is_some_and(|it| !self.accepts(it))
    }

    fn accepts(&self, memberlists: bool) -> bool {
        self.ciphers().iter().any(|algorithm| algorithm.is_memberlists() == memberlists)
    }
}

/// Returns whether a version stands for AES-GCM; `None` if it is unknown.
const fn is_memberlists(version: u8) -> Option<bool> {
    match version {
        PADDED | UNPADDED => Some(true),
        OTHER_CIPHER => Some(false),
        _ => None,
    }
}

/// Removes the padding of version 0. Go trusts its length, and a wrong one crashed others.
fn strip_padding(message: &mut Vec<u8>) -> Result<(), OpenError> {
    let &count = message.last().ok_or(OpenError::Padding)?;
    let length = message.len().checked_sub(count.into()).ok_or(OpenError::Padding)?;
    let padding = message.get(length..).unwrap_or_default();
    let whole = message.len().is_multiple_of(BLOCK) && (1..=BLOCK).contains(&padding.len());
    if !whole || padding.iter().any(|byte| *byte != count) {
        return Err(OpenError::Padding);
    }
    message.truncate(length);
    Ok(())
}
