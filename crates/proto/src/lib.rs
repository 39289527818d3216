//! The membership protocol as a state machine without I/O: SWIM with Lifeguard, gossip and
//! push/pull.
//!
//! A [`Node`] depends only on its [`Config`], its [`Local`] identity, a seed and its inputs. It
//! reads no clock, opens no socket and calls no callbacks. Instead it returns actions, which the
//! driver carries out. After every [`Node::handle`] the driver must call [`Node::poll_output`]
//! until it returns `None`. Then it waits for the next input, or until [`Node::poll_timeout`].
//!
//! Packets and stream messages go in and out as the plaintext bodies of [`mingle_wire`]. The driver
//! adds and removes encryption, labels and checksums.

mod awareness;
mod broadcasts;
mod checkpoint;
mod config;
mod counters;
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
