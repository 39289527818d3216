//! The side of a member that uses locks and elections.

mod calls;
mod election;
mod keeper;
mod locator;
mod lock;
mod releases;

pub use election::{Election, Leaders};
pub use lock::{Lock, Locking, Renewal};

pub(crate) use calls::{DECISION, apply, check, decide, find_leader, read};
pub(crate) use locator::Locator;
pub(crate) use releases::{Releases, release};
