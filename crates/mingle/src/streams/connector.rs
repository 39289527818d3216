use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::transport::{AnyStream, AnyTransport, Transport as _};

/// Opens streams as long as the node runs. The driver owns the transport.
#[derive(Debug)]
pub(crate) struct Connector {
    transport: Weak<AnyTransport>,
    /// The time limit for each step.
    pub(crate) within: Duration,
}

impl Connector {
    pub(crate) fn new(transport: &Arc<AnyTransport>, within: Duration) -> Self {
        Self { transport: Arc::downgrade(transport), within }
    }

    pub(crate) async fn dial(&self, to: SocketAddr) -> io::Result<AnyStream> {
        self.transport.upgrade().ok_or(io::ErrorKind::NotConnected)?.dial(to).await
    }
}
