//! The fuzz targets, and a replay of their corpus.
//!
//! Each target is a function that takes any bytes, and panics if a property that must always hold
//! does not. `fuzz/fuzz_targets/` runs the targets with the fuzzer; `tests/replay.rs` runs them
//! with the corpus.

mod bytes;
mod envelope;
mod envelopes;
mod messages;
mod node;
mod packet;
mod serf;
mod stream;

pub use envelope::envelope;
pub use messages::messages;
pub use node::node;
pub use packet::packet;
pub use serf::serf;
pub use stream::stream;

/// The function of a target, which takes the fuzzer's input.
pub type Target = fn(&[u8]);

/// All targets with their names.
pub const TARGETS: [(&str, Target); 6] = [
    ("packet", packet),
    ("stream", stream),
    ("envelope", envelope),
    ("node", node),
    ("messages", messages),
    ("serf", serf),
];
