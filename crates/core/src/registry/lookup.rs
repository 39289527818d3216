use std::net::SocketAddr;
use std::sync::Arc;

use crate::addresses::join_address::{JoinAddress, ResolveError};
use crate::addresses::resolver::Resolver;
use crate::transport::{Directory, Place};

/// Finds the nodes at the addresses that users write.
#[derive(Clone, Debug)]
pub(crate) struct Lookup {
    /// The port for addresses without one.
    pub(crate) default_port: u16,
    pub(crate) resolver: Resolver,
    /// The directory of the transport, if it has one.
    pub(crate) directory: Option<Arc<dyn Directory>>,
}

impl Lookup {
    /// Returns the place of this node, if members do not reach it by its IP address.
    pub(crate) fn own_place(&self) -> Option<Place> {
        self.directory.as_ref()?.own()
    }

    /// Checks an address without looking it up.
    pub(crate) fn check(&self, text: &str) -> Result<(), ResolveError> {
        match self.directory.as_ref().and_then(|directory| directory.find(text)) {
            Some(found) => Ok(found.map(drop)?),
            None => text.parse::<JoinAddress>()?.check(self.default_port),
        }
    }

    /// Returns all addresses that a text stands for.
    pub(crate) async fn find(&self, text: &str) -> Result<Vec<SocketAddr>, ResolveError> {
        match self.directory.as_ref().and_then(|directory| directory.find(text)) {
            Some(found) => found?.await,
            None => {
                let address: JoinAddress = text.parse()?;
                address.resolve_with(&self.resolver, self.default_port).await
            }
        }
    }
}
