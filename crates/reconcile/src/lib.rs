//! The replicated data structure behind mingle's key-value store and retained messages.
//!
//! Applications should use `mingle-store` or `mingle`.
//!
//! Replicas synchronise by exchanging only their differences. Each writer numbers its writes from
//! 1, and a [`Replica`] tracks the interval of numbers that it has [`Seen`] from each writer. The
//! replica stores the items that have not been removed or expired. To catch up, a replica sends a
//! [`Digest`] of its state, and a peer responds with a *delta* that contains everything missing.
//!
//! ```
//! use mingle_reconcile::{Now, Replica};
//!
//! let mut a = Replica::new("a", 1, 1 << 20, Now::ORIGIN);
//! let mut b = Replica::new("b", 2, 1 << 20, Now::ORIGIN);
//! a.put("colour", "red".into(), None)?;
//!
//! let lacking = a.seen().lacking(&b.seen().whole_digest()).expect("the digest is whole");
//! b.merge(&a.share(&lacking, usize::MAX).expect("there is no limit"))?;
//! assert_eq!(b.get("colour").map(|item| &item.value[..]), Some(&b"red"[..]));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Deltas are merged atomically. A replica that has seen a write has therefore seen everything that
//! the writer knew, and never loses an old value without receiving its replacement.
//!
//! A replica discards an expired item only after monotonic clocks have measured the item's full
//! TTL. After a restart, a wrong wall clock can hide an item but cannot delete it. See
//! [`Replica::hidden`].
//!
//! This crate uses no clock, random source or sockets.

mod chunks;
mod clock;
pub mod codec;
mod delta;
mod encoded;
mod guess;
mod item;
mod items;
mod origins;
mod removed;
mod replica;
mod seen;

pub use clock::{MAX_DRIFT, Now, Stamp};
pub use delta::{Format, MergeError};
pub use encoded::Encoded;
pub use item::{Change, Item, Origin};
pub use replica::{Full, Learned, Repair, Replica, Salvage};
pub use seen::{Digest, Id, MAX_WRITERS, Seen, Writer, mix};
