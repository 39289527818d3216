use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::rng::Chance;
use crate::network::{Bursts, Carrier, Effect, Geography, Latency, Network, Region, Rule, Sampler};

/// The permanent properties of the network.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Standing {
    /// Latency between any two nodes.
    pub latency: Latency,
    /// Regions that the nodes are assigned to in turn. Their distances replace `latency`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<Region>,
    /// Disturbances between all nodes.
    #[serde(rename = "disturbance", skip_serializing_if = "Vec::is_empty")]
    pub disturbances: Vec<Everywhere>,
    /// Maximum length of a packet's body in bytes: the usual MTU of Ethernet without headers and
    /// checksum.
    pub packet_room: u32,
    /// Sends packets on persistent streams, as over TCP or WebSocket: in order, and late instead of
    /// lost. Nodes keep neighbours, as they do there.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub streams: bool,
}

/// A permanent disturbance between all nodes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Everywhere {
    /// The kind of traffic that is disturbed.
    #[serde(default)]
    pub carrier: Carrier,
    /// The disturbance.
    #[serde(flatten)]
    pub disturbance: Disturbance,
}

/// A disturbance of the traffic between nodes. Shares are between 0 and 1.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "effect")]
pub enum Disturbance {
    /// Drops everything.
    Cut,
    /// Refuses new connections, like a firewall or a proxy. Packets and open streams pass.
    Refuse,
    /// Drops a share of the traffic.
    Loss {
        /// The share.
        share: f64,
    },
    /// Drops packets in bursts (Gilbert and Elliott): each packet may begin or end one.
    Bursts {
        /// The probability that a burst begins.
        begin: f64,
        /// The probability that a burst ends.
        end: f64,
        /// The share that is lost during a burst.
        lost_within: f64,
        /// The share that is lost between bursts.
        #[serde(default)]
        lost_outside: f64,
    },
    /// Delays everything.
    Delay {
        /// The delay.
        by: Latency,
    },
    /// Duplicates a share of the traffic.
    Duplicate {
        /// The share.
        share: f64,
        /// The delay of the copy.
        by: Latency,
    },
    /// Delays a share of the traffic, so that the rest overtakes it.
    Reorder {
        /// The share.
        share: f64,
        /// The delay.
        by: Latency,
    },
    /// Flips a bit in a share of the traffic.
    Corrupt {
        /// The share.
        share: f64,
    },
    /// Drops everything that is too long.
    Mtu {
        /// The maximum length in bytes.
        bytes: u32,
    },
    /// Limits the throughput.
    Bandwidth {
        /// The throughput in bytes per second.
        bytes_per_second: u64,
        /// Maximum number of bytes that wait. Further packets are dropped.
        queue: u64,
    },
}

impl Default for Standing {
    /// The network of a single data centre.
    fn default() -> Self {
        Self {
            latency: Latency::LogNormal { median: Duration::from_micros(250), sigma: 0.4 },
            regions: Vec::new(),
            disturbances: Vec::new(),
            packet_room: 1395,
            streams: false,
        }
    }
}

impl Standing {
    pub(crate) fn build(&self, nodes: u32) -> Network {
        let mut network = Network::new(if self.regions.is_empty() {
            Geography::uniform(self.latency)
        } else {
            Geography::regions(&self.regions, nodes)
        });
        if self.streams {
            network.use_persistent_streams();
        }
        for everywhere in &self.disturbances {
            let effect = everywhere.disturbance.effect();
            network.add(Rule { carrier: everywhere.carrier, ..Rule::everywhere(effect) });
        }
        network
    }
}

impl Disturbance {
    pub(crate) fn effect(&self) -> Effect {
        match self {
            Self::Cut => Effect::Cut,
            Self::Refuse => Effect::Refuse,
            Self::Loss { share } => Effect::Loss(Chance::of(*share)),
            Self::Bursts { begin, end, lost_within, lost_outside } => Effect::Bursts(Bursts {
                begin: Chance::of(*begin),
                end: Chance::of(*end),
                lost_within: Chance::of(*lost_within),
                lost_outside: Chance::of(*lost_outside),
            }),
            Self::Delay { by } => Effect::Delay(Sampler::of(*by)),
            Self::Duplicate { share, by } => {
                Effect::Duplicate(Chance::of(*share), Sampler::of(*by))
            }
            Self::Reorder { share, by } => Effect::Reorder(Chance::of(*share), Sampler::of(*by)),
            Self::Corrupt { share } => Effect::Corrupt(Chance::of(*share)),
            Self::Mtu { bytes } => Effect::Mtu(*bytes as usize),
            Self::Bandwidth { bytes_per_second, queue } => {
                Effect::Bandwidth { bytes_per_second: *bytes_per_second, queue: *queue }
            }
        }
    }

    /// Returns all shares, with their names.
    pub(crate) fn shares(&self) -> Vec<(&'static str, f64)> {
        match self {
            Self::Loss { share }
            | Self::Duplicate { share, .. }
            | Self::Reorder { share, .. }
            | Self::Corrupt { share } => vec![("share", *share)],
            Self::Bursts { begin, end, lost_within, lost_outside } => vec![
                ("begin", *begin),
                ("end", *end),
                ("lost_within", *lost_within),
                ("lost_outside", *lost_outside),
            ],
            Self::Cut
            | Self::Refuse
            | Self::Delay { .. }
            | Self::Mtu { .. }
            | Self::Bandwidth { .. } => Vec::new(),
        }
    }
}
