use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::network::Disturbance;
use crate::base::units::{duration, optional_duration};
use crate::network::Carrier;
use crate::network::nodes::Nodes;

/// A fault, with its time and duration.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Timed {
    /// Time of the fault, from the beginning of the run.
    #[serde(with = "duration")]
    pub at: Duration,
    /// Duration of the fault. By default it lasts until all faults end, or for good if nothing
    /// undoes it.
    #[serde(
        default,
        rename = "for",
        with = "optional_duration",
        skip_serializing_if = "Option::is_none"
    )]
    pub lasts: Option<Duration>,
    /// Interval at which the fault is repeated until all faults end. By default it happens once.
    #[serde(default, with = "optional_duration", skip_serializing_if = "Option::is_none")]
    pub again: Option<Duration>,
    /// The fault.
    #[serde(flatten)]
    pub fault: Fault,
}

/// Faults of nodes and of the network between them. Requests to nodes are in this list too.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "do")]
pub enum Fault {
    /// Starts processes that are down. They join the first few nodes, and retry until one answers.
    Start {
        /// The nodes.
        nodes: Nodes,
        /// The nodes to join instead.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        with: Option<Nodes>,
    },
    /// Crashes processes. They start again after `for`.
    Crash {
        /// The nodes.
        nodes: Nodes,
        /// `true` if the machines crash too, so that they do not even refuse streams.
        #[serde(default)]
        machine: bool,
        /// The address after the restart.
        #[serde(default)]
        address: Address,
        /// The state that survives the restart.
        #[serde(default)]
        memory: Memory,
    },
    /// Makes nodes leave. They start again after `for`.
    Leave {
        /// The nodes.
        nodes: Nodes,
        /// The address after the restart.
        #[serde(default)]
        address: Address,
        /// The state that survives the restart.
        #[serde(default)]
        memory: Memory,
    },
    /// Crashes and restarts nodes one after the other.
    RollingRestart {
        /// The nodes.
        nodes: Nodes,
        /// Time between two of these crashes.
        #[serde(with = "duration")]
        every: Duration,
        /// Time for which each node is down.
        #[serde(with = "duration")]
        down: Duration,
        /// The address after the restart.
        #[serde(default)]
        address: Address,
        /// The state that survives the restart.
        #[serde(default)]
        memory: Memory,
        /// `true` if nodes leave instead of crashing.
        #[serde(default)]
        goodbye: bool,
    },
    /// Crashes nodes at random times, and restarts them.
    Churn {
        /// The nodes that take part.
        nodes: Nodes,
        /// Percentage of these nodes that crash in each minute.
        percent_per_minute: f64,
        /// Time for which each node is down.
        #[serde(with = "duration")]
        down: Duration,
        /// The address after the restart.
        #[serde(default)]
        address: Address,
        /// The state that survives the restart.
        #[serde(default)]
        memory: Memory,
    },
    /// Suspends processes. Packets wait until the processes continue.
    Pause {
        /// The nodes.
        nodes: Nodes,
    },
    /// Keeps processes from sending and receiving, while their timers run.
    Block {
        /// The nodes.
        nodes: Nodes,
    },
    /// Slows processes down.
    Slow {
        /// The nodes.
        nodes: Nodes,
        /// Delay of all timers.
        #[serde(default, with = "duration")]
        timers: Duration,
        /// Processing time of each packet or stream message.
        #[serde(default, with = "duration")]
        per_packet: Duration,
    },
    /// Makes clocks run too fast, or too slow if negative.
    Drift {
        /// The nodes.
        nodes: Nodes,
        /// The drift in millionths.
        millionths: i32,
    },
    /// Moves clocks forward.
    Leap {
        /// The nodes.
        nodes: Nodes,
        /// The length of the jump.
        #[serde(with = "duration")]
        by: Duration,
    },
    /// Changes wall clocks. They affect only the first incarnation of a process that has lost its
    /// state.
    WallClock {
        /// The nodes.
        nodes: Nodes,
        /// The change in seconds.
        seconds: i64,
    },
    /// Drops all traffic between the sides.
    Partition {
        /// The sides. A node that is on no side reaches all others.
        sides: Vec<Nodes>,
        /// The kind of traffic that is dropped.
        #[serde(default)]
        carrier: Carrier,
    },
    /// Disturbs the traffic from some nodes to others.
    Link {
        /// The senders.
        #[serde(default = "all")]
        from: Nodes,
        /// The receivers.
        #[serde(default = "all")]
        to: Nodes,
        /// The kind of traffic that is disturbed.
        #[serde(default)]
        carrier: Carrier,
        /// `true` if the opposite direction is disturbed too.
        #[serde(default)]
        both_ways: bool,
        /// The disturbance.
        #[serde(flatten)]
        disturbance: Disturbance,
    },
    /// Requests that nodes join others.
    Join {
        /// The nodes.
        nodes: Nodes,
        /// The nodes to join.
        with: Nodes,
    },
    /// Replaces the seeds of nodes. With memberlist's rules this affects only nodes that have not
    /// joined yet.
    Seeds {
        /// The nodes.
        nodes: Nodes,
        /// The new seeds.
        seeds: Nodes,
    },
    /// Gives nodes new meta with random bytes.
    Meta {
        /// The nodes.
        nodes: Nodes,
        /// Length of the meta in bytes.
        bytes: u32,
    },
    /// Sends a user message from each of some nodes to each of some others.
    Send {
        /// The senders.
        nodes: Nodes,
        /// The receivers.
        to: Nodes,
        /// Length of the message in bytes.
        bytes: u32,
        /// `true` to use a stream instead of a packet.
        #[serde(default)]
        stream: bool,
    },
    /// Broadcasts a message from each of some nodes to the whole cluster.
    Broadcast {
        /// The senders.
        nodes: Nodes,
        /// Length of the message in bytes. It is at least 8, because the first 8 bytes identify the
        /// message.
        bytes: u32,
    },
    /// Sends a false claim to nodes, like an attacker who has the key.
    Forge {
        /// The receivers.
        to: Nodes,
        /// The claim.
        claim: Claim,
        /// The node that the claim is about.
        about: u32,
        /// Number that is added to this node's incarnation.
        #[serde(default)]
        ahead: u32,
    },
    /// Sends datagrams that no honest node sends.
    Hostile {
        /// The receivers.
        to: Nodes,
        /// The kind of datagram.
        packet: Hostile,
    },
}

/// The address of a process after a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Address {
    /// The previous address.
    #[default]
    Same,
    /// An address that no node has had before.
    New,
}

/// The state that a process still has after a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Memory {
    /// The last incarnation.
    #[default]
    Kept,
    /// Nothing. The process takes its first incarnation from its wall clock, or uses the lowest one
    /// with memberlist's rules.
    Lost,
}

/// A false claim about a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Claim {
    /// The node has left.
    Left,
    /// The node is dead.
    Dead,
    /// The node is suspect.
    Suspect,
    /// The node is alive, at an address where no host is.
    Moved,
}

/// A datagram that no honest node sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Hostile {
    /// Random bytes.
    Garbage,
    /// A compound message that announces more and longer parts than it has.
    HugeCount,
    /// A packet that grows ten thousandfold when it is decompressed.
    Bomb,
    /// A suspicion at an incarnation above the highest valid one.
    FarFuture,
}

fn all() -> Nodes {
    Nodes::All
}
