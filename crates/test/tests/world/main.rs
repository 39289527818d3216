//! Tests of the simulated world, and of the whole library in it.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed, as it should")]

mod disks;
mod events;
mod failures;
mod fence;
mod hosts;
mod network;
mod overload;
mod reverts;
mod rotation;

use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
