//! The encrypted payload: version, nonce, ciphertext and tag (memberlist's `encryptPayload`).

use super::{EncryptionVersion, Envelope, OpenError};
use crate::{Key, MAX_LABEL};

const BLOCK: usize = 16;
const TAG: usize = 16;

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

impl EncryptionVersion {
    const fn byte(self) -> u8 {
        match self {
            Self::V0 => 0,
            Self::V1 => 1,
        }
    }

    const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            0 => Some(Self::V0),
            1 => Some(Self::V1),
            _ => None,
        }
    }

    /// Returns the number of padding bytes for a message of `length` bytes.
    const fn padding(self, length: usize) -> usize {
        match self {
            Self::V0 => BLOCK - length % BLOCK,
            Self::V1 => 0,
        }
    }

    /// Returns the payload length for a message of `length` bytes.
    pub(super) const fn payload_length(self, length: usize) -> usize {
        1 + 12 + length + self.padding(length) + TAG
    }
}

/// Appends an encrypted payload. `write` must append the plaintext message.
pub(crate) fn encrypt(
    version: EncryptionVersion,
    key: &Key,
    aad: &[u8],
    nonce: &[u8; 12],
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>),
) {
    out.push(version.byte());
    out.extend_from_slice(nonce);
    let start = out.len();
    write(out);
    let padding = version.padding(out.len() - start);
    out.resize(out.len() + padding, u8::try_from(padding).expect("at most one block"));
    let message = out.get_mut(start..).unwrap_or_default();
    let tag = key.seal(nonce, aad, message);
    out.extend_from_slice(&tag);
}

impl Envelope {
    /// Decrypts a payload into `out`, replacing its contents. Tries all keys in order.
    pub(crate) fn decrypt(
        &self,
        payload: &[u8],
        aad: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), OpenError> {
        let (&version, rest) = payload.split_first().ok_or(OpenError::Empty)?;
        let version = EncryptionVersion::from_byte(version).ok_or(OpenError::VersionUnsupported)?;
        if payload.len() < version.overhead() {
            return Err(OpenError::TooShort);
        }
        let (nonce, rest) = rest.split_first_chunk().ok_or(OpenError::TooShort)?;
        let (ciphertext, tag) = rest.split_last_chunk().ok_or(OpenError::TooShort)?;
        let fits = self.keyring.iter().any(|key| {
            out.clear();
            out.extend_from_slice(ciphertext);
            key.open(nonce, aad, out, tag)
        });
        match (fits, version) {
            (false, _) => Err(OpenError::Decrypt),
            (true, EncryptionVersion::V0) => strip_padding(out),
            (true, EncryptionVersion::V1) => Ok(()),
        }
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
