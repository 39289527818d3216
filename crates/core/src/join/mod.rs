//! Find the other members, and decide who may join.
//!
//! One live member is enough to join, because it knows all others.
//!
//! | I want to | call |
//! |---|---|
//! | join now, and see the result for each address | [`Cluster::join`] |
//! | join in the background, and again after a partition | [`Builder::seeds`], then [`Cluster::joined`] |
//! | take the seeds from a file or from my own inventory | a [`registry`](crate::registry) |
//! | rejoin the members from before a restart | [`Builder::state`] |
//! | be sure that a change misses no member | [`Census`] |
//! | run nodes that may vanish for good, such as spot instances | [`Builder::ephemeral`] |
//! | be reachable behind NAT, or on a machine with several addresses | [`Builder::advertise`] |
//! | look up names in my own directory | [`Builder::resolver`] |
//!
//! A service whose instances start at the same time needs seeds, because the others may not listen yet:
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use mingle::Cluster;
//!
//! let web = Cluster::builder("web-1").bind("127.0.0.1:0").start().await?;
//! let db = Cluster::builder("db-1").bind("127.0.0.1:0").seeds([web.local_addr()]).start().await?;
//! assert!(db.joined().await);
//! # Ok(())
//! # }
//! ```
//!
//! An address is an IP or a host name, with or without a port, or `srv+NAME` for a DNS service.
//! [`JoinAddress`] has all forms.
//!
//! # Refuse members
//!
//! [`Builder::application`] refuses members that have no version of your own protocol in common with
//! this node. [`Cluster::joiners`] lets your program decide:
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use mingle::Cluster;
//!
//! let web = Cluster::builder("web-1").bind("127.0.0.1:0").start().await?;
//! let mut joiners = web.joiners();
//! tokio::spawn(async move {
//!     while let Some(joiner) = joiners.next().await {
//!         if !joiner.tags().contains_key("role") {
//!             joiner.refuse("set the tag role");
//!         }
//!     }
//! });
//!
//! let stray = Cluster::builder("stray").bind("127.0.0.1:0").start().await?;
//! let report = stray.join([web.local_addr()]).await;
//! assert!(report.to_string().contains("set the tag role"), "{report}");
//! # Ok(())
//! # }
//! ```
//!
//! Both decide only about members that join through this node, so they prevent mistakes and not
//! attacks. Use [encryption](crate::config#encryption) to keep strangers out.
//!
//! [`Builder::advertise`]: crate::Builder::advertise
//! [`Builder::application`]: crate::Builder::application
//! [`Builder::ephemeral`]: crate::Builder::ephemeral
//! [`Builder::resolver`]: crate::Builder::resolver
//! [`Builder::seeds`]: crate::Builder::seeds
//! [`Builder::state`]: crate::Builder::state
//! [`Cluster::join`]: crate::Cluster::join
//! [`Cluster::joined`]: crate::Cluster::joined
//! [`Cluster::joiners`]: crate::Cluster::joiners

pub(crate) mod admission;
pub(crate) mod advertise;
pub(crate) mod hold;
pub(crate) mod report;
mod text;

pub use self::admission::{AppVersion, Joiner, Joiners};
pub use self::advertise::{Advertise, AdvertiseParseError};
pub use self::hold::Hold;
pub use self::report::{JoinAttempt, JoinError, JoinReport, JoinTarget};
pub use crate::addresses::bind::{BindAddress, BindParseError, DEFAULT_PORT};
pub use crate::addresses::host_port::{AddressError, AddressFault, Host, HostPort};
pub use crate::addresses::join_address::{JoinAddress, ResolveError};
pub use crate::addresses::resolver::{IpVersion, Resolve, Resolver};
pub use crate::cluster::census::{Census, NotJoined};
