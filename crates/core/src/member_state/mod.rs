//! Key-value state that belongs to one member, and disappears with that member.
//!
//! Use it to publish facts that do not fit into [tags](crate::tags), such as the shards or tasks of a
//! process. Only the owner writes its keys, so there are no conflicts. Every member that has opened a
//! [`MemberState`] keeps a copy of all states, and reads locally.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use mingle::Cluster;
//! use mingle::member_state::{Departure, MemberState, UpdateKind, Value};
//!
//! let indexer = Cluster::builder("indexer").bind("127.0.0.1:0").start().await?;
//! let published = MemberState::open(&indexer).await?;
//! published.batch().set("shard/7", Value::encode(&1200_u64)?).set("status", "ready").commit()?;
//!
//! let planner = Cluster::builder("planner").bind("127.0.0.1:0").start().await?;
//! let state = MemberState::open(&planner).await?;
//! planner.join([indexer.local_addr()]).await;
//! state.caught_up().await;
//! let position: u64 = state.get("indexer", "shard/7").ok_or("no such key")?.decode()?;
//! assert_eq!(position, 1200);
//!
//! let mut watch = state.watch("shard/");
//! while let Some(update) = watch.next().await {
//!     match update.kind {
//!         UpdateKind::Appeared(_) if update.member == "indexer" => drop(indexer.leave().await?),
//!         UpdateKind::Gone(Departure::Left) => break,
//!         _ => {}
//!     }
//! }
//! assert_eq!(state.get("indexer", "status"), None);
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! * A reader sees a state that the owner really had, and never a part of a [`Batch`]. The copy can be
//!   stale, and can skip intermediate values.
//! * A state is visible while its owner is alive or suspect. If the owner returns after a false failure
//!   or a partition, its whole state returns too.
//! * After a complete [shutdown](crate::shutdown), each reader that stays has had the owner's last state.
//! * A restarted member begins with an empty state.
//! * Members that have not opened a `MemberState` store, receive and forward none of this data.

mod backlog;
mod entries;
mod error;
mod handle;
mod machine;
mod messages;
mod participant;
mod table;
mod task;
mod value;
mod versions;
mod watch;

pub use backlog::{Departure, Update, UpdateKind};
pub use error::{Error, MAX_KEY, MAX_STATE, MAX_TOTAL};
pub use handle::{Batch, MemberState};
pub use value::Value;
pub use watch::Watch;
