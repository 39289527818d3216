//! mingle's service catalogue, as a state machine without I/O.
//!
//! Applications should use `mingle-services`, which runs this crate on a cluster node.
//!
//! Each member is the only writer of its own services. The member announces them in a single tag,
//! which contains a hash of the service definitions and the status of each service. The membership
//! protocol distributes that tag and repairs missed updates. When a [`Catalogue`] sees an unknown
//! hash, it fetches the definitions. Because the tag is part of the member's record, a service
//! instance cannot outlive its member.
//!
//! ```
//! use std::time::Duration;
//!
//! use mingle_catalogue::{Catalogue, Member, Offer, Output, Presence, Service, Status};
//!
//! let (now, ip) = (Duration::ZERO, [10, 0, 0, 1].into());
//! let (mut a, mut b) = (Catalogue::new("a", ip, 1), Catalogue::new("b", [10, 0, 0, 2].into(), 1));
//! a.offer(now, Offer::new([(Service::new("web", 8080), Status::Passing)])?);
//! let Some(Output::Announce(tag)) = a.poll_output(now) else { panic!("a has a new tag") };
//!
//! b.handle_member(now, Member::new("a", ip, Presence::Alive, tag.as_deref()));
//! let Some(Output::Fetch(fetch)) = b.poll_output(now) else { panic!("b lacks the definition") };
//! b.handle_definitions(now, &fetch, a.definitions(&fetch.hashes));
//! assert_eq!(b.instances("web")[0].address().to_string(), "10.0.0.1:8080");
//! # Ok::<(), mingle_catalogue::OfferError>(())
//! ```
//!
//! All times are durations, measured on the caller's monotonic clock from a fixed origin.

mod announcement;
mod catalogue;
mod checks;
mod definitions;
mod endpoint;
mod extras;
mod fetches;
mod index;
mod instance;
mod isolation;
mod offer;
mod record;
mod restart;
mod service;

pub use catalogue::{Catalogue, Counters, Output};
pub use checks::{Check, Checks, MAX_CHECKS};
pub use definitions::Hash;
pub use endpoint::Endpoint;
pub use extras::ConsulFields;
pub use fetches::Fetch;
pub use instance::{Doubt, Instance, Instances, Status};
pub use isolation::{CutOff, MAX_CUT_OFF};
pub use offer::{MAX_BYTES, MAX_SERVICES, Offer, OfferError};
pub use record::{Member, Presence};
pub use restart::MAX_RESTART;
pub use service::Service;
