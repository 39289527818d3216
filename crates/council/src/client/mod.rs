//! The handles with which a program uses locks, elections and jobs.

mod council;
mod election;
mod jobs;
mod keeper;
mod lock;
mod metrics;
mod pages;

pub use council::Council;
pub use election::{Election, Leaders};
pub use lock::{Lock, Locking, Renewal};
pub use pages::NextPage;
