//! A replicated, eventually consistent key-value store for a mingle cluster.
//!
//! Every member that opens a [`Store`] holds a full copy in memory. A member with a state directory
//! also saves its copy to disk. Reads and writes are local, and changes replicate in the
//! background.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//!
//! use mingle::Cluster;
//! use mingle_store::Store;
//!
//! let a = Cluster::builder("a").bind("127.0.0.1:0").start().await?;
//! let b = Cluster::builder("b").bind("127.0.0.1:0").seeds([a.local_addr()]).start().await?;
//! let (here, there) = (Store::open(&a, "routes").await?, Store::open(&b, "routes").await?);
//!
//! here.put("web/1", "10.0.0.1").ttl(Duration::from_secs(3600)).await?;
//! here.put("web/2", "10.0.0.2").held_by(2).await?; // waits until another member has it
//! assert_eq!(there.list("web/").len(), 2);
//!
//! there.remove("web/1").held_by(2).await?;
//! assert_eq!(here.get("web/1"), None);
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! * Both sides of a network partition accept writes. Members that can reach each other eventually
//!   hold the same entries.
//! * Replication is causal: a member that has received a write has also received every write that
//!   the writer had seen.
//! * A removed value never reappears, however long a member was offline.
//! * A write replaces or removes only the values that the writer has seen. If two members write the
//!   same key concurrently, the last write wins, and the losing member receives [`Change::Lost`].
//!
//! There is no compare-and-set, because two members can always write concurrently. For mutual
//! exclusion, use a lock from `mingle-council`.

// A program that uses `mingle-core` must not get the optional parts through this crate.
extern crate mingle_core as mingle;

mod entry;
mod store;
mod watch;
mod write;

pub use entry::{Entry, Version};
pub use mingle::replication::{
    DEFAULT_LIMIT, FirstSync, Full, HoldError, OpenError, Progress, Status, check_name,
};
pub use store::Store;
pub use watch::{Change, Watch};
pub use write::{MAX_KEY, MAX_VALUE, Write, WriteError, Written};
