use thiserror::Error;

/// An invalid envelope setting, which the operator must correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum EnvelopeError {
    /// The label exceeds [`crate::MAX_LABEL`] bytes.
    #[error("the label has {length} bytes; use at most {limit}", limit = crate::MAX_LABEL)]
    LabelTooLong {
        /// The length of the label in bytes.
        length: usize,
    },
}

/// Why a packet, or a part of it, was rejected before its messages were decoded. Either the peer is
/// at fault, or its settings differ from ours. Count the error and continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Error)]
pub enum OpenError {
    /// The packet, or a wrapper inside it, is empty.
    #[error("the packet is empty")]
    Empty,
    /// The label is empty or cut off.
    #[error("the label is malformed")]
    LabelMalformed,
    /// The label is missing or differs from ours. The packet probably belongs to another cluster.
    #[error("the label differs from ours; check that both nodes belong to the same cluster")]
    LabelMismatch,
    /// The packet has a label, although a proxy should have stripped it.
    #[error("there is a label, but skip_inbound_label_check is set; is there no proxy?")]
    LabelUnexpected,
    /// The packet is plaintext, but this node requires encryption.
    #[error("the peer does not encrypt, but we require it")]
    NotEncrypted,
    /// The encryption version is unknown, or stands for a cipher that this node does not accept.
    #[error(
        "the cipher or the encryption version is not supported; compare the ciphers of both nodes"
    )]
    VersionUnsupported,
    /// The payload is shorter than any encrypted message.
    #[error("the encrypted message is too short")]
    TooShort,
    /// The payload was encrypted with an unknown key or for another label.
    #[error("none of our keys decrypts the message")]
    Decrypt,
    /// The padding is one that no honest node writes.
    #[error("the padding of the decrypted message is invalid")]
    Padding,
    /// The checksum does not match.
    #[error("the checksum is wrong")]
    Checksum,
    /// The wrapper of a compressed message is malformed, or names an unknown algorithm.
    #[error("the compressed message has a malformed head or an unknown algorithm")]
    Compression,
    /// The compressed data is corrupt.
    #[error("the compressed message is corrupt")]
    Decompress,
    /// The decompressed message exceeds the limit for a packet or a stream.
    #[error("the decompressed message is too long")]
    DecompressedTooLong,
    /// The message is wrapped more than [`crate::MAX_DEPTH`] times.
    #[error("the message is wrapped too many times")]
    TooDeep,
    /// A compound ends before all its parts.
    #[error("a compound is cut off")]
    Truncated,
}

impl OpenError {
    /// All errors, in the order of [`OpenError::index`].
    pub const ALL: &[Self] = &[
        Self::Empty,
        Self::LabelMalformed,
        Self::LabelMismatch,
        Self::LabelUnexpected,
        Self::NotEncrypted,
        Self::VersionUnsupported,
        Self::TooShort,
        Self::Decrypt,
        Self::Padding,
        Self::Checksum,
        Self::Compression,
        Self::Decompress,
        Self::DecompressedTooLong,
        Self::TooDeep,
        Self::Truncated,
    ];

    /// Returns the position of this error in [`OpenError::ALL`].
    #[must_use]
    pub const fn index(self) -> usize {
        self as usize
    }

    /// Returns the name of the counter for this error.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Empty => "empty",
            Self::LabelMalformed => "label_malformed",
            Self::LabelMismatch => "label_mismatch",
            Self::LabelUnexpected => "label_unexpected",
            Self::NotEncrypted => "not_encrypted",
            Self::VersionUnsupported => "version_unsupported",
            Self::TooShort => "too_short",
            Self::Decrypt => "decrypt",
            Self::Padding => "padding",
            Self::Checksum => "checksum",
            Self::Compression => "compression",
            Self::Decompress => "decompress",
            Self::DecompressedTooLong => "decompressed_too_long",
            Self::TooDeep => "too_deep",
            Self::Truncated => "truncated",
        }
    }
}
