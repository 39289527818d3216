use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Once, Weak};
use std::time::Duration;

use tracing::warn;

use crate::host::runtime::anywhere;
use crate::refusals::TARGET;
use crate::transport::{AnyStream, AnyTransport, PeerIdentity, Transport as _};

/// Opens streams as long as the node runs. The driver owns the transport.
#[derive(Debug)]
pub(crate) struct Connector {
    transport: Weak<AnyTransport>,
    /// The time limit for each step.
    pub(crate) within: Duration,
    pub(crate) checks_names: bool,
    /// Logs the warning about a transport that hides the certificates of its peers.
    warning: Once,
}

impl Connector {
    pub(crate) fn new(transport: &Arc<AnyTransport>, within: Duration) -> Self {
        let checks_names = transport.directory().is_some_and(|directory| directory.checks_names());
        Self { transport: Arc::downgrade(transport), within, checks_names, warning: Once::new() }
    }

    /// Returns the certificate of the peer on a stream, if the transport checks names.
    pub(crate) fn peer_identity(&self, stream: &AnyStream) -> Option<PeerIdentity> {
        if !self.checks_names {
            return None;
        }
        let identity = self.transport.upgrade()?.peer_identity(stream);
        if identity.is_none() {
            self.warning.call_once(|| {
                warn!(
                    target: TARGET,
                    "the names on streams are not checked, because a custom transport or dialer \
                     hides the certificates; implement its method peer_identity"
                );
            });
        }
        identity
    }

    pub(crate) async fn dial(&self, to: SocketAddr) -> io::Result<AnyStream> {
        let transport = self.transport.upgrade().ok_or(io::ErrorKind::NotConnected)?;
        anywhere(pin!(transport.dial(to))).await
    }
}
