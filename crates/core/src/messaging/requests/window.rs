//! Limits the connections that a request to many members opens at once.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use crate::host::runtime::timeout;

/// The most calls that start at once.
pub(super) const SIZE: usize = 96;

#[derive(Clone, Debug)]
pub(super) struct Window {
    places: Arc<Semaphore>,
    /// The time after which a call frees its place, so that slow members cannot use up the time of others.
    patience: Duration,
}

impl Window {
    /// Creates a window in which the last call starts within a tenth of the time limit.
    pub(super) fn new(calls: usize, within: Duration) -> Self {
        let waves = u32::try_from(calls.saturating_sub(1) / SIZE).unwrap_or(u32::MAX);
        Self { places: Arc::new(Semaphore::new(SIZE)), patience: within / 10 / waves.max(1) }
    }

    /// Creates a window for calls that each have their own time limit. Even if no member responds, at
    /// most five times [`SIZE`] calls are open.
    pub(super) fn unhurried(within: Duration) -> Self {
        Self { places: Arc::new(Semaphore::new(SIZE)), patience: within / 5 }
    }

    pub(super) async fn run<T>(&self, call: impl Future<Output = T>) -> T {
        let mut call = pin!(call);
        let place = self.places.acquire().await;
        if let Ok(result) = timeout(self.patience, &mut call).await {
            return result;
        }
        drop(place);
        call.await
    }
}
