//! Replicas of numbered items that exchange only their difference.
//!
//! Each writer numbers its writes from 1. A [`Replica`] has [`Seen`] one interval of numbers from
//! each writer, and stores the items that are neither removed nor expired. It describes itself with
//! a [`Digest`], and another replica answers with a delta of everything that is missing.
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
//! A delta is merged whole or not at all. A replica that has seen a write has therefore seen
//! everything that its writer knew, and never loses an old value without receiving the new one.
//!
//! A replica discards an item only when monotonic clocks have measured its whole time to live. After
//! a restart, the wall clock can at most hide it: see [`Replica::hidden`].
//!
//! The crate reads no clock, and has no randomness or sockets.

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
pub use replica::{Full, Learned, Replica};
pub use seen::{Digest, Id, MAX_WRITERS, Seen, Writer, mix};
