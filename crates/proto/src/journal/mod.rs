//! Recordings of a node, which replay exactly: all inputs, and a digest of the outputs.
//!
//! A recording is a sequence of *segments*. Each of them can be replayed without the others:
//!
//! | bytes | content |
//! |---|---|
//! | 5 | `mglr`, and the version of this format |
//! | frame | the [`Origin`] |
//! | frame | the node's checkpoint |
//! | frames | the inputs, the digests of the outputs, and the [`End`] if there is one |
//!
//! A frame has the length of its content (4 bytes), a checksum of the content (4), a checksum of
//! these eight bytes (2), and the content. With two checksums, a reader can distinguish a frame
//! that was cut, because the process died, from one that was damaged later. Recordings only grow:
//! bytes that were written never change.

mod error;
mod frame;
mod read;
mod write;

use serde::{Deserialize, Serialize};

use crate::node::Edition;
use crate::{Input, Instant, Room};

pub use error::RecordingError;
pub use read::{Advance, Ending, Replay, Segment, Step};
pub use write::Journal;

/// The first bytes of every segment.
const MARK: [u8; 4] = *b"mglr";
/// The version of the format. Raise it when the format changes, or the decisions of nodes do.
const VERSION: u8 = 9;

/// Returns the node behaviour that replays a recording of this version, or `None` if this program
/// cannot replay it.
const fn edition(version: u8) -> Option<Edition> {
    match version {
        4 => Some(Edition::V4),
        5 => Some(Edition::V5),
        6 => Some(Edition::V6),
        7 => Some(Edition::V7),
        8 => Some(Edition::V8),
        VERSION => Some(Edition::V9),
        _ => None,
    }
}

/// The origin of a segment: its node, the recording program and the time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The node's name.
    pub name: String,
    /// The name and version of the recording program.
    pub program: String,
    /// The number of the node's run. It stays the same until the node restarts, and then rises.
    pub run: u64,
    /// The segment's number within its run, from 1.
    pub number: u32,
    /// The segment's relation to the previous one.
    pub begin: Begin,
    /// The node's time at the start of the segment.
    pub now: Instant,
    /// The wall clock at the start of the segment, in nanoseconds since 1970 (UTC).
    pub unix_nanos: u64,
}

/// The relation of a segment to the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Begin {
    /// There is no previous one, because the node has just started.
    Start,
    /// It continues the previous one without a gap.
    Continued,
    /// A part between the two could not be written.
    Gap,
}

/// The end of a complete segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum End {
    /// The next segment continues without a gap.
    Continued,
    /// The node was stopped.
    Stopped,
}

/// The content of each frame after the checkpoint.
#[derive(Serialize, Deserialize)]
enum Record<'a> {
    Input {
        now: Instant,
        #[serde(borrow)]
        input: Input<'a>,
    },
    /// The outputs since the last record.
    Outputs {
        room: Room,
        count: u32,
        digest: u32,
        left: Left,
    },
    End(End),
}

/// The outputs that the driver had not taken yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Left {
    Nothing,
    /// The driver did not ask for further outputs.
    Unknown,
}
