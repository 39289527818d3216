//! Waits for other processes.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

/// Only a fault takes so long, even on a slow machine.
const LIMIT: Duration = Duration::from_secs(60);

/// Waits until a condition holds. `what` describes it for the error.
pub(crate) fn until(what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    let began = Instant::now();
    while !holds()? {
        ensure!(began.elapsed() < LIMIT, "not within {LIMIT:?}: {what}");
        thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}
