use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::exchange::Stream;
use crate::transport::Transport;

/// A stream of any transport.
pub(crate) type AnyStream = Box<dyn Stream>;

/// Opens streams as long as the node runs. The driver owns the transport.
pub(crate) struct Connector {
    transport: Weak<dyn Connect>,
    /// The time limit for each step.
    pub(crate) within: Duration,
}

type Dialled<'a> = Pin<Box<dyn Future<Output = io::Result<AnyStream>> + Send + 'a>>;

/// The part of a transport that opens streams.
trait Connect: Send + Sync {
    fn dial_boxed(&self, to: SocketAddr) -> Dialled<'_>;
}

impl<T: Transport> Connect for T {
    fn dial_boxed(&self, to: SocketAddr) -> Dialled<'_> {
        Box::pin(async move { Ok(Box::new(self.dial(to).await?) as AnyStream) })
    }
}

impl Connector {
    pub(crate) fn new<T: Transport>(transport: &Arc<T>, within: Duration) -> Self {
        let transport: Weak<T> = Arc::downgrade(transport);
        Self { transport, within }
    }

    pub(crate) async fn dial(&self, to: SocketAddr) -> io::Result<AnyStream> {
        let stopped = || io::Error::from(io::ErrorKind::NotConnected);
        let transport = self.transport.upgrade().ok_or_else(stopped)?;
        transport.dial_boxed(to).await
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connector").field("within", &self.within).finish_non_exhaustive()
    }
}
