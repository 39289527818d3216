use std::sync::Arc;

use bytes::Bytes;

use super::dispatch::Dispatch;
use super::payload::Payload;
use super::{Answers, Messaging, Publishing, Raw, Requesting, Requests, Subscriber, Target};
use crate::driver::Handle;

/// Messages and requests with raw bytes: [`Cluster::raw`](crate::Cluster::raw).
#[derive(Clone, Debug)]
pub struct RawMessages {
    node: Handle,
    messaging: Arc<Messaging>,
    name: Arc<str>,
}

impl RawMessages {
    pub(crate) const fn new(node: Handle, messaging: Arc<Messaging>, name: Arc<str>) -> Self {
        Self { node, messaging, name }
    }

    fn dispatch(&self, to: impl Into<Target>, bytes: impl Into<Bytes>) -> Dispatch {
        Dispatch::new(
            &self.node,
            &self.messaging,
            to.into(),
            &self.name,
            Ok(Payload::raw(bytes.into())),
        )
    }

    /// Sends a request, like [`Cluster::request`](crate::Cluster::request).
    pub fn request(&self, to: impl Into<Target>, bytes: impl Into<Bytes>) -> Requesting<Raw> {
        Requesting::new(self.dispatch(to, bytes))
    }

    /// Sends a request to all members of a target, like
    /// [`Cluster::request_all`](crate::Cluster::request_all).
    pub fn request_all(&self, to: impl Into<Target>, bytes: impl Into<Bytes>) -> Answers<Raw> {
        Answers::new(self.dispatch(to, bytes))
    }

    /// Subscribes to requests, like [`Cluster::requests`](crate::Cluster::requests).
    #[must_use]
    pub fn requests(&self) -> Requests<Raw> {
        Requests::new(&self.messaging, &self.name)
    }

    /// Sends a message, like [`Cluster::publish`](crate::Cluster::publish).
    pub fn publish(&self, to: impl Into<Target>, bytes: impl Into<Bytes>) -> Publishing {
        Publishing::new(self.dispatch(to, bytes))
    }

    /// Subscribes to messages, like [`Cluster::subscribe`](crate::Cluster::subscribe).
    #[must_use]
    pub fn subscribe(&self) -> Subscriber<Raw> {
        Subscriber::new(&self.messaging, &self.name)
    }
}
