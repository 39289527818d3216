//! Timing, which all nodes of a cluster must agree on.
//!
//! Start from a preset: [`Config::lan`] for one data centre, [`Config::wan`] between data centres, or
//! [`Config::local`] for one machine. A shorter [`Config::probe_interval`] finds failures sooner, but
//! costs more traffic and tolerates only shorter pauses of a member.
//!
//! ```
//! use std::time::Duration;
//!
//! use mingle::{Cluster, Config};
//!
//! let config = Config { probe_interval: Duration::from_secs(2), ..Config::lan() };
//! Cluster::builder("web-1").config(config).label("prod-eu").validate()?;
//! # Ok::<(), mingle::StartError>(())
//! ```
//!
//! [`Builder::label`] separates clusters that share a network. It is not a secret, so also read
//! [`encryption`](crate::encryption).
//!
//! [`Builder::label`]: crate::Builder::label

pub use mingle_proto::{Cidr, CidrError, Config, ConfigError, TextError, decode_text};
pub use mingle_wire::Label;
