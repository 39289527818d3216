//! Timing and encryption, which all nodes of a cluster must agree on.
//!
//! # Timing
//!
//! Start from a preset: [`Config::lan`] for one data centre, [`Config::wan`] between data centres, or
//! [`Config::local`] for one machine. A shorter [`Config::probe_interval`] finds failures sooner, but
//! costs more traffic and tolerates only shorter pauses of a member.
//!
//! # Encryption
//!
//! Without a [`Keyring`], any host that reaches the port can join and read everything. A node encrypts
//! with the first key of its keyring, and accepts all of them.
//!
//! To replace a key, call [`Cluster::install_key`], then [`Cluster::use_key`], then
//! [`Cluster::remove_key`]. Finish each step on all nodes before you begin the next one.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//!
//! use mingle::{Cluster, Config, Key, Keyring};
//!
//! // Real keys are random, and come from a file or a secret store.
//! let (old, new) = (Key::from_bytes(&[1; 32])?, Key::from_bytes(&[2; 32])?);
//! let node = Cluster::builder("web-1")
//!     .bind("127.0.0.1:0")
//!     .config(Config { probe_interval: Duration::from_secs(2), ..Config::lan() })
//!     .keyring(Keyring::new(vec![old.clone()]))
//!     .start()
//!     .await?;
//!
//! node.install_key(new.clone())?;
//! node.use_key(&new)?;
//! node.remove_key(&old)?;
//! assert_eq!(node.list_keys(), [new]);
//! # Ok(())
//! # }
//! ```
//!
//! [`Builder::label`] separates clusters that share a network. It is not a secret.
//!
//! [`Builder::label`]: crate::Builder::label
//! [`Cluster::install_key`]: crate::Cluster::install_key
//! [`Cluster::remove_key`]: crate::Cluster::remove_key
//! [`Cluster::use_key`]: crate::Cluster::use_key

pub use mingle_proto::{Cidr, CidrError, Config, ConfigError, TextError, decode_text};
pub use mingle_wire::{Key, KeyError, Keyring, Label};
