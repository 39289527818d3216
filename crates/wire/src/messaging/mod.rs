//! The streams of typed messages between mingle nodes.
//!
//! 1. The dialer sends an [`Opening`] that says what the stream is for, as the payload of the
//!    message with number 0. The listener answers with an [`Accepted`].
//! 2. After that, both sides send *records*: encrypted pieces of up to [`MAX_RECORD`] bytes
//!    ([`RecordWriter`], [`RecordReader`]).
//! 3. The records of a session contain [`Frame`]s. Those of other streams contain plain data.
//!
//! Only members of the second dialect's version 1 and above know these streams. Numbers are
//! big-endian.

mod frame;
mod note;
mod opening;
mod publication;
mod record;
mod stream_key;

pub use frame::{Body, Call, Frame, Outcome, Purpose, frames};
pub use note::Note;
pub use opening::{Accepted, Keying, Opening, SALT};
pub use publication::{Audience, Publication, Received, Transfer};
pub use record::{MAX_RECORD, RecordReader, RecordWriter};
