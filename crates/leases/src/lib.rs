//! The leases behind mingle's locks and leader elections, as state machines without I/O.
//!
//! Applications should use `mingle-council`, which replicates these leases with Raft.
//!
//! A lease expires unless the client renews it within its TTL. Three types share the work:
//!
//! * [`Table`] is the replicated state. Every Raft voter applies the same [`Command`]s in the same
//!   order. The table never reads a clock.
//! * [`Timers`] tell a voter when it may propose that a lease has expired.
//! * [`Claim`] tells a client when it must stop using its lease.
//!
//! The client always stops before the voters expire the lease, provided that the rates of their
//! monotonic clocks differ by at most 5 %.
//!
//! ```
//! use std::time::Duration;
//!
//! use mingle_leases::{Claim, Name, Request, Table, Ticket};
//!
//! let second = Duration::from_secs(1);
//! let request = Request::new(Name::lock("billing"), "web-1", 5 * second);
//! let (mut table, mut claim) = (Table::default(), Claim::new(Ticket(7), request));
//! let reply = table.apply(&claim.command());
//! claim.handle(Duration::ZERO, second, &reply);
//! assert_eq!((claim.fence(4 * second), claim.fence(5 * second)), (Some(1), None));
//! ```
//!
//! The table also records the last [`Run`] of each scheduled job, using wall-clock times from the
//! commands. All other times are durations, measured on the caller's monotonic clock from a fixed
//! origin.

mod claim;
mod command;
mod jobs;
mod schedule;
mod shares;
mod table;
mod timers;

pub use claim::{Claim, safe_time};
pub use command::{Command, Holder, MAX_NAME, MAX_VALUE, Name, Reply, Request, TTL, Ticket};
pub use jobs::{Demand, JobStatus, MAX_JOBS, Notes, Outcome, Run};
pub use schedule::{PERIOD, Schedule, Slot, Unit};
pub use shares::{Selection, Usage};
pub use table::{Extension, MAX_LEASES, Table};
pub use timers::Timers;
