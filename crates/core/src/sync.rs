//! Small tools for data that tasks share.
//!
//! The other crates of mingle use it too. It may change with any version.

use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use tokio::sync::Notify;

/// Locks a mutex whose data is changed in single steps, so that a panic elsewhere can't leave it
/// broken.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A value that is set once, and that any number of tasks can wait for.
#[derive(Debug)]
pub(crate) struct Flag {
    value: OnceLock<bool>,
    settled: Notify,
}

impl Flag {
    pub(crate) fn new() -> Self {
        Self { value: OnceLock::new(), settled: Notify::new() }
    }

    /// Sets the value, unless it is set already.
    pub(crate) fn settle(&self, value: bool) {
        if self.value.set(value).is_ok() {
            self.settled.notify_waiters();
        }
    }

    pub(crate) fn is_set(&self) -> bool {
        self.value.get().is_some()
    }

    /// Waits until the value is set, and returns it.
    pub(crate) async fn wait(&self) -> bool {
        // From its creation on, this future misses no notification.
        let settled = self.settled.notified();
        if !self.is_set() {
            settled.await;
        }
        self.value.get() == Some(&true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_first_value_remains() {
        let flag = Flag::new();
        flag.settle(true);
        flag.settle(false);
        assert!(flag.wait().await);
    }
}
