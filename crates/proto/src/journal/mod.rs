//! Recordings of a node: all inputs, the changes of members, and a digest of all outputs.
//!
//! The release that wrote a recording replays it exactly. A later one applies its own rules.
//!
//! A recording is a sequence of *segments*. Each of them can be replayed without the others:
//!
//! | bytes | content |
//! |---|---|
//! | 5 | `mglr`, and the version of this format |
//! | frame | the [`Origin`] |
//! | frame | the node's checkpoint |
//! | frames | the inputs, the changes, the digests of the outputs, and the [`End`] if there is one |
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

use crate::{Change, Evidence, Input, Instant, Member, Room};

pub use error::RecordingError;
pub use read::{Advance, Ending, Replay, Segment, Step};
pub use write::Journal;

/// The first bytes of every segment.
const MARK: [u8; 4] = *b"mglr";
/// The version of the format. Raise it when the format changes, or the decisions of nodes do.
const VERSION: u8 = 9;

/// The earlier versions that this program reads, and the releases that wrote them.
const RELEASES: [(u8, &str); 5] =
    [(4, "0.1.0"), (5, "0.2.0"), (6, "0.3.0"), (7, "0.4.0"), (8, "0.5.0")];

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
    /// One of the next outputs. A later release can show it without keeping the rules behind it.
    Change {
        change: Change,
        member: Member,
        evidence: Evidence,
    },
}

/// The outputs that the driver had not taken yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Left {
    Nothing,
    /// The driver did not ask for further outputs.
    Unknown,
}
