//! mingle's pull-based gossip protocol for synchronising replicas, as a state machine without I/O.
//!
//! Applications should use `mingle-store` or `mingle`.
//!
//! A [`Machine`] announces each change by sending a digest to eight peers. A peer that is behind
//! pulls the missing data (the *delta*) from one sender at a time, so the peer receives each
//! payload about once. Periodic probes find peers that missed every announcement. A delta that is
//! too large for a packet is sent over a stream.
//!
//! If all peers know each other, they can push deltas along a tree instead; see
//! [`Machine::set_tree`]. In that mode, a peer announces a change only if part of the tree may have
//! missed it.
//!
//! ```
//! use std::time::Duration;
//!
//! use mingle_reconcile::{Now, Replica};
//! use mingle_rumor::{Machine, Output};
//!
//! let addresses = ["10.0.0.1:1".parse()?, "10.0.0.2:1".parse()?];
//! let start = |seed| Machine::new(Replica::new("peer", seed, 1 << 20, Now::ORIGIN), !seed, 1400);
//! let mut peers = [start(1), start(2)];
//! peers[0].add_peer(addresses[1]);
//! peers[0].replica_mut().publish("news", "hello".into(), Duration::from_secs(60))?;
//!
//! for turn in [0, 1].repeat(4) {
//!     while let Some(Output::Packet { bytes, .. }) = peers[turn].poll_output() {
//!         peers[1 - turn].handle_packet(addresses[turn], &bytes);
//!     }
//! }
//! assert_eq!(peers[1].replica().count(), 1);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The state machine also decides what to persist and when a message may be delivered. The library
//! and the simulator run the same code.

mod delivery;
mod directory;
mod feed;
mod journal;
mod links;
mod machine;
mod message;
mod peers;
mod pieces;
mod pulls;
mod records;
mod transfers;
mod tree;

pub use delivery::{Cursor, Delivery};
pub use journal::{RestoreError, Save, SharedSave};
pub use machine::{Counters, FirstSync, MAX_PUSH, MAX_REQUEST, Machine, Output};
pub use message::answer_absent;
pub use pieces::Pieces;
pub use transfers::Progress;
