//! Simulates catalogues of services on top of real membership.
//!
//! Tags travel as they do between agents. A request for definitions takes the network's time for a
//! stream there and back, without the messages of a session.

mod agents;
mod checks;
mod speed;
mod trial;

pub use speed::{Speed, speed};

use crate::swarm::Summary;
use trial::Trial;

/// Runs the world of a seed.
#[must_use]
pub fn run(seed: u64) -> Summary {
    Trial::draw(seed).run()
}

/// Runs the world of a seed, and returns a line for each change and fault in it.
#[must_use]
pub fn story(seed: u64) -> Vec<String> {
    let mut trial = Trial::draw(seed);
    trial.run();
    trial.story
}
