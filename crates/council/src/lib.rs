//! Distributed locks and leader election for a mingle cluster.
//!
//! Locks are granted by the *council*, a Raft group of three or five members called *voters*. Each
//! grant needs a quorum (a majority of the voters), so a network partition cannot produce two lock
//! holders. The council uses gossip only to find the voters' addresses.
//!
//! Each member calls [`Council::join`], whether or not it is a voter. An operator bootstraps the
//! council once by naming the voters. Every voter needs a state directory.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let folder = tempfile::tempdir()?;
//! # async fn send_invoices(_fence: u64) {}
//! use std::time::Duration;
//!
//! use mingle::Cluster;
//! use mingle_council::Council;
//!
//! let node = Cluster::builder("a").bind("127.0.0.1:0").state(folder.path()).start().await?;
//! let council = Council::join(&node).await?;
//! council.create(["a"]).await?; // once; a single voter is enough for a test
//!
//! let lock = council.lock("billing").ttl(Duration::from_secs(5)).await?;
//! tokio::select! {
//!     () = send_invoices(lock.fence()) => lock.release().await?,
//!     why = lock.lost() => eprintln!("stopped: {why}"),
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! * For each lock name, [`Lock::is_held`] returns `true` for at most one holder at a time. This
//!   requires monotonic clocks whose rates differ by at most 5 %. Wall-clock skew has no effect.
//! * A process can be paused after that check and resume after losing the lock. To protect your
//!   data, send the fencing token ([`Lock::fence`]) with each write. Your storage must reject any
//!   token lower than the highest it has seen.
//! * Waiting clients acquire the lock in request order. A client stops waiting if it loses its
//!   lease.
//! * If the council has lost quorum, calls fail with [`Error::NoMajority`]. That takes a second on a LAN,
//!   and longer if the voters are distant or this node has never reached them. A council that is
//!   only slow causes [`Error::TimedOut`].

// A program that uses `mingle-core` must not get the optional parts through this crate.
extern crate mingle_core as mingle;

mod calendar;
mod client;
mod clock;
mod error;
mod founding;
mod messages;
mod node;
mod roster;
mod server;
mod status;
mod voter;

pub use calendar::{Calendar, ZoneError};
pub use client::{Council, Election, Leaders, Lock, Locking, NextPage, Renewal};
pub use error::{Error, Problem};
pub use mingle_leases::{
    Demand, Holder, JobStatus, Name, Outcome, PERIOD, Run, Schedule, Selection, Slot, TTL, Ticket,
    Unit, Usage,
};
pub use status::{Held, LocalStatus, Revoked, Status, VoterStatus};
