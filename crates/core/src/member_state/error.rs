//! The limits of per-member state, and its errors.

use crate::error::MetaError;

/// The longest key, in bytes.
pub const MAX_KEY: usize = 1024;
/// The most bytes in the keys and values of one member.
pub const MAX_STATE: usize = 1 << 20;
/// The most bytes in the states of all members, where each key counts 64 more bytes.
pub const MAX_TOTAL: usize = 64 << 20;

/// An operation on per-member state failed, and had no effect.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A key is empty, or longer than [`MAX_KEY`].
    #[error("a key must have 1 to {MAX_KEY} bytes, but this one has {0}")]
    KeyLength(usize),
    /// This member's state would exceed [`MAX_STATE`].
    #[error(
        "this member's state would have {0} bytes, but the limit is {MAX_STATE}; remove some keys"
    )]
    StateFull(usize),
    /// The states of all members would exceed [`MAX_TOTAL`].
    #[error(
        "the states of all members would have {0} bytes, but the limit is {MAX_TOTAL}; \
         remove keys on some members"
    )]
    ClusterFull(usize),
    /// The codec cannot express the value.
    #[error("can't encode the value: {0}")]
    Encode(String),
    /// The value does not have the expected type.
    #[error("can't decode the value: {0}; write it with `Value::encode` and the same type")]
    Decode(String),
    /// The node already has a [`MemberState`](super::MemberState).
    #[error("this node has already opened its member state; clone that handle")]
    AlreadyOpen,
    /// The node cannot set the hidden tag that announces its state.
    #[error("can't announce the member state in a tag: {0}")]
    Tag(MetaError),
    /// The node has left or stopped.
    #[error("the node has left or stopped")]
    Stopped,
    /// A new key does not begin with the prefix that is replaced.
    #[error("the key {0:?} does not begin with the prefix; give each key in full")]
    OutsidePrefix(String),
}
