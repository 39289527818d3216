//! Services: those of all members, those that this agent offers, and their checks.

mod attempts;
mod catalogue;
mod damping;
mod grpc;
pub mod handover;
mod lookup;
mod monitor;
mod offers;
mod redirect;
mod request;
mod results;
mod saved;
pub mod summaries;
mod table;
pub mod views;
pub mod why;

pub use self::catalogue::{Catalogue, DnsCounters};
pub(crate) use self::offers::Offers;
pub use self::table::OwnCheck;

/// The target of log lines. It stays when the module moves, because operators filter by it.
const TARGET: &str = "mingle::services";
