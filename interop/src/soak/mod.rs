//! Soak tests: five agents use every feature in a loop, and their costs must not grow.
//!
//! The long form mixes all operations with restarts and failovers. The short form runs one kind at a
//! time. Both count operations instead of time, and wait for timeouts, so the speed of the machine does not matter.

mod churn;
mod count;
mod doctor;
mod failover;
mod flapping;
mod floors;
mod heap;
mod jobs;
mod long;
mod mixed;
mod operations;
mod programs;
mod record;
mod serf;
mod services;
mod stage;

pub(crate) use count::{CountOptions, run_count};
pub(crate) use long::{SoakOptions, run_soak};
