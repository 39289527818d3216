//! Tests of real nodes: in memory, on the loopback interface, and in a simulated world.
//!
//! All of them are one program, because linking takes longer than most of the tests. Tests that
//! need the process for themselves are in `hostile.rs` and `many.rs`, next to this folder. Tests that
//! start processes are in `programs`.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod admission;
mod broadcasts;
mod buffered;
mod bundles;
mod census;
#[cfg(all(feature = "quic", feature = "websocket"))]
mod certificate_names;
#[cfg(all(feature = "quic", feature = "websocket"))]
mod certificates;
mod codecs;
mod common;
mod compression;
mod departures;
mod deprecated;
#[cfg(all(feature = "passphrase", feature = "xchacha"))]
mod encryption;
mod ephemeral;
mod failures;
mod identity;
mod kept;
mod links;
mod loopback;
mod memory;
mod message_streams;
mod metadata;
mod names;
mod outages;
mod publish;
#[cfg(all(feature = "quic", feature = "websocket"))]
mod quic;
mod receipts;
mod recording;
mod registry;
mod released;
mod requests;
mod resting;
mod reuse;
mod rumors;
mod serf;
mod sharded_cache;
mod sidecar;
mod state;
mod strangers;
mod streams;
mod subscribers;
mod transports;
#[cfg(all(feature = "io-uring", target_os = "linux"))]
mod uring;
#[cfg(feature = "websocket")]
mod websocket;
mod why;
