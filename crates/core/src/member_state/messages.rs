//! The messages between owners and readers. Only members with the hidden tag receive them.

use serde::{Deserialize, Serialize};

use crate::messaging::{CodecMessage, OnlyPostcard};

pub(super) const TAG: &str = "state";
/// The tag's value after the last handle was dropped. Without any tag, the member has restarted.
pub(super) const CLOSED: &str = "-";
/// The name of a [`Request`]. It is raw, so that the responses to all readers share their bytes.
pub(super) const REQUESTS: &str = "mingle/state";

/// The first dialect in which readers report that they have a version.
pub(super) const HOLDS: u8 = 5;

/// The longest delta that a reader fetches without knowing its size.
pub(super) const SMALL: usize = 4 << 10;

/// A state that an owner has had.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Stamp {
    pub(super) run: u64,
    /// It begins at 1, and each commit increments it.
    pub(super) version: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Note {
    /// The bytes are a [`Delta`], or are empty if that exceeds a packet.
    Changed(Stamp, Vec<u8>),
    /// The reader has this version, or will fetch it.
    Noted(Stamp),
    /// The reader has this version. It needs [`HOLDS`].
    Holds(Stamp),
}

impl Note {
    /// The most bytes besides the delta.
    pub(super) const OVERHEAD: usize = 24;
}

impl CodecMessage for Note {
    const NAME: &'static str = "mingle/notes/state";
    type Codec = OnlyPostcard;
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Replaces [`Note::Changed`] where packets do not arrive. The response is the reader's version, or is
    /// empty before [`HOLDS`].
    Changed(Stamp),
    /// The response is the [`Delta`] since this version, or is empty if the run has ended.
    Fetch(Stamp),
    /// The same, but the response to a delta above [`SMALL`] is only its size: see [`encode_size`].
    FetchIfSmall(Stamp),
}

/// The values at `version` of all keys that changed after `base`. With base 0, it is the whole state.
#[derive(Serialize, Deserialize)]
pub(super) struct Delta<'a> {
    pub(super) base: u64,
    pub(super) version: u64,
    #[serde(borrow)]
    pub(super) changes: Vec<(&'a str, Option<&'a [u8]>)>,
}

pub(super) fn encode(message: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(message).expect("postcard encodes numbers, strings and lists")
}

/// No delta begins like this, because versions begin at 1.
pub(super) fn encode_size(size: usize) -> Vec<u8> {
    encode(&(0_u8, 0_u8, size))
}

pub(super) fn decode_size(response: &[u8]) -> Option<usize> {
    postcard::from_bytes(response.strip_prefix(&[0, 0])?).ok()
}
