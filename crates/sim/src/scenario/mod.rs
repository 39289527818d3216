//! Scenarios: the settings and faults of a simulated cluster, as data.
//!
//! Engineers write scenarios as TOML. The swarm draws them from seeds, and writes those that it has
//! shrunk as the same TOML.

mod check;
mod config;
mod crowd;
mod expect;
mod fault;
mod keys;
pub(crate) mod memory;
mod network;

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use check::ScenarioError;
pub use config::{Overrides, Profile, Rules};
pub use crowd::Crowd;
pub use expect::Expect;
pub use fault::{Address, Claim, Fault, Hostile, Memory, Timed};
pub(crate) use network::Everywhere;
pub use network::{Disturbance, Standing};

use crate::base::units::{duration, optional_duration};
use crate::network::nodes::Nodes;

/// A run from its beginning to its end.
///
/// The run begins with faults and requests for `duration`. Then all faults and all disturbances of
/// the network end, and nodes that are down stay down. From then on all nodes must agree within a
/// time that depends on the configuration.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The name in reports.
    #[serde(default)]
    pub name: String,
    /// One sentence about what the scenario shows.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// The seed of all random decisions.
    #[serde(default = "one")]
    pub seed: u64,
    /// Number of runs, each with the next seed.
    #[serde(default = "once")]
    pub repetitions: u32,
    /// Number of nodes.
    pub nodes: u32,
    /// The initial state of the nodes.
    #[serde(default)]
    pub start: Start,
    /// Time for which faults and requests occur.
    #[serde(with = "duration")]
    pub duration: Duration,
    /// Time limit for agreement after the faults. By default it depends on the configuration.
    #[serde(default, with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub calm: Option<Duration>,
    /// `true` if all running nodes join the first running one after the faults, as operators and
    /// their scripts do after an outage.
    #[serde(default)]
    pub rejoin: bool,
    /// The full size, if the usual one is smaller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full: Option<Full>,
    /// Simulated peers around a single real node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crowd: Option<Crowd>,
    /// The preset that the configuration is based on.
    #[serde(default)]
    pub profile: Profile,
    /// The protocol rules.
    #[serde(default)]
    pub rules: Rules,
    /// Nodes that behave like Go memberlist, in a cluster of others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memberlist: Option<Nodes>,
    /// Fields of the configuration that differ from the preset.
    #[serde(default, skip_serializing_if = "Overrides::is_empty")]
    pub config: Overrides,
    /// The permanent properties of the network.
    #[serde(default)]
    pub network: Standing,
    /// The faults, with their times.
    #[serde(default, rename = "fault", skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<Timed>,
    /// The expected results.
    #[serde(default)]
    pub expect: Expect,
}

/// The initial state of the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Start {
    /// All nodes know each other, as in a cluster that has run for a long time.
    #[default]
    Converged,
    /// All nodes start at once and join the first few.
    Joining,
    /// All nodes are down until a fault starts them.
    Down,
}

/// The full size of a scenario. The usual size is small enough to run with every check of the
/// source code.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Full {
    /// Number of nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes: Option<u32>,
    /// Time for which faults and requests occur.
    #[serde(default, with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub duration: Option<Duration>,
    /// Number of runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repetitions: Option<u32>,
    /// A known shortcoming that appears only at full size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shortfall: Option<String>,
}

impl Scenario {
    /// Returns the scenario at its full size, or unchanged if it has none.
    #[must_use]
    pub fn at_full_size(mut self) -> Self {
        if let Some(full) = self.full.take() {
            match &mut self.crowd {
                Some(crowd) => crowd.peers = full.nodes.unwrap_or(crowd.peers),
                None => self.nodes = full.nodes.unwrap_or(self.nodes),
            }
            self.duration = full.duration.unwrap_or(self.duration);
            self.repetitions = full.repetitions.unwrap_or(self.repetitions);
            self.expect.shortfall = full.shortfall.or(self.expect.shortfall);
        }
        self
    }
}

fn one() -> u64 {
    1
}

fn once() -> u32 {
    1
}
