//! Simulates a whole cluster in one process and in virtual time.
//!
//! Every node is a [`mingle_proto::Node`], the same state machine that runs on real sockets. A
//! *world* surrounds the nodes: hosts that crash and freeze, a network that loses and delays
//! packets, and clocks that drift. All randomness comes from one seed, so the same seed reproduces
//! the same world bit for bit.

mod agreement;
pub mod beside;
mod checks;
mod crowd;
pub mod experiments;
pub mod guest;
mod hostile;
pub mod leases;
mod measure;
mod memory;
pub mod messaging;
mod network;
mod nodes;
mod outcome;
mod page;
mod pipe;
mod repeat;
pub mod replay;
pub mod replication;
mod report;
mod rng;
mod run;
mod scenario;
pub mod script;
pub mod serf;
pub mod services;
mod story;
pub mod swarm;
mod tape;
mod units;
mod watch;
mod watched;
mod world;

pub use agreement::Disagreement;
pub use checks::{Finding, Tally};
pub use measure::{Distribution, Measured, Times};
pub use memory::bytes_available;
pub use network::{Carrier, Latency, Region, Traffic};
pub use nodes::{Nodes, NodesError};
pub use outcome::{Hash, Outcome, Unmet, Verdict};
pub use pipe::exit_on_closed_pipe;
pub use repeat::{Progress, cores, repeat};
pub use report::{comparison, summary};
pub use scenario::{
    Address, Claim, Crowd, Disturbance, Expect, Fault, Full, Hostile, Memory, Overrides, Profile,
    Rules, Scenario, ScenarioError, Standing, Start, Timed,
};
pub use story::Story;
pub use watched::{BETWEEN_LINES, REDRAW, watched};
