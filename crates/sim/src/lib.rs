//! Simulates a whole cluster in one process and in virtual time.
//!
//! Every node is a [`mingle_proto::Node`], the same state machine that runs on real sockets. A
//! *world* surrounds the nodes: hosts that crash and freeze, a network that loses and delays
//! packets, and clocks that drift. All randomness comes from one seed, so the same seed reproduces
//! the same world bit for bit.

mod base;
mod checks;
pub mod experiments;
pub mod leases;
pub mod messaging;
mod network;
mod observers;
pub mod replay;
pub mod replication;
mod report;
mod run;
mod scenario;
pub mod script;
pub mod serf;
pub mod services;
pub mod swarm;
mod world;

pub use checks::{Finding, Tally};
pub use network::nodes::{Nodes, NodesError};
pub use network::{Carrier, Latency, Region, Traffic};
pub use observers::measure::{Distribution, Measured, Times};
pub use observers::story::Story;
pub use report::{
    BETWEEN_LINES, REDRAW, beside, comparison, exit_on_closed_pipe, summary, watched,
};
pub use run::outcome::{Hash, Outcome, Unmet, Verdict};
pub use run::repeat::{Progress, cores, repeat};
pub use scenario::memory::bytes_available;
pub use scenario::{
    Address, Claim, Crowd, Disturbance, Expect, Fault, Full, Hostile, Memory, Overrides, Profile,
    Rules, Scenario, ScenarioError, Standing, Start, Timed,
};
pub use world::agreement::Disagreement;
pub use world::guest;
