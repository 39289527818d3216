//! Take the addresses of peers from a file, from DNS, or from an inventory of your own.
//!
//! A [`Registry`] supplies the seeds of a cluster ([`Builder::registry`]) or the peers of rumors
//! ([`RumorsBuilder::registry`]). The node follows its changes while it runs.
//!
//! | the addresses are in | use |
//! |---|---|
//! | a list in my program | [`PeerList`] |
//! | a file that people or tools edit | [`PeerFile`] |
//! | the records of a name | [`Dns`] |
//! | a database, or the API of a cloud | your own [`Registry`] |
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let folder = tempfile::tempdir()?;
//! # let path = folder.path().join("peers.txt");
//! use mingle::Cluster;
//! use mingle::registry::PeerFile;
//!
//! let web = Cluster::builder("web-1").bind("127.0.0.1:0").start().await?;
//! let db = Cluster::builder("db-1").bind("127.0.0.1:0").registry(PeerFile::new(&path));
//! let db = db.start().await?;
//!
//! std::fs::write(&path, format!("{} # web-1\n", web.local_addr()))?;
//! assert!(db.joined().await);
//! # Ok(())
//! # }
//! ```
//!
//! # Failures
//!
//! The last good list stays in use if a registry fails, panics, or takes more than 10 s. It also
//! stays if the new list has an invalid address or more than 4,096 entries. The node logs the reason
//! once, and asks again after 1 s, 2 s, 4 s and so on, up to 30 s. The metric `registry_failures`
//! and [`Rumors::registry_failures`] count each failed attempt.
//!
//! [`Builder::registry`]: crate::Builder::registry
//! [`Rumors::registry_failures`]: crate::rumors::Rumors::registry_failures
//! [`RumorsBuilder::registry`]: crate::rumors::RumorsBuilder::registry

pub use crate::joining::registry::Registry;
pub use crate::joining::registry::dns::Dns;
pub use crate::joining::registry::file::PeerFile;
pub use crate::joining::registry::list::PeerList;
