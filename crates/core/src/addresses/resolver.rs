//! Looks up the names of hosts and services.

use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;

use super::join_address::ResolveError;
#[cfg(feature = "dns")]
use super::name_servers::{NameServer, NameServers};
use crate::host::runtime::anywhere;

/// Looks up names instead of the system: [`Resolver::new`].
pub trait Resolve: Send + Sync + 'static {
    /// Returns all addresses of a host.
    fn host(&self, name: &str) -> impl Future<Output = io::Result<Vec<IpAddr>>> + Send;

    /// Returns the hosts and ports of a service, the best first. Port 0 stands for the default.
    /// Only addresses like `srv+name` need it.
    fn service(&self, _name: &str) -> impl Future<Output = io::Result<Vec<(String, u16)>>> + Send {
        async { Err(io::Error::new(io::ErrorKind::Unsupported, "this resolver knows no services")) }
    }
}

/// Looks up the names in addresses of other nodes.
///
/// ```
/// use std::io;
/// use std::net::IpAddr;
///
/// use mingle::Cluster;
/// use mingle::join::{IpVersion, Resolve, Resolver};
///
/// /// Asks the inventory of our data centre.
/// struct Inventory;
///
/// impl Resolve for Inventory {
///     async fn host(&self, name: &str) -> io::Result<Vec<IpAddr>> {
///         Ok(if name == "web-1" { vec![[10, 0, 0, 1].into()] } else { vec![] })
///     }
/// }
///
/// let builder = Cluster::builder("a").resolver(Resolver::new(Inventory).prefer(IpVersion::V4));
/// ```
#[derive(Clone)]
pub struct Resolver {
    source: Arc<dyn Source>,
    preferred: Option<IpVersion>,
}

/// A version of the Internet Protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_enums, reason = "there is no other version")]
pub enum IpVersion {
    /// IPv4.
    V4,
    /// IPv6.
    V6,
}

impl IpVersion {
    /// Returns `true` if an address has this version.
    #[must_use]
    pub fn is_of(self, ip: IpAddr) -> bool {
        (self == Self::V4) == ip.to_canonical().is_ipv4()
    }
}

impl Default for Resolver {
    fn default() -> Self {
        Self::new(System)
    }
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Resolver").field("preferred", &self.preferred).finish_non_exhaustive()
    }
}

impl Resolver {
    /// Uses the application's own directory of names. The default is the system's.
    #[must_use]
    pub fn new(source: impl Resolve) -> Self {
        Self { source: Arc::new(source), preferred: None }
    }

    /// Asks this DNS server instead of those of the system. Names must be complete, because the
    /// system's search domains do not apply.
    #[cfg(feature = "dns")]
    #[must_use]
    pub fn name_server(address: SocketAddr) -> Self {
        Self::new(NameServer(address))
    }

    /// Uses only addresses of this version if a name has both.
    #[must_use]
    pub fn prefer(mut self, version: IpVersion) -> Self {
        self.preferred = Some(version);
        self
    }

    pub(crate) const fn preferred(&self) -> Option<IpVersion> {
        self.preferred
    }

    /// Returns the addresses of a host; at least one.
    pub(crate) async fn host(&self, name: &str) -> Result<Vec<IpAddr>, ResolveError> {
        let mut found = found(name, anywhere(self.source.host(name).as_mut()).await)?;
        if let Some(version) = self.preferred
            && found.iter().any(|&ip| version.is_of(ip))
        {
            found.retain(|&ip| version.is_of(ip));
        }
        Ok(found)
    }

    /// Returns the hosts and ports of a service; at least one.
    pub(crate) async fn service(&self, name: &str) -> Result<Vec<(String, u16)>, ResolveError> {
        let records = anywhere(self.source.service(name).as_mut()).await;
        // A full stop as the host means that the service is not offered (RFC 2782).
        let has_host = |(host, _): &(String, u16)| host != ".";
        found(name, records.map(|all| all.into_iter().filter(has_host).collect()))
    }
}

fn found<T>(name: &str, found: io::Result<Vec<T>>) -> Result<Vec<T>, ResolveError> {
    let host = || name.to_owned();
    match found {
        Ok(found) if found.is_empty() => Err(ResolveError::Empty { host: host() }),
        Ok(found) => Ok(found),
        Err(error) => Err(ResolveError::Lookup { host: host(), reason: error.to_string() }),
    }
}

/// The system's resolver for hosts, and its name servers for services.
struct System;

impl Resolve for System {
    async fn host(&self, name: &str) -> io::Result<Vec<IpAddr>> {
        Ok(tokio::net::lookup_host((name, 0))
            .await?
            .map(|address: SocketAddr| address.ip())
            .collect())
    }

    #[cfg(feature = "dns")]
    async fn service(&self, name: &str) -> io::Result<Vec<(String, u16)>> {
        NameServers::of_system()?.service(name).await
    }

    #[cfg(not(feature = "dns"))]
    async fn service(&self, _name: &str) -> io::Result<Vec<(String, u16)>> {
        let remedy = "SRV lookups need the feature `dns` of mingle-core";
        Err(io::Error::new(io::ErrorKind::Unsupported, remedy))
    }
}

type Lookup<'a, T> = Pin<Box<dyn Future<Output = io::Result<Vec<T>>> + Send + 'a>>;

/// [`Resolve`] without its type.
trait Source: Send + Sync {
    fn host<'a>(&'a self, name: &'a str) -> Lookup<'a, IpAddr>;
    fn service<'a>(&'a self, name: &'a str) -> Lookup<'a, (String, u16)>;
}

impl<R: Resolve> Source for R {
    fn host<'a>(&'a self, name: &'a str) -> Lookup<'a, IpAddr> {
        Box::pin(Resolve::host(self, name))
    }

    fn service<'a>(&'a self, name: &'a str) -> Lookup<'a, (String, u16)> {
        Box::pin(Resolve::service(self, name))
    }
}
