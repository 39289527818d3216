//! The operation of a soak test that runs jobs.

use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use crate::peers::MingleAgent;

/// The fate of a job after its run.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Afterwards {
    /// It stays until a new job replaces it in the full table.
    Keep,
    /// An operator removes it.
    Forget,
}

/// Runs a job with a new name.
pub(super) fn run(agent: &MingleAgent, number: usize, afterwards: Afterwards) -> Result<()> {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let name = format!("report-{:09}", NEXT.fetch_add(1, Ordering::Relaxed));
    let (job, lock) = (format!("/v1/council/jobs/{name}"), format!("/v1/council/locks/{name}"));
    let is_retired = afterwards == Afterwards::Forget;
    // With a short period, many runs begin in a later slot than they asked for.
    let period = if is_retired { "hour&time_zone=Europe/Berlin" } else { "1s" };
    let mut state: Value = serde_json::from_str(&agent.text(&format!("{job}?period={period}"))?)?;
    let lease: Value = serde_json::from_str(&agent.call("POST", &lock, &json!({}))?)?;
    let lease = format!("/v1/leases/{}", lease["ticket"].as_str().context("there is no ticket")?);
    for succeeded in [None, Some(number.is_multiple_of(3))] {
        let report = json!({ "slot": state["slot"], "succeeded": succeeded });
        state = serde_json::from_str(&agent.call("POST", &format!("{lease}/run"), &report)?)?;
    }
    let removed: &[_] = if is_retired { &[lock, lease, job] } else { &[lease] };
    removed.iter().try_for_each(|path| agent.call("DELETE", path, &Value::Null).map(drop))
}
