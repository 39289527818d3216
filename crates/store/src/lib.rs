//! A replicated map for the members of a mingle cluster.
//!
//! Each member that opens a [`Store`] has all of its entries in memory, and in its state folder if
//! it has one. Reads and writes are local, and changes spread in the background.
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
//! * Both sides of a partition accept writes. Members that reach each other end with the same entries.
//! * A member that has a write also has all writes that its writer knew.
//! * A removed value never returns, however long a member was away.
//! * A write replaces or removes only the values that its member has seen. If two members write a key
//!   without knowing of each other, the later write wins, and the other member gets [`Change::Lost`].
//!
//! There is no compare-and-set, because two members can always write at once.

mod entry;
mod store;
mod watch;
mod write;

pub use entry::{Entry, Version};
pub use mingle::replication::{DEFAULT_LIMIT, Full, HoldError, OpenError, Status, check_name};
pub use store::Store;
pub use watch::{Change, Watch};
pub use write::{MAX_KEY, MAX_VALUE, Write, WriteError, Written};
