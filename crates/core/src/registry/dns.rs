use std::io;
use std::time::Duration;

use super::{INTERVAL, Registry};
use crate::addresses::join_address::{JoinAddress, ResolveError};
use crate::addresses::resolver::Resolver;
use crate::host::runtime::sleep;

/// The addresses of a DNS name: `HOST`, `HOST:PORT`, or `srv+NAME` for a service.
///
/// A node also resolves the names in its seeds and in every other registry. Use this type for a name
/// that needs a name server or an interval of its own. It supplies IP addresses, so give URLs such as
/// `srv+https://NAME/PATH` to [`Builder::seeds`](crate::Builder::seeds) instead.
///
/// ```
/// use std::time::Duration;
///
/// use mingle::Cluster;
/// use mingle::join::Resolver;
/// use mingle::registry::Dns;
///
/// let consul = Resolver::name_server("127.0.0.1:8600".parse()?);
/// let dns = Dns::new("srv+web.service.consul")?.resolver(consul).every(Duration::from_secs(5));
/// let builder = Cluster::builder("web-1").registry(dns);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Dns {
    name: JoinAddress,
    resolver: Resolver,
    interval: Duration,
}

impl Dns {
    /// Creates the registry without looking the name up. A host without a port gets that of the node.
    ///
    /// # Errors
    ///
    /// Fails if the text has none of these forms.
    pub fn new(name: &str) -> Result<Self, ResolveError> {
        Ok(Self { name: name.parse()?, resolver: Resolver::default(), interval: INTERVAL })
    }

    /// Sets the resolver for this name. Default: the system, even if the node has another one.
    #[must_use]
    pub fn resolver(mut self, resolver: Resolver) -> Self {
        self.resolver = resolver;
        self
    }

    /// Sets the pause between lookups. Default: 30 s.
    #[must_use]
    pub const fn every(mut self, interval: Duration) -> Self {
        self.interval = interval;
        self
    }
}

impl Registry for Dns {
    async fn peers(&mut self) -> io::Result<Vec<String>> {
        // The node replaces port 0 by its own.
        let found = self.name.resolve_with(&self.resolver, 0).await.map_err(io::Error::other)?;
        Ok(found.iter().map(ToString::to_string).collect())
    }

    async fn changed(&mut self) {
        sleep(self.interval).await;
    }

    fn name(&self) -> String {
        self.name.to_string()
    }
}
