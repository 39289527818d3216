//! Randomness, time and numbers, which know nothing about clusters.

pub(crate) mod agenda;
pub(crate) mod rng;
pub(crate) mod statistics;
pub(crate) mod units;
