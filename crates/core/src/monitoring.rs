//! Read the metrics of a node, and find settings that are wrong.
//!
//! [`Cluster::stats`] returns all counters, gauges and histograms. Their names do not change between
//! versions, and each has a line of help, so you can pass them on to any metrics library:
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use mingle::Cluster;
//!
//! let node = Cluster::builder("web-1").bind("127.0.0.1:0").start().await?;
//! let stats = node.stats().await;
//! for stat in stats.iter() {
//!     println!("{} {:?} = {}: {}", stat.name, stat.reason, stat.value, stat.help);
//! }
//! assert_eq!(stats.get("health_score"), Some(0));
//! # Ok(())
//! # }
//! ```
//!
//! Some faults need an operator:
//!
//! | symptom | call |
//! |---|---|
//! | A host has another key, label or transport. | [`Cluster::refused`] |
//! | Two nodes have the same name. | [`Cluster::conflicts`], and [`Cluster::conflicting_node`] for this node's name |
//! | A member advertises an address that is unreachable. | [`Cluster::behind_nat`] |
//! | The name of a seed does not resolve. | [`Cluster::unresolved_seeds`] |
//! | A firewall or a small MTU drops some traffic. | [`Cluster::broken_links`], and [`Paths`] for a test on demand |
//! | The disk is full or broken. | [`Cluster::state_file`], [`Cluster::replicas`] |
//! | This node keeps failing, and stays out of the cluster. | [`Cluster::resting`] |
//! | A member failed unexpectedly. | [`Cluster::why`] |
//!
//! The node logs through the crate `tracing`, with targets that begin with `mingle`.
//!
//! [`Cluster::behind_nat`]: crate::Cluster::behind_nat
//! [`Cluster::broken_links`]: crate::Cluster::broken_links
//! [`Cluster::conflicting_node`]: crate::Cluster::conflicting_node
//! [`Cluster::conflicts`]: crate::Cluster::conflicts
//! [`Cluster::refused`]: crate::Cluster::refused
//! [`Cluster::replicas`]: crate::Cluster::replicas
//! [`Cluster::resting`]: crate::Cluster::resting
//! [`Cluster::state_file`]: crate::Cluster::state_file
//! [`Cluster::stats`]: crate::Cluster::stats
//! [`Cluster::unresolved_seeds`]: crate::Cluster::unresolved_seeds
//! [`Cluster::why`]: crate::Cluster::why

pub use mingle_proto::RestReason;

pub use crate::cluster::paths::{Path, Paths};
pub use crate::disk::state::StateFile;
pub use crate::histogram::{Bucket, Histogram};
pub use crate::history::conflicts::NatMember;
pub use crate::history::rest::{Rest, RestGuard};
pub use crate::refusals::Refused;
pub use crate::stats::{Kind, Stat, Stats};
pub use crate::streams::routes::{BrokenLink, Connections};
