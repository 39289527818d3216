//! Tests of load balancing with tower.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod discover;
#[cfg(unix)]
mod processes;
