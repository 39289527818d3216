//! Service discovery for the members of a mingle cluster, without servers.
//!
//! A member offers services, and each member that opens [`Services`] lists the instances of all of
//! them from its own memory.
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
//! * Only a member changes its own services, and they end with it: its instances are critical while it
//!   is dead, and gone once it has left.
//! * Members that reach each other end with the same healthy instances. Both sides of a partition go
//!   on working.
//! * A member announces at most one change a second, after a first three. The last one always arrives.
//! * A node to which no member responds is [cut off](CutOff), and keeps the last status of the others for up to
//!   five minutes. Any other node drops the instances that it cannot reach, also on the minority side of a partition.
//! * An instance that was dropped returns only when its member does.
//!
//! This crate runs no health checks: a program knows its own health, and calls
//! [`Services::set_status`]. Agents run checks, and share the catalogue with programs.
//!
//! The services of a member take up to 100 bytes of its tags, and one more for every three checks that it lists. Serf agents and nodes before mingle 0.3 see
//! the tag `mingle._svc`, and an update of the member for each change.

mod services;
mod shared;
mod task;
mod watch;
mod zones;

pub use mingle_catalogue::{
    Check, Checks, ConsulFields, Counters, CutOff, Doubt, Endpoint, Instance, Instances, MAX_BYTES,
    MAX_CHECKS, MAX_CUT_OFF, MAX_SERVICES, OfferError, Service, Status,
};
pub use services::{Error, Services};
pub use watch::{Changes, Watch};
pub use zones::placement;
