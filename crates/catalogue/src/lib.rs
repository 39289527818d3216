//! The services that the members of a cluster offer, as a state machine without I/O.
//!
//! Only a member writes its own services. It announces them in one tag, which has a hash of their
//! definitions and a status for each. Membership spreads and repairs that tag, and a [`Catalogue`]
//! fetches the definitions that it does not know. So an instance cannot outlive its member.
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
//! All times are durations since an origin of the caller's monotonic clock.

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
pub use service::Service;
