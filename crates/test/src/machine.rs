//! A host, as its program sees it.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::SystemTime;

use mingle::join::{Resolve, Resolver};
use mingle::transport::{AnyTransport, SimulatedNetwork};
use mingle::{BindAddress, Builder, Cluster, StartError};

use crate::kernel::{Kernel, ip_of};
use crate::network::Socket;

/// A host, as its program sees it: the argument of the program in [`World::hosts`](crate::World::hosts).
#[derive(Clone, Debug)]
pub struct Machine(pub(crate) Kernel);

impl Machine {
    /// Returns the builder of a node on this host. It has the name of the host, and all hosts of the
    /// world as seeds. It resolves the names of hosts too.
    pub fn builder(&self) -> Builder {
        let hosts = self.0.hardware.world.network().hosts();
        self.adapt(Cluster::builder(self.name())).seeds(hosts)
    }

    /// Makes another builder use the network of this host. Its name and its seeds stay as they are.
    pub fn adapt(&self, builder: Builder) -> Builder {
        builder.simulated_network(Arc::new(self.0.clone())).resolver(Resolver::new(Names))
    }

    /// Binds a port of this host, for `start_on`. With 0, the host chooses one.
    ///
    /// # Errors
    ///
    /// Fails if the port is in use.
    pub fn transport(&self, port: u16) -> io::Result<AnyTransport> {
        Socket::bind(&self.0, port).map(AnyTransport::new)
    }

    /// Returns the number of the host. The hosts of a world are counted from 0.
    #[must_use]
    pub fn index(&self) -> usize {
        self.0.hardware.index.into()
    }

    /// Returns the name of the host, such as `host-3`.
    #[must_use]
    pub fn name(&self) -> String {
        self.0.hardware.name()
    }

    /// Returns the time of day on this host. Use it instead of `SystemTime::now`.
    #[must_use]
    pub fn wall_clock(&self) -> SystemTime {
        self.0.hardware.wall_clock()
    }

    /// Returns a number that the seed decides.
    ///
    /// # Panics
    ///
    /// Panics if the range is empty.
    pub fn random(&self, range: impl RangeBounds<u64>) -> u64 {
        self.0.random().u64(range)
    }
}

impl SimulatedNetwork for Kernel {
    /// Ignores the IP, so that a program can keep the one of its real machines.
    fn bind(&self, address: BindAddress) -> Result<AnyTransport, StartError> {
        let bound = Socket::bind(self, address.port).map(AnyTransport::new);
        let address = SocketAddr::new(self.hardware.ip(), address.port);
        bound.map_err(|error| match error.kind() {
            io::ErrorKind::AddrInUse => StartError::AddressInUse { address },
            kind => StartError::Bind { address, kind },
        })
    }
}

/// Resolves the names of hosts, so that no question reaches a real name server.
struct Names;

impl Resolve for Names {
    async fn host(&self, name: &str) -> io::Result<Vec<IpAddr>> {
        let index = name.to_ascii_lowercase().strip_prefix("host-").and_then(|it| it.parse().ok());
        let unknown = || io::Error::other("a simulated world only knows names like host-0");
        Ok(vec![ip_of(index.ok_or_else(unknown)?)])
    }
}
