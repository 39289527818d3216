//! Simulates typed messages between members, with the state machines of `mingle-messaging`.
//!
//! These worlds have no membership protocol. Hosts request from each other and publish messages,
//! while streams break, processes crash and subscribers stall. The seed decides everything. The
//! `ledger` notes what applications saw, and reports the first broken promise.

mod faults;
mod ledger;
mod plan;
mod publishing;
mod requests;
mod sessions;
mod speed;
mod streams;
mod subscribers;
mod world;

pub use speed::{Publishing, Spread, spread};

use crate::swarm::Summary;
use world::MessageWorld;

/// Runs the world of a seed.
#[must_use]
pub fn run(seed: u64) -> Summary {
    let mut world = MessageWorld::draw(seed);
    world.run();
    world.result()
}

/// Runs the world of a seed, and returns a line for everything that happens.
#[must_use]
pub fn story(seed: u64) -> Vec<String> {
    let mut world = MessageWorld::draw(seed);
    world.story = Some(Vec::new());
    world.run();
    world.story.unwrap_or_default()
}
