//! Tests the promises of `Cluster::shutdown` and `Cluster::leave`.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod deadlines;
mod draining;
mod events;
mod fleet;
mod leaving;
mod locks;
mod responses;
mod writes;
