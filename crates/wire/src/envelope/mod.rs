//! The wrapping around a body: label, encryption, checksum and compression, from the outside in.
//! Streams have no checksum.

mod error;
mod open;
mod payload;
mod seal;

use std::fmt;

use crate::{CipherError, Ciphers, Keyring, MAX_LABEL};

pub use error::{EnvelopeError, OpenError};
pub(crate) use open::decompress;
pub use open::{MAX_DEPTH, MAX_PACKET_DECOMPRESSED, Opened};
pub(crate) use payload::Aad;

/// The settings for wrapping packets and stream messages. A changed field applies to everything
/// that is sealed or opened afterwards.
#[derive(Clone, Debug)]
pub struct Envelope {
    /// Separates clusters that share a network. Empty for no label.
    pub label: Label,
    /// The encryption keys. Empty for plaintext. A new keyring has the default cipher, so call
    /// [`Envelope::set_ciphers`] after you replace it.
    pub keyring: Keyring,
    /// `true` to compress outgoing messages. Incoming ones are always decompressed.
    pub compress: bool,
    /// Encryption version of outgoing messages. Both are accepted. It only applies to AES-GCM.
    pub encryption_version: EncryptionVersion,
    /// `true` to reject plaintext if there is a key. Turn it off only while introducing encryption.
    pub verify_incoming: bool,
    /// `true` to encrypt if there is a key. Turn it off only while introducing encryption, when
    /// some peers have no key yet.
    pub verify_outgoing: bool,
    /// `true` if a proxy strips the label from incoming traffic. Packets and streams with a label
    /// are then rejected.
    pub skip_inbound_label_check: bool,
}

impl Default for Envelope {
    /// No label, no keys and memberlist's defaults, with compression and both verifications on.
    fn default() -> Self {
        Self {
            label: Label::default(),
            keyring: Keyring::default(),
            compress: true,
            encryption_version: EncryptionVersion::V1,
            verify_incoming: true,
            verify_outgoing: true,
            skip_inbound_label_check: false,
        }
    }
}

impl Envelope {
    /// Returns how many bytes the label and the encryption add to a packet. As in memberlist,
    /// checksum and compression do not count against the size limit of a packet.
    #[must_use]
    pub fn overhead(&self) -> usize {
        let label =
            if self.label.is_empty() { 0 } else { Label::HEAD + self.label.as_bytes().len() };
        label + if self.encrypts() { self.encryption_overhead() } else { 0 }
    }

    /// Returns the most bytes that encryption adds once there is a key.
    #[must_use]
    pub fn encryption_overhead(&self) -> usize {
        self.payload_length(0)
    }

    /// Returns the ciphers with which the keys are used.
    #[must_use]
    pub const fn ciphers(&self) -> &Ciphers {
        self.keyring.ciphers()
    }

    /// Uses the keys with these ciphers, and also those that are added to the keyring later.
    ///
    /// # Errors
    ///
    /// Fails if a cipher does not work with one of the keys. Nothing has changed then.
    pub fn set_ciphers(&mut self, ciphers: Ciphers) -> Result<(), CipherError> {
        self.keyring = Keyring::with(self.keyring.iter().cloned(), ciphers)?;
        Ok(())
    }

    /// Returns `true` if outgoing messages are encrypted.
    #[must_use]
    pub fn encrypts(&self) -> bool {
        !self.keyring.is_empty() && self.verify_outgoing
    }

    /// Returns `true` if incoming plaintext is rejected.
    #[must_use]
    pub fn refuses_plaintext(&self) -> bool {
        !self.keyring.is_empty() && self.verify_incoming
    }
}

/// A name that separates clusters: at most [`MAX_LABEL`] bytes, usually text.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Label(Vec<u8>);

impl Label {
    /// Bytes before the label in a packet or stream: the type and the length.
    const HEAD: usize = 2;

    /// Creates a label of at most [`MAX_LABEL`] bytes.
    pub fn new(label: impl Into<Vec<u8>>) -> Result<Self, EnvelopeError> {
        let label = label.into();
        if label.len() > MAX_LABEL {
            return Err(EnvelopeError::LabelTooLong { length: label.len() });
        }
        Ok(Self(label))
    }

    /// Returns the bytes of the label.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns `true` if there is no label.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Debug for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        String::from_utf8_lossy(&self.0).fmt(f)
    }
}

/// The format of encrypted messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EncryptionVersion {
    /// Pads messages to whole blocks. Only for peers that speak protocol 1.
    V0,
    /// Adds no padding.
    #[default]
    V1,
}

impl EncryptionVersion {
    /// Returns the maximum number of bytes that encryption adds: version, nonce, tag and padding.
    #[must_use]
    pub const fn overhead(self) -> usize {
        match self {
            Self::V0 => 45,
            Self::V1 => 29,
        }
    }
}

/// Selects whether a packet has a checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checksum {
    /// Add a checksum, for peers that understand it (pmax >= 5).
    Add,
    /// Omit it, for all other peers.
    Omit,
}

/// The two sides of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The node that opened the stream. It sends the label first.
    Dialer,
    /// The node that accepted the stream. It sends no label.
    Listener,
}

/// Buffers for sealing and opening packets, reused to avoid an allocation for each packet.
#[derive(Debug, Default)]
pub struct Scratch {
    compressed: Vec<u8>,
    decrypted: Vec<u8>,
    /// One buffer for each level of compression.
    expanded: [Vec<u8>; MAX_DEPTH],
}
