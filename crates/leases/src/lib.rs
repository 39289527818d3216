//! Locks and elections with a time to live, as state machines without I/O.
//!
//! Voters apply the same [`Command`]s in the same order to their [`Table`], which knows no time. Each
//! voter has [`Timers`] that decide when it may propose an expiry. Each client has a [`Claim`] that
//! decides when it must stop. The client always stops first, if the rates of their monotonic clocks
//! differ by at most 5 %.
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
//! A table also remembers the last [`Run`] of each job, by the time of day in its commands. All other times are
//! durations since an origin of the caller's monotonic clock.

mod claim;
mod command;
mod jobs;
mod schedule;
mod table;
mod timers;

pub use claim::{Claim, safe_time};
pub use command::{Command, Holder, MAX_NAME, MAX_VALUE, Name, Reply, Request, TTL, Ticket};
pub use jobs::{Demand, JobStatus, MAX_JOBS, Notes, Outcome, Run};
pub use schedule::{PERIOD, Schedule, Slot, Unit};
pub use table::{Extension, MAX_LEASES, Table};
pub use timers::Timers;
