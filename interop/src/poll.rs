//! Polling for a condition, with a deadline and an error that says what was seen.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use crate::interrupt;

/// The result of checking a condition once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Attempt<T> {
    /// The condition holds.
    Done(T),
    /// The condition does not hold yet. The text says what was seen instead.
    NotYet(String),
}

/// Polls until `attempt` returns [`Attempt::Done`].
///
/// # Errors
///
/// Returns an error of `attempt` at once. Fails if this process is interrupted, or if `timeout`
/// passes; that error names `what` and the last thing seen.
pub(crate) fn wait_until<T>(
    what: &str,
    timeout: Duration,
    mut attempt: impl FnMut() -> Result<Attempt<T>>,
) -> Result<T> {
    let deadline = Instant::now() + timeout;
    loop {
        interrupt::ensure_not_interrupted()?;
        match attempt()? {
            Attempt::Done(value) => return Ok(value),
            Attempt::NotYet(seen) if Instant::now() >= deadline => {
                bail!("waited {} s for {what}; seen last: {seen}", timeout.as_secs_f32());
            }
            Attempt::NotYet(_) => std::thread::sleep(POLL_INTERVAL),
        }
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_reports_what_was_seen_last() {
        let error = wait_until::<()>("rain", Duration::ZERO, || Ok(Attempt::NotYet("sun".into())))
            .unwrap_err();
        assert_eq!(error.to_string(), "waited 0 s for rain; seen last: sun");
    }

    #[test]
    fn an_error_ends_the_wait_at_once() {
        let error =
            wait_until::<()>("rain", Duration::from_secs(3600), || bail!("the world ended"))
                .unwrap_err();
        assert_eq!(error.to_string(), "the world ended");
    }
}
