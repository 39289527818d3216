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

pub(crate) mod asking;
mod dns;
mod file;
mod list;
pub(crate) mod lookup;
pub(crate) mod peers;

use std::io;
use std::time::Duration;

use crate::host::runtime::sleep;

pub use self::dns::Dns;
pub use self::file::PeerFile;
pub use self::list::PeerList;

/// Supplies the addresses of peers. The [module](crate::registry) describes what happens if it fails.
///
/// Each node works with a clone of its own, and calls [`peers`](Self::peers) and
/// [`changed`](Self::changed) in turn. Both run on the node's runtime, so move calls that block the
/// thread to [`tokio::task::spawn_blocking`].
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use std::io;
///
/// use mingle::Cluster;
/// use mingle::registry::Registry;
///
/// #[derive(Clone)]
/// struct Inventory {
///     port: u16,
/// }
///
/// impl Registry for Inventory {
///     async fn peers(&mut self) -> io::Result<Vec<String>> {
///         Ok(vec![format!("127.0.0.1:{}", self.port)]) // ask your database here
///     }
/// }
///
/// let web = Cluster::builder("web-1").bind("127.0.0.1:0").start().await?;
/// let inventory = Inventory { port: web.local_addr().port() };
/// let db = Cluster::builder("db-1").bind("127.0.0.1:0").registry(inventory).start().await?;
/// assert!(db.joined().await);
/// # Ok(())
/// # }
/// ```
pub trait Registry: Clone + Send + Sync + 'static {
    /// Returns the whole list, which replaces the last one. Each entry is an address in a form that
    /// [`Cluster::join`](crate::Cluster::join) accepts. The list may include the node itself.
    ///
    /// The node drops the future after 10 s.
    fn peers(&mut self) -> impl Future<Output = io::Result<Vec<String>>> + Send;

    /// Waits until the list may have changed. Default: 30 s.
    ///
    /// After a failure, the node may drop the future to ask sooner. It asks at most ten times a
    /// second.
    fn changed(&mut self) -> impl Future<Output = ()> + Send {
        sleep(INTERVAL)
    }

    /// Returns the name of this registry in the log. Default: the name of its type.
    fn name(&self) -> String {
        std::any::type_name::<Self>().to_owned()
    }
}

/// The usual pause between two requests to a registry.
pub(crate) const INTERVAL: Duration = Duration::from_secs(30);

/// Returns the pause after a failure that follows `earlier` ones. It doubles up to `longest`, so
/// that a source that starts with the cluster is found soon, and a missing one costs little.
pub(crate) fn backoff(earlier: u32, longest: Duration) -> Duration {
    longest.min(Duration::from_secs(1 << earlier.min(16)))
}
