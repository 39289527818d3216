use std::io;

use tokio::sync::watch;

use super::Registry;

/// A static list of addresses, which only the program changes.
///
/// Clones share the list, so one call changes it for several nodes. For a single node,
/// [`Builder::seeds`](crate::Builder::seeds) and [`Cluster::set_seeds`](crate::Cluster::set_seeds)
/// are shorter.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use mingle::Cluster;
/// use mingle::registry::PeerList;
///
/// let list = PeerList::default();
/// let a = Cluster::builder("a").bind("127.0.0.1:0").registry(list.clone()).start().await?;
/// let b = Cluster::builder("b").bind("127.0.0.1:0").registry(list.clone()).start().await?;
/// list.set([a.local_addr()]);
/// assert!(b.joined().await);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct PeerList {
    shared: watch::Sender<Vec<String>>,
    /// The version that this clone has returned last.
    seen: watch::Receiver<Vec<String>>,
}

impl PeerList {
    /// Creates a list of these addresses.
    #[must_use]
    pub fn new(addresses: impl IntoIterator<Item = impl ToString>) -> Self {
        let list = Self::default();
        list.set(addresses);
        list
    }

    /// Replaces the addresses. Each node checks them, because the valid forms depend on its transport.
    pub fn set(&self, addresses: impl IntoIterator<Item = impl ToString>) {
        self.shared.send_replace(addresses.into_iter().map(|it| it.to_string()).collect());
    }
}

impl Default for PeerList {
    fn default() -> Self {
        let (shared, seen) = watch::channel(Vec::new());
        Self { shared, seen }
    }
}

impl Registry for PeerList {
    async fn peers(&mut self) -> io::Result<Vec<String>> {
        Ok(self.seen.borrow_and_update().clone())
    }

    async fn changed(&mut self) {
        // `self` owns a sender, so the wait can't fail.
        let _ = self.seen.changed().await;
    }

    fn name(&self) -> String {
        "PeerList".to_owned()
    }
}
