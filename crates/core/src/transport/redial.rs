//! Opens a connection soon after an outage, instead of waiting for the backoff of TCP or QUIC.

use std::time::Duration;

use crate::host::runtime::{sleep, timeout};

/// The time after which another attempt begins.
pub(super) const PAUSE: Duration = Duration::from_millis(300);

/// Returns the first result of several attempts. The first one keeps running, because a round trip may be
/// longer than the pause. Each later one replaces the one before it.
pub async fn redial<F: Future>(attempt: impl Fn() -> F) -> F::Output {
    let again = async {
        sleep(PAUSE).await;
        loop {
            if let Ok(result) = Box::pin(timeout(PAUSE, attempt())).await {
                return result;
            }
        }
    };
    tokio::select! {
        biased;
        result = attempt() => result,
        result = again => result,
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_connection_opens_soon_after_an_outage_and_also_on_a_slow_path() {
        let back = Instant::now() + Duration::from_secs(4);
        redial(|| sleep(Duration::from_secs(if Instant::now() < back { 60 } else { 0 }))).await;
        assert!(back.elapsed() <= PAUSE);
        timeout(4 * PAUSE, redial(|| sleep(3 * PAUSE))).await.unwrap();
    }
}
