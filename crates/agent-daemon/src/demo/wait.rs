//! Waits for the agents, and formats the time that they took.

use std::time::{Duration, Instant};

use super::agents::Agents;
use super::progress::Progress;
use crate::exit::Failure;

/// The timeout for each change, much longer than any takes.
const TIMEOUT: Duration = Duration::from_secs(90);

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) async fn wait_until(
    agents: &Agents,
    progress: &Progress,
    what: &str,
    is_reached: impl Fn(&Agents) -> bool,
) -> Result<(), Failure> {
    wait_for(agents, progress, what, |agents| is_reached(agents).then_some(())).await
}

/// Waits until `find` returns a value.
pub(super) async fn wait_for<T>(
    agents: &Agents,
    progress: &Progress,
    what: &str,
    find: impl Fn(&Agents) -> Option<T>,
) -> Result<T, Failure> {
    let start = Instant::now();
    loop {
        let found = find(agents);
        progress.update_views(agents);
        if let Some(found) = found {
            return Ok(found);
        }
        retry(start, what).await?;
    }
}

/// Pauses before another attempt, or fails if the attempts since `start` have taken too long.
pub(super) async fn retry(start: Instant, what: &str) -> Result<(), Failure> {
    if start.elapsed() > TIMEOUT {
        return Err(Failure::Failed(format!("timed out after {TIMEOUT:?} waiting until {what}")));
    }
    tokio::time::sleep(POLL_INTERVAL).await;
    Ok(())
}

pub(super) fn since(start: Instant) -> String {
    between(start, Instant::now())
}

pub(super) fn between(start: Instant, end: Instant) -> String {
    let duration = end.saturating_duration_since(start);
    match duration.as_millis() {
        0 => "less than 1 ms".to_owned(),
        millis @ 1..1000 => format!("{millis} ms"),
        1000.. => format!("{:.1} s", duration.as_secs_f64()),
    }
}
