//! Memberlist's encoding of bodies.
//!
//! A packet's body is one message or a compound of several. A stream message is one message
//! including its payload. Only this module knows how messages are encoded.

mod compound;
mod decode;
mod encode;
mod error;
mod note;
mod push_pull;
mod recipient;
mod scan;
mod short;
pub mod tags;

pub use compound::{
    COMPOUND_OVERHEAD, MAX_PART, MAX_PARTS, PART_OVERHEAD, Split, append_part, is_compound,
    messages, part_count, split, write_packet,
};
pub(crate) use compound::{Part, parts};
pub(crate) use decode::{Compressed, compressed};
pub use decode::{claimed, decode_message, decode_stream, parties};
pub(crate) use encode::write_compressed_head;
pub use error::DecodeError;
pub use note::ViewNote;
pub(crate) use push_pull::records;
pub use push_pull::{PushPullWriter, Records, append_user_state};
pub use recipient::{RECIPIENT_OVERHEAD, is_marked_for_another, mark_recipient};
pub(crate) use scan::{Progress, Scan};
pub use short::{is_short, write_short_claims};

/// Maximum number of records in a push/pull (memberlist's `maxPushStateNodes`).
pub const MAX_NODES: u32 = 1_048_576;
/// Maximum length of the application's state in a push/pull, in bytes (memberlist's
/// `maxPushStateBytes`).
pub const MAX_USER_STATE: usize = 20 * 1024 * 1024;
/// Maximum length of an application message on a stream, in bytes (memberlist's `maxUserMsgBytes`).
pub const MAX_USER_MESSAGE: usize = 20 * 1024 * 1024;

/// The type of a message, which is its first byte (memberlist's `messageType`).
pub(crate) mod kind {
    pub(crate) const PING: u8 = 0;
    pub(crate) const INDIRECT_PING: u8 = 1;
    pub(crate) const ACK: u8 = 2;
    pub(crate) const SUSPECT: u8 = 3;
    pub(crate) const ALIVE: u8 = 4;
    pub(crate) const DEAD: u8 = 5;
    pub(crate) const PUSH_PULL: u8 = 6;
    pub(crate) const COMPOUND: u8 = 7;
    pub(crate) const USER: u8 = 8;
    pub(crate) const COMPRESS: u8 = 9;
    pub(crate) const ENCRYPT: u8 = 10;
    pub(crate) const NACK: u8 = 11;
    pub(crate) const CHECKSUM: u8 = 12;
    pub(crate) const ERROR: u8 = 13;
    /// This and the next two belong to the second dialect.
    pub(crate) const SHORT_PING: u8 = 0xd4;
    pub(crate) const SHORT_ACK: u8 = 0xd5;
    pub(crate) const RECIPIENT: u8 = 0xd6;
    pub(crate) const SHORT_ALIVE: u8 = 0xd7;
    pub(crate) const SHORT_DEAD: u8 = 0xd8;
    pub(crate) const LABEL: u8 = 244;
}
