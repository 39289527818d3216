//! Replicated data that members pull from each other.
//!
//! Kept messages, [`Rumors`](crate::Rumors) and the crate `mingle-store` are built on this module,
//! and most programs use those. A [`Replicator`] keeps a [`Replica`] equal to those with the same name
//! on other members, and saves it in the node's state folder.

mod core;
mod error;
mod file;
mod registry;
mod replicator;
mod status;
mod task;
mod watchers;
mod writers;

pub use error::{HoldError, OpenError};
pub use mingle_reconcile::{Change, Full, Id, Item, Now, Origin, Replica, Stamp};
pub use mingle_rumor::Counters;
pub use replicator::{Locked, Replicator, check_name};
pub use status::Status;

pub(crate) use self::core::{Core, Reader, Settings};
pub(crate) use registry::{Packet, Plan, Registry};
pub(crate) use task::{Link, Server, read_all, read_request, spawn, write_all};

/// The default limit of a replica, in bytes.
pub const DEFAULT_LIMIT: usize = 64 << 20;
