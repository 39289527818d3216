//! Small tools for data that tasks share.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;

/// Locks a mutex whose data is changed in single steps, so that a panic elsewhere can't leave it
/// broken.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A value that is set once, and that any number of tasks can wait for.
#[derive(Debug)]
pub(crate) struct Flag(watch::Sender<Option<bool>>);

impl Flag {
    pub(crate) fn new() -> Self {
        Self(watch::Sender::new(None))
    }

    /// Sets the value, unless it is set already.
    pub(crate) fn settle(&self, value: bool) {
        self.0.send_if_modified(|state| {
            let open = state.is_none();
            state.get_or_insert(value);
            open
        });
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.borrow().is_some()
    }

    /// Waits until the value is set, and returns it.
    pub(crate) async fn wait(&self) -> bool {
        let mut receiver = self.0.subscribe();
        let settled = receiver.wait_for(Option::is_some).await;
        // `self` owns the sender, so the wait can't fail.
        settled.is_ok_and(|value| *value == Some(true))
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
