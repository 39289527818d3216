//! Tests of whole nodes through their public interface.

#![expect(clippy::unwrap_used, reason = "a test that cannot set up its scenario has failed")]

mod asking;
mod bounds;
mod cluster;
mod crashes;
mod departures;
mod differences;
mod healing;
mod joining;
mod journal;
mod lateness;
mod law;
mod lifeguard;
mod links;
mod neighbours;
mod origins;
mod replay;
mod reprieves;
mod resting;
mod silences;
mod size;
mod spreading;
mod surprises;
mod surveys;
mod timing;
mod views;
mod world;
