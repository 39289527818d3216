//! Simulates a lock and an hourly job, with the state machines of `mingle-leases`.
//!
//! These worlds assume that consensus works: there is one log, which each voter applies with a delay.
//! The live tests run real voters, and pass their histories to the same [`check`].

mod cron;
mod faults;
mod history;
mod voters;
mod world;

pub use faults::Fault;
pub use history::{Operation, Pauses, Step, check};

use crate::swarm::Summary;
use cron::CronWorld;
use world::LockWorld;

/// Runs the world of a seed.
#[must_use]
pub fn run(seed: u64) -> Summary {
    play(seed, None)
}

/// Runs the world of a seed with a deliberate fault, to test the checker.
#[must_use]
pub fn run_with(seed: u64, fault: Fault) -> Summary {
    play(seed, Some(fault))
}

fn play(seed: u64, fault: Option<Fault>) -> Summary {
    let mut summary = LockWorld::draw(seed, fault).run();
    summary.trouble = summary.trouble.or_else(|| CronWorld::draw(seed, fault).run().err());
    summary
}

/// Runs the world of a seed, and returns a line for each operation of a client.
#[must_use]
pub fn story(seed: u64) -> Vec<String> {
    let mut world = LockWorld::draw(seed, None);
    world.run();
    let mut cron = CronWorld::draw(seed, None);
    // The summary has the trouble.
    let _ = cron.run();
    world.history.iter().map(ToString::to_string).chain(cron.story).collect()
}
