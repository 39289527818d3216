//! Locks and elections for a mingle cluster, decided by a council of named voters.
//!
//! Each member calls [`Council::join`]. An operator founds the council once, with three or five
//! members that have a state folder. They agree by Raft, so only a majority of them can grant a lock.
//! Gossip only supplies their addresses.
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
//! * At most one [`Lock::is_held`] returns `true` for a name at any time, if the rates of monotonic
//!   clocks differ by at most 5 %. The time of day does not matter.
//! * No lock can stop a process that is paused between that check and its next action. Pass the
//!   [`Lock::fence`] to your storage, and make it refuse a fence below the highest that it has seen.
//! * Waiters get the lock in the order of their requests, and stop waiting if their lease is lost.
//! * Without a majority of the voters, calls fail within a second.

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
    Demand, Holder, JobStatus, Name, Outcome, PERIOD, Run, Schedule, Slot, TTL, Ticket, Unit,
};
pub use status::{Held, LocalStatus, Status, VoterStatus};
