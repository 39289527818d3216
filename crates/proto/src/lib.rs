//! mingle's membership protocol, as a state machine without I/O. The protocol combines SWIM failure
//! detection, the Lifeguard extensions, gossip and push/pull (full state sync).
//!
//! Applications should join a cluster through the `mingle` crate.
//!
//! A [`Node`] is deterministic: its behaviour depends only on its [`Config`], its [`Local`]
//! identity, a random seed and its inputs. The node never reads a clock, opens a socket or invokes
//! a callback. Your code, the *driver*, performs the I/O in a loop:
//!
//! 1. Pass an input to [`Node::handle`].
//! 2. Call [`Node::poll_output`] until it returns `None`, and perform each action.
//! 3. Wait for the next input, or for the deadline from [`Node::poll_timeout`].
//!
//! The node reads and writes packets and stream messages as plaintext [`mingle_wire`] bodies. The
//! driver is responsible for encryption, labels and checksums.

mod awareness;
mod broadcasts;
mod checkpoint;
mod config;
mod counters;
mod detector;
mod duplicate_filter;
mod evidence;
mod explain;
mod formulas;
mod hash_ring;
mod io;
mod journal;
mod law;
mod member;
mod members;
mod node;
mod probe;
mod rest;
mod rng;
mod rtt;
mod seeds;
mod seen_broadcasts;
mod suspicion;
#[cfg(test)]
mod test_util;
mod text;
mod time;
mod timers;
mod token_bucket;
mod tombstones;
mod versions;

pub use checkpoint::CheckpointError;
pub use config::{
    Accusations, Addresses, Agreement, Beliefs, Buddies, Cidr, CidrError, Config, ConfigError,
    Confirmations, Detection, Goodbyes, Gossip, Hearsay, Joins, Lateness, Local, Nacks, Names,
    Reconnects, Refutations, Rules, Timeouts, Tombstones, Verdicts, check_name,
};
pub use counters::{Counter, Counters, ExtraCounter};
pub use detector::{Wait, WaitReason};
pub use evidence::{Cause, Evidence, ProbeReport, StreamPing, Via};
pub use io::{
    Answer, Change, Command, Content, Done, Event, ExchangeEnd, ExchangeId, Input, LinkKind,
    MAX_ACK_PAYLOAD, MAX_STREAM_PAYLOAD, Missing, Output, Recipient, RequestError, RequestId, Room,
    SendFailure, Sought,
};
pub use journal::{
    Advance, Begin, End, Ending, Journal, Origin, RecordingError, Replay, Segment, Step,
};
pub use member::{Member, Profile};
pub use node::Node;
pub use rest::{Rest, RestReason};
pub use seeds::SeedKind;
pub use text::{TextError, decode_text};
pub use time::Instant;
pub use timers::Activity;
