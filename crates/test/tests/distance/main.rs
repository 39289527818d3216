//! Tests that timeouts follow the round trip and the progress on slow and distant links.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod clients;
mod fleet;
mod handshakes;
mod members;
mod messages;
mod paths;
mod voters;
