//! Waits for changes of one service, or of any.

use std::sync::Arc;

use mingle_catalogue::Instances;
use tokio::sync::watch::Receiver;

use crate::shared::Shared;

/// Reports that some service has changed. Returned by [`Services::changes`](crate::Services::changes).
#[derive(Debug)]
pub struct Changes {
    shared: Arc<Shared>,
    name: Option<Arc<str>>,
    receiver: Option<Receiver<()>>,
}

impl Changes {
    pub(crate) fn new(shared: &Arc<Shared>, name: Option<Arc<str>>) -> Self {
        let mut receiver = shared.lock().subscribe(name.clone());
        receiver.mark_changed();
        Self { shared: Arc::clone(shared), name, receiver: Some(receiver) }
    }

    /// Returns at once the first time, and then waits for a change. Several changes since the last
    /// call count as one. Returns `None` when the node has stopped, or the last handle is gone.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<()> {
        self.receiver.as_mut()?.changed().await.ok()
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        state.unsubscribe(&self.name);
        // Under the lock, so that the last of two watchers that end together sees that it is.
        self.receiver = None;
    }
}

/// Follows the instances of one service. Returned by [`Services::watch`](crate::Services::watch).
///
/// Changes of other services do not wake it. A slow reader costs nothing, and gets the latest list.
#[derive(Debug)]
pub struct Watch {
    changes: Changes,
    name: Arc<str>,
    version: Option<u64>,
}

impl Watch {
    pub(crate) fn new(shared: &Arc<Shared>, name: Arc<str>) -> Self {
        Self { changes: Changes::new(shared, Some(Arc::clone(&name))), name, version: None }
    }

    /// Returns the present instances the first time, and then waits until they have changed. Returns
    /// `None` when the node has stopped, or the last handle is gone.
    ///
    /// Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<Instances> {
        loop {
            self.changes.next().await?;
            let instances = self.changes.shared.lock().catalogue.instances(&self.name).clone();
            if self.version.replace(instances.version()) != Some(instances.version()) {
                return Some(instances);
            }
        }
    }
}
