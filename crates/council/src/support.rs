//! Entropy and mutexes.

pub(crate) fn random() -> u64 {
    getrandom::u64().expect("the system provided entropy at the start, so it still does")
}

/// Locks a mutex whose data is changed in single steps.
pub(crate) fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
