use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::units::duration;

/// Simulated peers around a single real node. They allow clusters that would not fit into memory,
/// as one of their nodes sees them. The peers answer pings and exchanges, and gossip about each
/// other's deaths and returns, but have no view of their own.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Crowd {
    /// Number of peers.
    pub peers: u32,
    /// Percentage of the peers that crash in each minute.
    pub percent_per_minute: f64,
    /// Time for which each of them is down.
    #[serde(with = "duration")]
    pub down: Duration,
}
