//! Simulates events among mingle nodes and Serf agents, and rotations of keys.
//!
//! The members never change here, because other worlds check membership.

mod agent;
mod events;
mod keys;

use crate::base::rng::Rng;
use crate::swarm::Summary;
use events::EventWorld;
use keys::KeyWorld;

/// Runs the world of a seed.
#[must_use]
pub fn run(seed: u64) -> Summary {
    play(seed, &mut Vec::new())
}

/// Runs the world of a seed, and returns a line for each event, step and fault in it.
#[must_use]
pub fn story(seed: u64) -> Vec<String> {
    let mut story = Vec::new();
    play(seed, &mut story);
    story
}

fn play(seed: u64, story: &mut Vec<String>) -> Summary {
    let mut rng = Rng::new(seed);
    let (mut events, mut keys) = (EventWorld::draw(rng.next()), KeyWorld::draw(rng.next()));
    let trouble = events.run(story).and_then(|()| keys.run(story)).err();
    let counts = [("events", events.sent()), ("rotations", keys.begun.into())];
    Summary { simulated: events.elapsed(), counts, trouble }
}
