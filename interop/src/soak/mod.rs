//! Soak tests: five agents use every feature in a loop, and their costs must not grow.
//!
//! The long form runs for a time, and fits a line to the costs of each agent. The short
//! form counts allocations, so its result does not depend on the speed of the machine.

mod churn;
mod count;
mod doctor;
mod failover;
mod flapping;
mod heap;
mod jobs;
mod long;
mod mixed;
mod operations;
mod pace;
mod programs;
mod record;
mod serf;
mod services;
mod stage;
mod trend;

pub(crate) use count::{CountOptions, run_count};
pub(crate) use long::{SoakOptions, run_soak};
