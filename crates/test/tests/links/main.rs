//! Partial partitions: some links are broken, and the members route around them.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod faults;
mod firewalls;
mod fleet;
mod networks;
mod relays;
mod services;
