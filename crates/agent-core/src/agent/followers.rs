//! Limits the clients that follow a store or a lock, and ends their streams.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use crate::error::{Code, Error};

const MAX_FOLLOWERS: usize = 128;

/// The clients that have a stream of their own.
pub struct Followers {
    permits: Arc<Semaphore>,
    has_ended: watch::Sender<bool>,
}

impl Default for Followers {
    fn default() -> Self {
        let permits = Arc::new(Semaphore::new(MAX_FOLLOWERS));
        Self { permits, has_ended: watch::Sender::new(false) }
    }
}

impl Followers {
    /// Returns a permit that counts as a follower until it is dropped.
    pub fn admit(&self) -> Result<OwnedSemaphorePermit, Error> {
        Arc::clone(&self.permits).try_acquire_owned().map_err(|_| {
            let detail =
                format!("{MAX_FOLLOWERS} clients already have such a stream; close one of them");
            Error::new(Code::TooManyRequests, detail)
        })
    }

    pub(super) fn is_full(&self) -> bool {
        self.permits.available_permits() == 0
    }

    /// Waits until the agent stops.
    pub fn ended(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut has_ended = self.has_ended.subscribe();
        async move { drop(has_ended.wait_for(|it| *it).await) }
    }

    pub(super) fn end(&self) {
        self.has_ended.send_replace(true);
    }
}
