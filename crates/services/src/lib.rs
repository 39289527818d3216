//! Service discovery for a mingle cluster, without central servers.
//!
//! Each member registers its own services. Every member that opens [`Services`] holds the whole
//! service catalogue in memory, so lookups are local.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use mingle::Cluster;
//! use mingle_services::{Service, Services, Status};
//!
//! let web = Cluster::builder("web-1").bind("127.0.0.1:0").start().await?;
//! let offers = Services::open(&web);
//! offers.offer(Service::new("shop", 8080).tag("v2"), Status::Passing)?;
//!
//! let proxy = Cluster::builder("proxy").bind("127.0.0.1:0").seeds([web.local_addr()]).start().await?;
//! let services = Services::open(&proxy);
//! let mut shop = services.watch("shop");
//! while shop.next().await.is_some_and(|instances| instances.healthy().count() == 0) {}
//! let instance = services.pick("shop").ok_or("no shop is healthy")?;
//! assert_eq!(instance.address().to_string(), "127.0.0.1:8080");
//!
//! offers.set_status("shop", Status::Draining)?; // before it stops
//! assert_eq!(shop.next().await.ok_or("stopped")?.healthy().count(), 0);
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! * Only the member that registered a service instance can change it. A member's instances are
//!   critical while the member is dead, and are removed when the member leaves.
//! * Members that can reach each other eventually agree on the healthy instances.
//! * Both sides of a network partition keep working. Each side, even a minority, stops using the
//!   instances that it cannot reach. Those instances return only when their member does.
//! * The exception is an [isolated](CutOff) node, to which no member responds. That node keeps the
//!   last known status of other members for up to five minutes.
//! * After a burst of three changes, a member announces at most one change per second. The latest
//!   change is always delivered.
//!
//! # Health checks
//!
//! This crate does not run health checks. Your program reports its own health with
//! [`Services::set_status`]. mingle agents do run checks, and share the same catalogue.
//!
//! # Load balancing
//!
//! With the `tower` feature, `Services::discover` supplies the healthy instances of a service to the
//! load balancers of tower and tonic.
//!
//! # Tag usage
//!
//! Services are announced in a tag. They use up to 100 bytes of the member's tag space, plus one
//! byte for every three listed checks. Serf agents and nodes older than mingle 0.3 see this tag as
//! `mingle._svc`, and report a member update for each change.

// A program that uses `mingle-core` must not get the optional parts through this crate.
extern crate mingle_core as mingle;

mod metrics;
mod services;
mod shared;
mod task;
#[cfg(feature = "tower")]
pub mod tower;
mod watch;
mod zones;

pub use mingle_catalogue::{
    Check, Checks, ConsulFields, Counters, CutOff, Doubt, Endpoint, Instance, Instances, MAX_BYTES,
    MAX_CHECKS, MAX_CUT_OFF, MAX_RESTART, MAX_SERVICES, OfferError, Service, Status,
};
pub use services::{Error, Services};
pub use watch::{Changes, Watch};
pub use zones::placement;
