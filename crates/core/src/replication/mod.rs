//! Build replicated data of your own, which members pull from each other.
//!
//! Most programs use something that is built on this module instead: the crate `mingle-store` for keys
//! and values, [kept messages](crate::messaging::Publishing::keep), or [rumors](crate::rumors).
//!
//! A [`Replicator`] keeps a [`Replica`] equal to those with the same name on other members, and saves it
//! in the folder of [`Builder::state`]. Reads and writes are local, so both sides of a partition continue.
//! If two writes to one key conflict, the one with the later [`Stamp`] wins.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//!
//! use mingle::Cluster;
//! use mingle::replication::{DEFAULT_LIMIT, Replicator};
//!
//! let a = Cluster::builder("a").bind("127.0.0.1:0").start().await?;
//! let b = Cluster::builder("b").bind("127.0.0.1:0").start().await?;
//! assert!(b.join([a.local_addr()]).await.succeeded());
//! let here = Replicator::open(&a, "shop", "prices", DEFAULT_LIMIT).await?;
//! let there = Replicator::open(&b, "shop", "prices", DEFAULT_LIMIT).await?;
//!
//! let write = here.lock().put("pears", "40".into(), None)?;
//! here.held_by(write, 2, Duration::from_secs(30)).await?;
//! assert_eq!(there.lock().get("pears").ok_or("no price")?.value, "40");
//! # Ok(())
//! # }
//! ```
//!
//! [`Builder::state`]: crate::Builder::state

mod core;
mod count;
mod download;
mod error;
mod feeds;
mod file;
mod first_sync;
mod last_writes;
mod link;
pub(crate) mod metrics;
mod repairs;
mod replica_set;
mod replicator;
mod salvage;
mod snapshots;
mod status;
mod task;
mod upload;
mod watchers;
mod writers;

pub use error::{HoldError, OpenError};
pub use mingle_reconcile::{Change, Full, Id, Item, Now, Origin, Replica, Stamp};
pub use mingle_rumor::{Counters, FirstSync, Progress};
pub use replicator::{Locked, Replicator, check_name};
#[doc(hidden)]
pub use snapshots::copy_memory;
pub use status::{Fault, Status};

pub(crate) use self::core::{Core, Listed, Reader, Settings};
pub(crate) use feeds::read_push;
pub(crate) use last_writes::LastWrites;
pub(crate) use link::{Link, Purpose};
pub(crate) use replica_set::{Packet, Plan, ReplicaSet};
pub(crate) use task::spawn;
pub(crate) use upload::{Server, Uploads, read_request};

/// The default limit of a replica, in bytes.
pub const DEFAULT_LIMIT: usize = 64 << 20;
