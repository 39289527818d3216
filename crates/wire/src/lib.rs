//! The memberlist wire protocol as values.
//!
//! This crate turns bytes into messages and messages into bytes. It has no sockets, clock,
//! randomness or membership logic. There are three layers, outermost first:
//!
//! 1. [`Envelope`]: the label, encryption, checksum and compression around a packet or a stream
//!    message. Opening an envelope yields a *body*: one plaintext message, or a compound of
//!    several.
//! 2. [`memberlist`]: how bodies are encoded in memberlist's dialect.
//! 3. [`Message`] and [`StreamMessage`]: the values, which borrow from the body they were read
//!    from.
//!
//! Decoders never panic and never allocate by a length that a peer claims. They reject anything
//! that no honest node sends, with a [`DecodeError`] or an [`OpenError`]. Each of their variants
//! names a counter.
//!
//! ```
//! use mingle_wire::memberlist::messages;
//! use mingle_wire::{Checksum, Envelope, Message, Nack, Scratch, SeqNo};
//!
//! let (envelope, mut scratch) = (Envelope::default(), Scratch::default());
//! let sent = Message::Nack(Nack { seq: SeqNo(7) });
//! let (mut body, mut datagram) = (Vec::new(), Vec::new());
//! sent.encode(&mut body);
//! envelope.seal_packet(&body, Checksum::Add, [0; 12], &mut scratch, &mut datagram);
//!
//! let opened = envelope.open_packet(&datagram, &mut scratch, |body| {
//!     assert_eq!(messages(body).next(), Some(Ok(sent)));
//! });
//! assert_eq!(opened.map(|opened| opened.refused), Ok(0));
//! ```

mod address;
mod cipher;
pub mod differences;
mod envelope;
mod keyring;
pub mod lzw;
pub mod memberlist;
mod message;
pub mod messaging;
pub mod msgpack;
pub mod native;
mod opinion;
mod reader;
mod receivers;
mod stream;
mod versions;

pub use address::{Address, Ip};
pub use cipher::{AesGcm, Cipher, CipherError, Ciphers, MAX_NONCE, Nonce};
pub use envelope::{
    Checksum, EncryptionVersion, Envelope, EnvelopeError, Label, MAX_DEPTH,
    MAX_PACKET_DECOMPRESSED, OpenError, Opened, Scratch, Side,
};
pub use keyring::{Key, KeyError, Keyring};
pub use memberlist::DecodeError;
pub use memberlist::tags::TagsError;
pub use message::{
    Ack, Alive, Dead, Incarnation, IndirectPing, Message, Nack, NodeState, Parties, Ping, PushPull,
    SeqNo, Source, State, StreamMessage, Suspect,
};
pub use opinion::Opinion;
pub use receivers::Receivers;
pub use stream::{MAX_DECOMPRESSED, MAX_FRAME, Polled, StreamDecoder, StreamError};
pub use versions::{Capabilities, Delegate, Mark, Versions};

/// Maximum length of a node name, in bytes. Go has no limit, but honest names are shorter.
pub const MAX_NAME: usize = 255;
/// Maximum length of a node's meta, in bytes (memberlist's `MetaMaxSize`).
pub const MAX_META: usize = 512;
/// Maximum length of a label, in bytes (memberlist's `LabelMaxSize`).
pub const MAX_LABEL: usize = 255;
/// First byte of a plaintext packet or stream message in the second dialect, which only mingle
/// nodes use among themselves ([`native`], [`Parties::encode_strict`]). Go nodes log it as an
/// unknown message type.
pub const SECOND_DIALECT: u8 = 0xd2;
/// First envelope (encryption) version that is reserved for the second dialect.
pub const SECOND_DIALECT_ENVELOPE: u8 = 2;
/// The envelope version of all ciphers except AES-GCM. It differs from the first byte of every
/// plaintext message, so that a node can tell its operator which setting is wrong.
pub const OTHER_CIPHER: u8 = 0xd3;
